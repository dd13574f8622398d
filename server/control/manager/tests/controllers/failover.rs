//! Failover of pods whose node fences them. The tests play the agents.

use api_json::{Value, json};
use api_kinds::time::rfc3339_micro;

use crate::cluster::{Cluster, Role, with_spec};
use crate::volumes::{claim, mounting, volume};

const CONDITION: &str = "trireme.io/SelfFencing";

/// Renews the Lease of node `a`, with a new time for each `turn`.
fn renew(cluster: &Cluster, turn: i64) {
    let time = rfc3339_micro(turn);
    let annotations =
        json!({"trireme.io/self-fencing": time, "trireme.io/silent-microseconds": null});
    cluster.patch(
        "leases/a",
        json!({"metadata": {"annotations": annotations}, "spec": {"renewTime": time}}),
    );
}

fn new_cluster() -> Cluster {
    let cluster = Cluster::new();
    ["a", "b"].iter().for_each(|node| cluster.add_node(node, "east"));
    cluster.create("leases/a", json!({}));
    cluster
}

fn add_pod(cluster: &Cluster, name: &str, within: &str, node: &str, spec: Value) {
    let pod = json!({
        "metadata": {"annotations": {"trireme.io/failover-within": within}},
        "spec": {"nodeName": node, "containers": [{"name": "main", "image": "db"}]},
    });
    cluster.create(&format!("pods/{name}"), with_spec(pod, spec));
}

/// Reports that a pod runs, with the node's answer if it gives one.
fn start(cluster: &Cluster, name: &str, answer: Option<&str>) {
    let conditions: Vec<_> =
        answer.iter().map(|status| json!({"type": CONDITION, "status": status})).collect();
    let status =
        json!({"phase": "Running", "startTime": "2026-01-01T00:00:00Z", "conditions": conditions});
    cluster.set_status(&format!("pods/{name}"), status);
}

fn with_fenced_pod() -> Cluster {
    let cluster = new_cluster();
    add_pod(&cluster, "db", "15s", "a", json!({}));
    start(&cluster, "db", Some("True"));
    renew(&cluster, 1);
    cluster
}

#[test]
fn each_pod_leaves_after_its_own_time_if_it_is_fenced() {
    let cluster = new_cluster();
    for (name, within, answer) in [
        ("fast", "15s", Some("True")),
        ("slow", "45s", Some("True")),
        ("refused", "15s", Some("False")),
        ("stock", "15s", None),
    ] {
        add_pod(&cluster, name, within, "a", json!({}));
        start(&cluster, name, answer);
    }
    add_pod(&cluster, "unstarted", "1h", "a", json!({}));
    assert_eq!(cluster.condition("pods/stock", CONDITION), "False NodeCannotFence");
    renew(&cluster, 1);
    cluster.pass(10);
    assert_eq!(cluster.names("pods").len(), 5);
    cluster.pass(2);
    assert_eq!(cluster.names("pods"), ["refused", "slow", "stock"]);
    assert_eq!(
        cluster.get("nodes/a")["spec"]["taints"],
        json!([{"key": "trireme.io/lease-expired", "effect": "NoSchedule"}])
    );
    assert_eq!(cluster.condition("nodes/a", "Ready"), "True");
    cluster.pass(20);
    assert_eq!(cluster.names("pods"), ["refused", "slow", "stock"]);
    cluster.pass(2);
    assert_eq!(cluster.names("pods"), ["refused", "stock"]);
    renew(&cluster, 2);
    assert_eq!(cluster.get("nodes/a")["spec"]["taints"], Value::Null);
}

#[test]
fn a_renewal_or_a_restart_begins_the_wait_again() {
    let events: [fn(&mut Cluster); 2] = [|cluster| renew(cluster, 2), Cluster::fail_over];
    for event in events {
        let mut cluster = with_fenced_pod();
        cluster.pass(10);
        event(&mut cluster);
        cluster.pass(9);
        assert_eq!(cluster.names("pods"), ["db"]);
        cluster.pass(3);
        assert_eq!(cluster.names("pods").len(), 0);
    }
}

#[test]
fn a_new_leader_counts_from_the_last_renewal() {
    let cluster = with_fenced_pod();
    cluster.set_role(Role::Follower);
    cluster.pass(5);
    renew(&cluster, 2);
    cluster.pass(8);
    cluster.set_role(Role::Leader);
    cluster.pass(2);
    assert_eq!(cluster.names("pods"), ["db"]);
    cluster.pass(3);
    assert_eq!(cluster.names("pods").len(), 0);
}

#[test]
fn a_renewal_by_an_older_agent_voids_the_promise() {
    let cluster = with_fenced_pod();
    cluster.patch("leases/a", json!({"spec": {"renewTime": rfc3339_micro(2)}}));
    cluster.pass(40);
    assert_eq!(cluster.names("pods"), ["db"]);
}

#[test]
fn a_pod_with_a_finalizer_fails_as_disrupted() {
    let cluster = with_fenced_pod();
    cluster.patch("pods/db", json!({"metadata": {"finalizers": ["example.com/hold"]}}));
    cluster.pass(12);
    assert_eq!(cluster.get("pods/db")["status"]["phase"], "Failed");
    assert_eq!(cluster.condition("pods/db", "DisruptionTarget"), "True NodeLeaseExpired");
}

#[test]
fn a_mounted_volume_follows_if_its_driver_revokes_access() {
    let cluster = new_cluster();
    let managed = json!({"metadata": {"annotations": {"volumes.kubernetes.io/controller-managed-attach-detach": "true"}}});
    ["nodes/a", "nodes/b"].iter().for_each(|node| cluster.patch(node, managed.clone()));
    cluster.create("persistentvolumes/disk", volume("1Gi"));
    cluster.create("persistentvolumeclaims/data", claim("1Gi"));
    add_pod(&cluster, "db", "15s", "a", mounting());
    start(&cluster, "db", Some("True"));
    cluster.set_status(
        "nodes/a",
        json!({"volumesInUse": ["kubernetes.io/csi/csi.example.com^handle"]}),
    );
    renew(&cluster, 1);
    let attached_to = || cluster.list("volumeattachments")[0]["spec"]["nodeName"].clone();
    cluster.pass(12);
    assert_eq!(attached_to(), "a");
    add_pod(&cluster, "db", "15s", "b", mounting());
    assert_eq!(attached_to(), "a");
    cluster.create("csidrivers/csi.example.com", json!({"spec": {}}));
    assert_eq!(attached_to(), "a");
    let revoking =
        json!({"metadata": {"annotations": {"trireme.io/detach-revokes-access": "true"}}});
    cluster.patch("csidrivers/csi.example.com", revoking);
    assert_eq!(attached_to(), "b");
}

#[test]
fn the_failover_time_is_checked_and_cannot_change() {
    let cluster = with_fenced_pod();
    let annotated =
        |value: Value| json!({"metadata": {"annotations": {"trireme.io/failover-within": value}}});
    for (value, expected) in [
        (json!("5s"), "Invalid value: \"5s\": must be a duration from 15s to 24h"),
        (json!("20s"), "may not remove or update the failover time"),
        (Value::Null, "may not remove or update the failover time"),
    ] {
        let refusal = cluster.try_patch("pods/db", annotated(value)).unwrap_err();
        assert!(refusal.contains(expected), "{refusal}");
    }
}
