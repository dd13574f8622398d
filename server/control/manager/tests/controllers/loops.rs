//! Reconciliations that do not converge although their requests succeed.

use api_json::json;

use crate::cluster::{Cluster, with_spec};
use crate::workloads::workload;

const THROTTLED: &str = "ReconcileThrottled";

/// Sets a field of ReplicaSets in an operation.
fn mutate_replica_sets(cluster: &Cluster, operation: &str, path: &str, value: &str) {
    let rule = json!({"apiGroups": ["apps"], "apiVersions": ["v1"], "operations": [operation], "resources": ["replicasets"]});
    let expression = format!("[JSONPatch{{op: 'add', path: '{path}', value: {value}}}]");
    let spec = json!({
        "matchConstraints": {"resourceRules": [rule]}, "reinvocationPolicy": "Never",
        "mutations": [{"patchType": "JSONPatch", "jsonPatch": {"expression": expression}}],
    });
    cluster.create("mutatingadmissionpolicies/p", json!({"spec": spec}));
    cluster.create("mutatingadmissionpolicybindings/p", json!({"spec": {"policyName": "p"}}));
}

#[test]
fn pods_that_are_evicted_at_once_are_replaced_slowly() {
    let cluster = Cluster::new();
    cluster.add_node("a", "east");
    cluster.patch("nodes/a", json!({"spec": {"taints": [{"key": "k", "effect": "NoExecute"}]}}));
    cluster.create(
        "replicasets/web",
        with_spec(workload(json!({"nodeName": "a"})), json!({"replicas": 3})),
    );
    cluster.pass(10);
    let pods = cluster.list("pods").len();
    assert!((80..=95).contains(&pods), "56 at once and 3 a second, not {pods}");
    assert_eq!(cluster.events(THROTTLED).len(), 1);
    cluster.patch("nodes/a", json!({"spec": {"taints": null}}));
    cluster.pass(2);
    assert_eq!(cluster.get("replicasets/web")["status"]["replicas"], 3);
}

#[test]
fn replica_sets_whose_template_is_mutated_are_created_slowly() {
    let cluster = Cluster::new();
    mutate_replica_sets(&cluster, "CREATE", "/spec/template/spec/hostname", "'changed'");
    cluster.create("deployments/web", workload(json!({})));
    cluster.pass(10);
    let sets = cluster.list("replicasets").len();
    assert!((60..=66).contains(&sets), "52 at once and 1 a second, not {sets}");
    assert_eq!(cluster.events(THROTTLED).len(), 1);
}

#[test]
fn request_that_is_reverted_is_repeated_once_a_second() {
    let cluster = Cluster::new();
    cluster.create("deployments/web", workload(json!({})));
    mutate_replica_sets(&cluster, "UPDATE", "/spec/replicas", "1");
    cluster.patch("deployments/web", json!({"spec": {"replicas": 2}}));
    cluster.pass(10);
    let attempts =
        cluster.list("events").iter().filter_map(|event| event["count"].as_i64()).max().unwrap();
    assert!((28..=33).contains(&attempts), "20 at once and 1 a second, not {attempts}");
    assert_eq!(cluster.events(THROTTLED).len(), 1);
    cluster.delete("mutatingadmissionpolicybindings/p");
    cluster.pass(1);
    assert_eq!(cluster.list("pods").len(), 2);
}

#[test]
fn scaling_up_again_and_again_is_not_throttled() {
    let cluster = Cluster::new();
    cluster.create("replicasets/web", workload(json!({"schedulerName": "none"})));
    for replicas in [80, 0, 80, 0, 80] {
        cluster.patch("replicasets/web", json!({"spec": {"replicas": replicas}}));
        assert_eq!(cluster.list("pods").len(), replicas);
    }
    assert_eq!(cluster.events(THROTTLED).len(), 0);
}
