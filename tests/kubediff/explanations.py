"""The differences that do not fail a run, by their reason.

Patterns match "PART | KIND | QUESTION | CATEGORY | REFERENCE -> CANDIDATE". One for an intended difference names its fields,
and fails a whole run in which it matches nothing.
"""

import re

_CRD_EVENTS = r"^watch \| CustomResourceDefinition [^|]+\| "
# The reference's order is random, so a whole run may lack these.
_OTHER_ORDER = [
    r"^watch \| Namespace v1 \| delete .*\| \S+finalizers\[0\]=(\S+); \S+=(\S+) -> \S+finalizers\[0\]=\2; \S+=\1$",
    r"StatefulSet .* other field path \| 422 \S+volumes\[\d\].name .* -> 422 \S+volumes\[\d\].name ",
]
_EMPTIED = r'( = (\[\]|{}|"")|(\[0\]|\.other) = absent)'


def _emptied(fields_by_kind: dict[str, str]) -> list[str]:
    """For each field, the pattern of the mutations that empty it."""
    return [rf"^\w+ \| {kind} [^|]+\| .*\b{field}{_EMPTIED}" for kind, fields in fields_by_kind.items() for field in fields.split()]


_REFUSED_IF_EMPTY = _emptied(
    {
        "ConfigMap": "binaryData",
        "CustomResourceDefinition": "allOf anyOf oneOf enum definitions dependencies patternProperties x-kubernetes-list-map-keys",
        "HorizontalPodAutoscaler": "scaleUp.policies scaleDown.policies",
        "Pod": r"""spec.resources.claims supplementalGroups
            volumeClaimTemplate.metadata.finalizers volumeClaimTemplate.metadata.ownerReferences
            ephemeralContainers\[0\].(ports|resizePolicy|restartPolicyRules) ephemeralContainers\[0\].resources.(claims|limits|requests)""",
        "ResourceClaimTemplate": "spec.metadata.finalizers spec.metadata.ownerReferences",
        "ResourceSlice": "spec.devices spec.sharedCounters",
    }
)
_CHANGED_IF_EMPTY = _emptied(
    {
        "(Mutating|Validating)WebhookConfiguration": "caBundle matchConditions objectSelector.matchExpressions objectSelector.matchLabels",
        "NetworkPolicy": "namespaceSelector.matchExpressions namespaceSelector.matchLabels podSelector.matchExpressions",
    }
)
_FAILING_THE_REFERENCE = [
    r"^binding \| Pod v1 \| target(.kind|.name)? = .*",
    r"^eviction \| Pod v1 \| deleteOptions.dryRun = .*",
    r"^update \| Job batch/v1 \| spec.completions = absent",
    r"^update \| Service v1 \| spec.ports = .*",
    r"^\w+ \| CustomResourceDefinition [^|]+\| spec.versions\[0\].schema(.openAPIV3Schema)? = .*",
    r"^\w+ \| CustomResourceDefinition [^|]+\| \S+openAPIV3Schema\S*\.(additionalItems|definitions|dependencies|patternProperties) = .*",
    r"^\w+ \| CustomResourceDefinition [^|]+\| \S+openAPIV3Schema\S*\.(\$ref|\$schema|id|x-kubernetes-preserve-unknown-fields) = .*",
]
# Mutations that every seed sends, so that each intended difference shows.
_ALWAYS_SENT = [
    *_REFUSED_IF_EMPTY,
    *_CHANGED_IF_EMPTY,
    *_FAILING_THE_REFERENCE,
    r"^create \| Service .*(odePort = 1$|spec.clusterIP = )",
    r"^create \| ResourceClaim.*\.(adminAccess|tolerations) = [^=]*$",
    r"^create .*(selectableFields = [^=]*$|clientConfig.service.name = absent)",
    r"^create \| StatefulSet .*volumeClaimTemplates = ",
    r"^create \| SubjectAccessReview .* spec.authorizationOptions = {}$",
    r"^create \| Pod v1 \| metadata.labels.rev = ",
    r"^create \| ResourceSlice .*\.(bools|ints|strings|versions) = \[\]",
    r"^create \| (CSINode .* spec.drivers|ServiceAccount .* secrets) = ",
]
# docs/reference/compatibility.md and the section "Watch events" of docs/reference/differences.md have the reasons.
_INTENDED = {
    "a bug of kube-apiserver": [
        *(rf"{mutation} \| the reference gives 5xx .* -> 422" for mutation in _FAILING_THE_REFERENCE),
        r"factor MultipleOf declared .* -> 201",
        r'"type": "string", "x-kubernetes-int-or-string": true.* other managedFields',
        r'^table .* ParamRef="&LabelSelector',
        r"\| 20[01] accepted -> 422 \S+nodePort .* not in the valid range",
        r"^create \| Service .*healthCheckNodePort.* -> (422|500) .* not in the valid range",
        r"ResourceClaimTemplate .* other field path \| 422 \S+adminAccess .* -> 422 \S+adminAccess ",
        r"other field path \| 422 \S+selectableFields .* -> 422 \S+selectableFields\[",
        r'other managedFields .*"f:drivers": {}.* -> =\[\]$',
        r"\| 422 \S+webhookClientConfig.service.name(space)? .* -> 422 \S+service.name(space)? ",
        r"\| 422 \S+clientConfig.service.name(space)? \(Required[^;]* -> 422 \S+service.name(space)? \(Required[^;]*$",
        r'ServiceAccount v1 \| secrets.* other managedFields \| =\[\] -> .*"k:{}"',
        r"SubjectAccessReview [^|]+\| spec.authorizationOptions.* other managedFields .*f:handledDecisionTypes",
        *_OTHER_ORDER,
    ],
    "an empty list or map is the same as none": [
        *(rf"{mutation} \| accepts what the reference refuses" for mutation in _REFUSED_IF_EMPTY),
        *(rf"{mutation} \| other defaults \| metadata.generation=2 -> metadata.generation=1$" for mutation in _CHANGED_IF_EMPTY),
        rf"^\w+ \| ResourceSlice [^|]+\| \S+attributes.\S+\.(bools|ints|strings|versions){_EMPTIED} \| (accepts what|other field path)",
    ],
    "a CRD's conditions have a generation": [_CRD_EVENTS + r"delete.*\| (\S+observedGeneration=absent;? )+->"],
    "a limit on the cost of one object": [
        r"\| ResourceClaim\w* [^|]+\| [^|]*\.tolerations = .*( -> 422 \S+ \(TooMany\)|other field path \| 422 spec )",
        r"^create \| Pod v1 \| metadata.labels.*\| 422 metadata.labels .*; spec.affinity.* -> 422 metadata.labels [^;]*$",
    ],
    "a field of a feature that is off is not validated": [
        r"^(create|update) \| [^|]+\| [^|]*(seccompProfile.oci|podNetwork)\b[^|]*\| other field path \| 422 .* -> 422 ",
    ],
    "a Service is validated before anything is allocated": [
        r"^create \| Service .*other field path .*(nodePort \(Duplicate\)|failed to allocate IP).* -> 422",
    ],
    "fields that stored pods may have": [
        r"^openapi .*core.v1.(NodeAllocatable(MappedResources|OverheadResources|ResourceClaimStatus)|PodVolumeHealth) \| extra ",
        r"^openapi .*core.v1.PodStatus \| other content \| nodeAllocatableResourceClaimStatuses=absent; volumeHealth=absent ->",
    ],
    "Trireme's own roles": [r"^default objects .*trireme:.* extra ", r"SelfSubjectRulesReview .* -> status.nonResourceRules.*openid"],
    "one write in place of two": [
        r'^watch \| Pod .*then force .* events\[0\].type="MODIFIED".*Seconds=0.* -> events\[0\].type="DELETED"',
        _CRD_EVENTS + r"create.* -> .*events\[2\]=absent$",
    ],
    "two writes in place of one": [_CRD_EVENTS + r'delete \(Background\) .* -> .*\[3\]={"type": "MODIFIED", "metadata.finalizers": \S+}$'],
    "no write without a change": [
        r'^watch \| PersistentVolumeClaim .* without a change .* events\[0\]={"type": "MODIFIED"} -> events\[0\]=absent$',
        r'^watch \| (Job|ReplicationController) .*then force .*"orphan".* -> events\[0\]=absent$',
        _CRD_EVENTS + r"delete \(\w+\) again .* -> events\[0\]=absent$",
    ],
    "every deletion of a CRD acts alike": [_CRD_EVENTS + r"delete (the collection|\((Foreground|Orphan)\)) \| other events \| events"],
}


def explain(difference: str) -> str | None:
    """The reason for a difference, or None if it is a fault."""
    for reason, patterns in _INTENDED.items():
        if any(re.search(pattern, difference, re.DOTALL) for pattern in patterns):
            return f"intended: {reason}"
    return None


def is_always_sent(mutation: str) -> bool:
    """Whether every seed sends this "PART | KIND | QUESTION"."""
    return any(re.search(pattern, mutation) for pattern in _ALWAYS_SENT)


def unused(differences: list[str]) -> list[str]:
    """The patterns of intended differences that match none of these."""
    patterns = [pattern for patterns in _INTENDED.values() for pattern in patterns if pattern not in _OTHER_ORDER]
    return [pattern for pattern in patterns if not any(re.search(pattern, one, re.DOTALL) for one in differences)]
