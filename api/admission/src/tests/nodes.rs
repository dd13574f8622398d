//! NodeRestriction.

use api_json::{Value, json};

use super::Scene;

fn scene() -> Scene {
    let volumes = json!([{"projected": {"sources": [{"serviceAccountToken": {}}, {"podCertificate": {"signerName": "a.io/s"}}]}}]);
    let on = |node| json!({"metadata": {"uid": "u"}, "spec": {"nodeName": node, "serviceAccountName": "default", "volumes": volumes}});
    Scene { node: Some("n"), ..Scene::new() }
        .with("nodes/n", json!({"metadata": {"uid": "nu"}}))
        .with("pods/own", on("n"))
        .with("pods/other", on("m"))
        .with("persistentvolumeclaims/c", json!({"status": {"phase": "Bound"}}))
}

fn mirror(volumes: &Value) -> Value {
    let owner =
        json!({"apiVersion": "v1", "kind": "Node", "name": "n", "uid": "nu", "controller": true});
    let metadata =
        json!({"annotations": {"kubernetes.io/config.mirror": ""}, "ownerReferences": [owner]});
    json!({"metadata": metadata, "spec": {"nodeName": "n", "volumes": volumes}})
}

#[test]
fn a_node_writes_only_what_is_its_own() {
    for (path, object, expected) in [
        (
            "nodes/n",
            json!({"metadata": {"labels": {"kubernetes.io/os": "linux", "a.node.kubernetes.io/b": "", "c": ""}}}),
            "",
        ),
        (
            "nodes/n/status",
            json!({"metadata": {"labels": {"node-role.kubernetes.io/a": ""}}}),
            "modify labels: node-role",
        ),
        ("nodes/n", json!({"spec": {"taints": [{"key": "a"}]}}), "modify taints"),
        ("nodes/m", json!({}), "modify node \"m\""),
        ("pods/own/status", json!({}), ""),
        ("pods/own/status", json!({"metadata": {"labels": {"a": ""}}}), "cannot update labels"),
        ("pods/other/status", json!({}), "set to itself"),
        ("pods/own/eviction", json!({}), ""),
        ("pods/other/eviction", json!({}), "can only evict"),
        ("pods/own", json!({}), "unexpected operation"),
        ("pods/new", json!({}), "can only create mirror pods"),
        ("pods/new", mirror(&json!([{"hostPath": {}}])), ""),
        ("pods/new", mirror(&json!([{"secret": {"secretName": "s"}}])), "reference secrets"),
        (
            "persistentvolumeclaims/c/status",
            json!({"status": {"phase": "Bound", "capacity": {"storage": "1"}}}),
            "",
        ),
        (
            "persistentvolumeclaims/c/status",
            json!({"status": {"phase": "Lost"}}),
            "fields other than",
        ),
        ("leases/n", json!({}), "kube-node-lease"),
        ("csinodes/m", json!({}), "same name"),
        ("resourceslices/s", json!({"spec": {"nodeName": "m"}}), "same NodeName"),
    ] {
        scene().expect(path, object, expected);
    }
}

#[test]
fn a_node_gets_the_credentials_that_its_pods_mount() {
    for (pod, uid, audiences, expected) in [
        ("own", "u", json!([]), ""),
        ("own", "u", json!(["vault"]), "tokens for audience \"vault\""),
        ("own", "old", json!([]), "does not match"),
        ("other", "u", json!([]), "different node"),
        ("", "", json!([]), "not bound to a pod"),
    ] {
        let spec = json!({"audiences": audiences, "boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": pod, "uid": uid}});
        scene().expect("serviceaccounts/default/token", json!({"spec": spec}), expected);
    }
    for (field, value, expected) in [
        ("podName", "own", ""),
        ("podName", "other", "not running on node"),
        ("serviceAccountName", "admin", "differs from running pod"),
        ("signerName", "a.io/t", "does not mount"),
    ] {
        let mut spec = json!({"nodeName": "n", "nodeUID": "nu", "podName": "own", "podUID": "u", "serviceAccountName": "default", "signerName": "a.io/s"});
        spec[field] = value.into();
        scene().expect("podcertificaterequests/r", json!({"spec": spec}), expected);
    }
}
