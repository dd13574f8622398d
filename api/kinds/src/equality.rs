//! Semantic equality, as after decoding into Kubernetes' Go types: absent and empty values are equal.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use api_json::{Map, Value};

/// Fields whose Go types are pointers, so that `false`, 0, `""` or `{}` says something else than nothing. Where the name alone does not
/// decide, the field that holds the struct comes first. A test in `api/schema` compares this list with the table of Go's structs.
const POINTERS: &str = "
    accessMode activeDeadlineSeconds adminAccess allNodes allocateLoadBalancerNodePorts allowMultipleAllocations
    allowPrivilegeEscalation allowVolumeExpansion appProtocol attachRequired automountServiceAccountToken
    averageUtilization backoffLimit backoffLimitPerIndex bindsToNode blockOwnerDeletion bool borrowingLimitPercent
    cachingMode capacity capacityKey collisionCount completionMode completions currentCPUUtilizationPercentage
    currentVolumeAttributesClassName defaultMode defaultUser deletionGracePeriodSeconds distinctAttribute
    enableServiceLinks endPort endpointsNamespace errorCode expirationSeconds extendedResourceName failedIndexes
    failedJobsHistoryLimit failurePolicy fsGroup fsGroupChangePolicy fsGroupPolicy gmsaCredentialSpec
    gmsaCredentialSpecName holderIdentity hostProcess hostUsers hostnameOverride immutable ingressClassName
    initiatorName int internalTrafficPolicy ipFamilyPolicy ipMode leaseDurationSeconds leaseTransitions
    lendablePercent loadBalancerClass localhostProfile managedBy manualSelector matchAttribute matchPolicy
    maxExpirationSeconds maxFailedIndexes minDomains minReplicas mode mountPropagation nodeAffinityPolicy
    nodeAllocatableUpdatePeriodSeconds nodeTaintsPolicy nominalConcurrencyShares optional parallelism
    parameterNotFoundAction parentCompositePodGroupName partitionTypeAttribute pathType perDeviceNodeSelection
    persistentVolumeName podGroupName podInfoOnMount podReplacementPolicy preemptionPolicy preferredHolder
    preventPodSchedulingIfMissing priority privileged procMount progressDeadlineSeconds readOnlyRootFilesystem
    reclaimPolicy recursiveReadOnly recursiveReadOnlyMounts replicas requiresRepublish resourceClaimTemplateName
    restartPolicy revisionHistoryLimit runAsGroup runAsNonRoot runAsUser runAsUserName runningInUserNamespace
    runtimeClassName scope seLinuxChangePolicy seLinuxMount secretNamespace selectPolicy service
    serviceAccountTokenInSecrets serving setHostnameAsFQDN shareID shareProcessNamespace sideEffects
    stabilizationWindowSeconds started startingDeadlineSeconds stopSignal storageCapacity storageClassName strategy
    string succeededCount succeededIndexes successfulJobsHistoryLimit supplementalGroupsPolicy suspend
    targetCPUUtilizationPercentage terminating terminatingReplicas terminationGracePeriodSeconds timeZone
    tolerationSeconds trafficDistribution ttlSecondsAfterFinished unhealthyPodEvictionPolicy url userNamespaces
    volumeAttributesClassName volumeBindingMode volumeMode zone addresses.nodeName allocatable.count
    azureDisk.fsType azureDisk.kind azureDisk.readOnly clientIP.timeoutSeconds clusterTrustBundle.name
    clusterTrustBundle.signerName clusterTrustBundle.user conditions.ready dataSource.apiGroup
    dataSourceRef.apiGroup dataSourceRef.namespace deviceSelector.device deviceSelector.driver deviceSelector.pool
    devices.nodeName endpoints.hostname endpoints.nodeName fc.lun hostPath.type httpGet.protocol items.user
    local.fsType notReadyAddresses.nodeName onExitCodes.containerName options.value ownerReferences.controller
    parameters.apiGroup parameters.namespace podCertificate.user ports.error resource.apiGroup
    resourceClaimStatuses.resourceClaimName resourceClaims.resourceClaimName resources.message
    rollingUpdate.partition service.path service.port serviceAccountToken.user spec.resources status.ready
    validations.reason webhooks.reinvocationPolicy webhooks.timeoutSeconds
";

/// Structs that their owners hold in place: an empty one says nothing. Others (`emptyDir: {}`, a selector that selects
/// everything) do.
const IN_PLACE: &[&str] =
    &["lastState", "metadata", "resources", "spec", "state", "status", "strategy", "template", "updateStrategy"];

/// Maps with free keys: an empty one says nothing, an entry with an empty value does.
const MAPS: &[&str] = &[
    "annotations",
    "binaryData",
    "data",
    "labels",
    "limits",
    "matchLabels",
    "nodeSelector",
    "options",
    "overhead",
    "parameters",
    "requests",
    "selector",
    "userAnnotations",
    "volumeAttributes",
];

/// Whether two values are the same to Kubernetes (`apiequality.Semantic.DeepEqual`).
pub fn same(a: &Value, b: &Value) -> bool {
    same_in("", a, b)
}

/// As [`same`], for two values of the field with this name, which may decide what an empty value in them says.
pub fn same_in(field: &str, a: &Value, b: &Value) -> bool {
    if MAPS.contains(&field) && is_flat(a) && is_flat(b) { a == b } else { same_values(field, a, b) }
}

fn same_values(field: &str, a: &Value, b: &Value) -> bool {
    match (a, b) {
        (Value::Object(a), Value::Object(b)) => same_maps(field, a, b),
        (Value::Array(a), Value::Array(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| same_values(field, a, b))
        }
        (Value::Null, Value::Array(list)) | (Value::Array(list), Value::Null) => list.is_empty(),
        (Value::Null, Value::String(text)) | (Value::String(text), Value::Null) => text.is_empty(),
        _ => a == b,
    }
}

fn same_maps(owner: &str, a: &Map, b: &Map) -> bool {
    a.iter().all(|(name, value)| match b.get(name).filter(|v| !v.is_null()) {
        Some(other) if value.is_null() => says_nothing(owner, name, other),
        Some(other) => same_in(name, value, other),
        None => says_nothing(owner, name, value),
    }) && b.iter().all(|(name, value)| a.contains_key(name) || says_nothing(owner, name, value))
}

/// A map of strings, and not the `LabelSelector` that is a `selector` elsewhere.
fn is_flat(value: &Value) -> bool {
    value.as_object().is_some_and(|map| map.values().all(Value::is_string))
}

fn says_nothing(owner: &str, name: &str, value: &Value) -> bool {
    let is_zero = match value {
        Value::Null => return true,
        Value::Array(items) => return items.is_empty(),
        // An empty `LabelSelector` selects everything. The maps of that name are never stored empty.
        Value::Object(map) if MAPS.contains(&name) => return map.is_empty() && name != "selector",
        Value::Object(map) => {
            IN_PLACE.contains(&name) && map.iter().all(|(inner, value)| says_nothing(name, inner, value))
        }
        Value::Bool(set) => !set,
        Value::Number(number) => number.as_i64() == Some(0),
        Value::String(text) => text.is_empty(),
    };
    is_zero && !is_pointer(owner, name)
}

fn is_pointer(owner: &str, name: &str) -> bool {
    static TABLE: LazyLock<BTreeSet<(&str, &str)>> = LazyLock::new(|| {
        POINTERS.split_whitespace().map(|entry| entry.split_once('.').unwrap_or(("", entry))).collect()
    });
    TABLE.contains(&("", name)) || TABLE.contains(&(owner, name))
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn what_is_absent_is_the_same_as_what_is_empty() {
        let check = |a: Value, b: Value, expected: bool| {
            assert_eq!((same(&a, &b), same(&b, &a)), (expected, expected), "{a} {b}");
        };
        check(json!({"hostNetwork": false, "volumes": [], "labels": {}}), json!({}), true);
        check(json!({"metadata": {"creationTimestamp": null}}), json!({}), true);
        check(json!({"resources": {"limits": {}}}), json!({}), true);
        check(json!({"emptyDir": {}}), json!({}), false);
        check(json!({"replicas": 0}), json!({}), false);
        check(json!({"runAsNonRoot": false}), json!({}), false);
        check(json!({"image": "a"}), json!({"image": "b"}), false);
        check(json!({"a": [{"b": ""}]}), json!({"a": [{}]}), true);
        check(json!({"a": [1]}), json!({"a": [1, 2]}), false);
        check(json!({"selector": {}}), json!({}), false);
        check(json!({"spec": {"resources": {}}}), json!({"spec": {}}), false);
        check(json!({"local": {"fsType": ""}}), json!({"local": {}}), false);
        check(json!({"nfs": {"readOnly": false}}), json!({"nfs": {}}), true);
        check(Value::Null, json!([]), true);
        check(json!({"labels": {"a": ""}}), json!({"labels": {}}), false);
        check(json!({"labels": {"a": ""}}), json!({"labels": null}), false);
        check(json!({"labels": {}}), json!({"labels": null}), true);
    }
}
