"""The differences that do not fail a run."""

import re

from .compare import Difference

# Fields that Kubernetes 1.34 does not write. They are compared only with a reference of the release that Trireme follows.
NEWER_FIELDS = frozenset(
    {
        "PersistentVolumeClaim status.conditions.Unused",
        "CSIDriver spec.preventPodSchedulingIfMissing",
        "HorizontalPodAutoscaler metadata.generation",
        "HorizontalPodAutoscaler status.observedGeneration",
        "HorizontalPodAutoscaler status.conditions.ScaledToZero",
        "ResourceClaim status.allocation.allocationTimestamp",
    }
)

# Patterns for "SCENARIO/VARIANT KIND/NAME STEP SIGNATURE: REFERENCE -> CANDIDATE".
# docs/reference/differences.md gives the reason for each of these.
_DOCUMENTED = [
    r'Deployment status.conditions.Progressing: "(NewReplicaSet(Available|Created)" -> "ReplicaSetUpdated")',
    r"Deployment status.conditions.Progressing: .*(successfully progressed|Created new).* -> .*(is progressing|successfully progressed)",
    r'^deployment_walk.* (relabel|fail|delete) app-.*Progressing: '
    r'("ReplicaSetUpdated" -> "DeploymentResumed"|.*is progressing." -> "Deployment is resumed"|"True" -> "Unknown")',
    r"^daemon_set.*NoSchedule.* DaemonSet status\.\w*[nN]umber",
    r"^daemon_set.* (Pod status.conditions.DisruptionTarget|Event/Pod Normal TaintManagerEviction)",
    r"^stateful_set_(scale_back|claims).* pods stop PersistentVolumeClaim count: 0 -> 1",
    r"^namespace_deletion.* Namespace status.conditions.Namespace(ContentRemaining|FinalizersRemaining|DeletionContentFailure)",
    r"Event/CronJob Warning MissSchedule \(extra",
    r"^node_conditions.* (is Ready=Unknown Pod status.conditions.Ready|Event/Pod Warning NodeNotReady \(extra)",
    r"^(budget_without_scale|device_taint).* status.conditions.Disruption(Allowed|Target): absent -> \d+$",
    r"^device_taint_rule.* DeviceTaintRule status.conditions.EvictionInProgress: .*evicted since starting the controller.* -> absent",
    r"^endpoints_mirroring.* EndpointSlice metadata.generateName: absent",
    r'ExternalName.* Service spec.internalTrafficPolicy: "Cluster" -> absent',
    r"^autoscaler_limits/0.*maxReplicas.* status.conditions.ScalingLimited",
    r"HorizontalPodAutoscaler status.conditions.ScalingActive: .*(external metric|HPA \(e.g.).* -> .*(external metric|HPA \(e.g.)",
    r"CertificateSigningRequest status.certificate.basicConstraints: .*CA:FALSE.* -> absent",
    r'(PersistentVolumeClaims|not found)\. not found" -> .*Preemption is not helpful',
    r"^binding_.* Event/PersistentVolumeClaim Normal WaitForPodScheduled \(extra",
    r"^binding_provisioner.* (pod Pod status.conditions.PodScheduled|Event/Pod Warning FailedScheduling)",
    r"^stateful_set_scale_back.* Event/(Pod Warning FailedScheduling|PersistentVolumeClaim Warning ProvisioningFailed)",
    r"^stateful_set_recreate_smaller.* PersistentVolumeClaim count: 1 -> 0",
    r"^budget_overlap.* Event/Pod Warning MultiplePodDisruptionBudgets \(missing",
    r"^stateful_set_claims.*\(Foreground\) ControllerRevision count: 1 -> 0",
    r'^budget_walk.* change StatefulSet app ."replicas": \d+. PodDisruptionBudget status',
    r"^garbage_beside_add_on.* ConfigMap/of-db events ConfigMap count: 0 -> 1",
    r"^cron_job_walk.* Event/CronJob Normal (SawCompletedJob \(extra|MissingJob \(missing)",
]
# Kubernetes changed these after 1.34.
_NEWER = [
    r"ResourceClaim metadata.ownerReferences: true -> absent",
    r'"suspend": true. Job status.startTime: "TIME" -> absent',
    r"status.conditions.ScalingActive: .*multiple HPAs.* -> .*more than one HPA",
    # A change of a pod's own labels makes the scheduler retry it.
    r"^scheduler_retries.* own-label Pod spec.nodeName: absent",
    # The policy Parallel replaces unavailable pods at once.
    r"^stateful_set_walk/[13579] .* Pod metadata.deletionTimestamp: absent",
    # A rollout with the strategy OnDelete completes too.
    r"^stateful_set_walk.* under OnDelete (StatefulSet status.current(Revision|Replicas)|ControllerRevision count: 1 -> 0)",
    # Preemption does not mark a victim that is already terminating.
    r"^scheduler_preemption/\d*[13579] .* Pod status.conditions.DisruptionTarget: .* -> absent",
    # An allocation has a copy of its request's tolerations, which keeps the pod from being evicted.
    r"^device_taint.* pod tolerant .* ResourceClaim status.allocation.devices.results: absent",
    r"^device_taint.* Pod/tolerant",
]


def reasons(scenario: str, step: str, differences: list[Difference], *, is_older: bool) -> list[str | None]:
    """Why each difference of a step is accepted, if it is. An accepted action explains the rest of its step."""
    tables = {"documented": _DOCUMENTED, "version": _NEWER if is_older else []}
    found = []
    for one in differences:
        text = f"{scenario} {one.name} {step} {one.signature}: {one.reference} -> {one.candidate}"
        reason = next((name for name, patterns in tables.items() if any(re.search(pattern, text) for pattern in patterns)), None)
        if reason and one.level == "action":
            return [reason] * len(differences)
        found.append(reason)
    return found
