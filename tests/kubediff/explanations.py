"""The differences that do not fail a run, by their reason.

Patterns match "PART | KIND | QUESTION | CATEGORY | REFERENCE -> CANDIDATE". One for an intended difference names its fields,
and fails a whole run in which it matches nothing.
"""

import re

_CRD_EVENTS = r"^watch \| CustomResourceDefinition [^|]+\| "
# The reference's order is random, so a whole run may lack this one.
_FINALIZERS_SWAPPED = r"^watch \| Namespace v1 \| delete .*\| \S+finalizers\[0\]=(\S+); \S+=(\S+) -> \S+finalizers\[0\]=\2; \S+=\1$"
_EMPTIED = r'( = (\[\]|{}|"")|(\[0\]|\.other) = absent)'


def _emptied(fields_by_kind: dict[str, str]) -> list[str]:
    """For each field, the pattern of the mutations that empty it."""
    return [rf"^\w+ \| {kind} [^|]+\| .*\b{field}{_EMPTIED}" for kind, fields in fields_by_kind.items() for field in fields.split()]


_REFUSED_IF_EMPTY = _emptied(
    {
        "ConfigMap": "binaryData",
        "CustomResourceDefinition": "allOf anyOf oneOf enum definitions dependencies patternProperties x-kubernetes-list-map-keys",
        "HorizontalPodAutoscaler": "scaleUp.policies scaleDown.policies",
        "Pod": r"""overhead spec.resources.claims supplementalGroups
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
    r'^create \| Pod v1 \| spec.runtimeClassName = ""',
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
    r'(/card|requests.storage) = "1Ei"',
    r"^create \| Service .*(odePort = 1$|spec.clusterIP = )",
    r"^create \| ResourceClaim.*\.(adminAccess|tolerations) = [^=]*$",
    r"^create .*(selectableFields = [^=]*$|clientConfig.service.name = absent)",
    r"^create \| StatefulSet .*volumeClaimTemplates = ",
    r"^create \| Pod v1 \| metadata.labels.rev = ",
    r"^create \| (CSINode .* spec.drivers|ServiceAccount .* secrets) = ",
    r"^update \| ReplicationController .*terminationGracePeriodSeconds = -1",
]
# docs/reference/compatibility.md and the section "Watch events" of docs/reference/differences.md have the reasons.
_INTENDED = {
    "a bug of kube-apiserver": [
        *(rf"{mutation} \| the reference gives 5xx .* -> 4(22|03)" for mutation in _FAILING_THE_REFERENCE),
        r"factor MultipleOf declared .* -> 201",
        r'"type": "string", "x-kubernetes-int-or-string": true.* other managedFields',
        r'^table .* ParamRef="&LabelSelector',
        r"\| 20[01] accepted -> 422 \S+nodePort .* not in the valid range",
        r'(/card|count/jobs.batch|pods) = "1Ei" .*"1Ei": must be an integer -> 20',
        r'(storage|memory) = "1Ei" \| other warnings .*fractional byte value.* -> \[\]$',
        r'^update \| Pod .*/card = "1Ei" \| other field path',
        r"^create \| Service .*healthCheckNodePort.* -> (422|500) .* not in the valid range",
        r"ResourceClaimTemplate .* other field path \| 422 \S+adminAccess .* -> 422 \S+adminAccess ",
        r"other field path \| 422 \S+selectableFields .* -> 422 \S+selectableFields\[",
        r"StatefulSet .* other field path \| 422 \S+volumes\[\d\].name .* -> 422 \S+volumes\[\d\].name ",
        r"^update \| ReplicationController v1 \| spec.template.* other warnings",
        r'other managedFields .*"f:drivers": {}.* -> =\[\]$',
        r"\| 422 \S+webhookClientConfig.service.name(space)? .* -> 422 \S+service.name(space)? ",
        r"\| 422 \S+clientConfig.service.name(space)? \(Required[^;]* -> 422 \S+service.name(space)? \(Required[^;]*$",
        r'ServiceAccount v1 \| secrets.* other managedFields \| =\[\] -> .*"k:{}"',
        _FINALIZERS_SWAPPED,
    ],
    "an empty list or map is the same as none": [
        *(rf"{mutation} \| accepts what the reference refuses" for mutation in _REFUSED_IF_EMPTY),
        *(rf"{mutation} \| other defaults \| metadata.generation=2 -> metadata.generation=1$" for mutation in _CHANGED_IF_EMPTY),
    ],
    "a CRD's conditions have a generation": [_CRD_EVENTS + r"delete.*\| (\S+observedGeneration=absent;? )+->"],
    "a limit on the cost of one object": [
        r"\| ResourceClaim\w* [^|]+\| [^|]*\.tolerations = .*( -> 422 \S+ \(TooMany\)|other field path \| 422 spec )",
        r"^create \| Pod v1 \| metadata.labels.*\| 422 metadata.labels .*; spec.affinity.* -> 422 metadata.labels [^;]*$",
    ],
    "a Service is validated before anything is allocated": [
        r"^create \| Service .*other field path .*(nodePort \(Duplicate\)|failed to allocate IP).* -> 422",
    ],
    "accepted by an earlier release": [r"^field selector \| (ReplicaSet .* status.replicas|PodCertificateRequest .* metadata.namespace)"],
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

_GATED_FIELDS = (
    r"ontainers\[\d\].restartPolicy|hostnameOverride|fileKeyRef|clusterTrustBundle|podCertificate|preventPodSchedulingIfMissing"
    r"|extendedResourceName|sharedCounters|consumesCounters|perDeviceNodeSelection|(exactly|firstAvailable\[\d\]).capacity"
    r"|distinctAttribute|bindingFailureConditions|consumedCapacity|extendedResourceClaimStatus|\.tolerance|Error\.errorCode"
    r"|bindsToNode|bindingConditions|shareID|nodeAllocatableUpdatePeriodSeconds"
)
# These count only if the reference is older than the release that Trireme follows.
_CHANGED_SINCE_1_34 = {
    "resources and schemas": [
        r"^(discovery|default objects) .* extra \|",
        r"^(discovery|default objects) .*(v1alpha3|csinodes)",
        r"^openapi ",
    ],
    "default roles": [r"^default objects \| \w*Role \| (kube-system/)?system:.* other content \| rules"],
    "CEL's list functions and quoted fields": [
        r"^CEL .*(lists\.range|\.(flatten|sort|sortBy|distinct|reverse|slice)\(|`a-b`).*\| 422 .*compilation failed",
    ],
    "fields that 1.34 drops": [
        rf"({_GATED_FIELDS})\S*=absent.* -> ",
        rf"refuses what the reference accepts .*({_GATED_FIELDS})",
        rf"({_GATED_FIELDS}).* refuses what the reference accepts",
        r"\| 422 .*(valueFrom .* must specify one of|`perDeviceNodeSelection` is required).* -> 201",
        r"^watch \| (Pod|ResourceSlice) [^|]+\| create .* code=422.* -> code=201",
        r"^update \| Pod .*sources.*other field path .* -> 422 .*clusterTrustBundle",
        r"other field path .* -> 422 \S+constraints.*distinctAttribute",
        r"other field path .*valueFrom .* must specify one of.* -> 422 .*fileKeyRef.volumeName \(NotFound",
        r"projected.sources\[\d\]\.\w+ = .*\| 201 accepted -> 422 [^;]* more than 1 volume type per source$",
        r"DeviceClass [^|]+\| spec.extendedResourceName .*\| metadata.generation=1 -> metadata.generation=2$",
        r'spec.volumes=absent -> .*"image": {',
        r"refuses what the reference accepts .*allocatedResourcesStatus",
        r"CSINode .* status=absent -> status={}$",
        r"HorizontalPodAutoscaler .*\| \S*metadata.generation=absent -> \S+$",
    ],
    "validation, defaults and warnings": [
        r'^CRD schemas .*(k8s-(long|short)-name|"int32"}: 2147483648|set for items of type)',
        r"CSINode .*other cause type .* -> 422 spec.drivers\[0\].name \(Required",
        r"other field path \| 422 (metadata.ownerReferences\.|scheduling.tolerations.tolerations|spec.(nonR|r)esourceAttributes )",
        r"PriorityLevelConfiguration .*other field path .* -> 422 spec.limited \(Forbidden",
        r"other field path .*updates to statefulset spec",
        r"other cause type .*startTime cannot be removed",
        r"ServiceCIDR [^|]+\| (unchanged|status) .*status.conditions",
        r"other managedFields \| \[0\].f:spec.f:resources.f:requests",
        r'\[\] -> \["spec.(externalIPs is deprecated|serviceAccountTokenInSecrets is unset)',
        r"accepted -> 422 .*must not (have leading 0s|have bits set beyond|be an IPv4-mapped)",
        r"Ingress .*service.name .*DNS-1035.* -> 20[01]",
        r"other cause type .* -> 422 \S+\.(attacher|driver|conditions\[\d\].(type|status)) \(Required",
        r"other cause type .* -> 422 .*spec.(maxReplicas \(Required|providerID \(Invalid)",
        r"other field path \| 422 (\S+conditions\[\d\]).type \(Duplicate.* -> 422 \1 \(Duplicate",
        r"other field path .*multiple fields are set; .* -> 422 [^;]*`firstAvailable` is required, but multiple fields are set$",
        r"^update \| Job .*other field path .*labels\[\S*(controller-uid|job-name)\] .* -> 422",
        r"^binding .* 201 accepted -> 422 target.name \(Invalid",
        r'CustomResourceDefinition .*\.format = .*\| \[\] -> \["unrecognized format',
        r"PriorityLevelConfiguration .*\| 422 \S+type \(NotSupported.* -> 422 .*type \(Required",
        r"^update \| (ResourceClaim\w*|StorageClass) .*other (cause type|field path) .* -> 422 \w+ \(Invalid",
        r"\| Resource\w+ .*other (cause type|field path) \| 422 \S+(attributes\[|matchAttribute|name \(Duplicate)",
        r"ResourceSlice .* spec.devices=null -> spec.devices=absent$",
        r"^update \| CSINode .*allocatable.*field is immutable.* -> ",
        r"^update \| Job .*other field path .*spec.template \(Invalid.* -> .*spec.template.spec \(Invalid",
    ],
    "columns and field selectors": [
        r"^table \| (CustomResourceDefinition|ServiceAccount) .* other column",
        r"^table \| Node .*\| Kernel-Version=",
        r"^field selector \| ResourceSlice .* spec.pool.name",
    ],
}


def explain(difference: str, is_reference_older: bool) -> str | None:
    """The reason for a difference, or None if it is a fault."""
    groups = {"intended": _INTENDED, "changed since 1.34": _CHANGED_SINCE_1_34 if is_reference_older else {}}
    for group, reasons in groups.items():
        for reason, patterns in reasons.items():
            if any(re.search(pattern, difference, re.DOTALL) for pattern in patterns):
                return f"{group}: {reason}"
    return None


def is_always_sent(mutation: str) -> bool:
    """Whether every seed sends this "PART | KIND | QUESTION"."""
    return any(re.search(pattern, mutation) for pattern in _ALWAYS_SENT)


def unused(differences: list[str]) -> list[str]:
    """The patterns of intended differences that match none of these."""
    patterns = [pattern for patterns in _INTENDED.values() for pattern in patterns if pattern != _FINALIZERS_SWAPPED]
    return [pattern for pattern in patterns if not any(re.search(pattern, one, re.DOTALL) for one in differences)]
