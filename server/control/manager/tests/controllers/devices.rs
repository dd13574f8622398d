//! ResourceClaims from their creation to their release, and tainted devices.

use api_json::json;

use crate::cluster::Cluster;

/// A pod with a claim from a template, to which a device is allocated. Returns the claim.
fn pod_with_device() -> (Cluster, String) {
    let cluster = Cluster::new();
    cluster.add_node("a", "east");
    cluster.add_pod(
        "train",
        "a",
        json!({"resourceClaims": [{"name": "gpu", "resourceClaimTemplateName": "gpu"}]}),
    );
    assert_eq!(cluster.events("FailedResourceClaimCreation").len(), 1);
    let request = json!({"name": "gpu", "exactly": {"deviceClassName": "gpu"}});
    cluster.create(
        "resourceclaimtemplates/gpu",
        json!({"spec": {"spec": {"devices": {"requests": [request]}}}}),
    );
    let [name] = &cluster.names("resourceclaims")[..] else { panic!("not one claim") };
    assert_eq!(
        cluster.get("pods/train")["status"]["resourceClaimStatuses"][0]["resourceClaimName"],
        *name
    );
    let claim = format!("resourceclaims/{name}");
    assert!(cluster.get(&claim)["metadata"]["ownerReferences"][0]["blockOwnerDeletion"].is_null());
    cluster.patch(
        &claim,
        json!({"metadata": {"finalizers": ["resource.kubernetes.io/delete-protection"]}}),
    );
    let device =
        json!({"request": "gpu", "driver": "gpu.example.com", "pool": "a", "device": "gpu-0"});
    cluster.set_status(&claim, json!({"allocation": {"devices": {"results": [device]}}}));
    (cluster, claim)
}

#[test]
fn claim_is_reserved_until_its_pod_ends() {
    let (cluster, claim) = pod_with_device();
    assert_eq!(cluster.get(&claim)["status"]["reservedFor"][0]["name"], "train");
    cluster.set_status("pods/train", json!({"phase": "Succeeded"}));
    assert_eq!(cluster.list("resourceclaims").len(), 0);
}

#[test]
fn taint_rule_evicts_only_with_no_execute() {
    const RULE: &str = "devicetaintrules/broken";
    let (cluster, _) = pod_with_device();
    let spec = json!({"deviceSelector": {"driver": "gpu.example.com"}, "taint": {"key": "broken", "effect": "None"}});
    cluster.create(RULE, json!({"spec": spec}));
    assert_eq!(cluster.condition(RULE, "EvictionInProgress"), "False NoEffect");
    assert!(!cluster.is_terminating("pods/train"));
    cluster.patch(RULE, json!({"spec": {"taint": {"effect": "NoExecute"}}}));
    assert!(cluster.is_terminating("pods/train"));
    assert_eq!(cluster.condition(RULE, "EvictionInProgress"), "False Completed");
}
