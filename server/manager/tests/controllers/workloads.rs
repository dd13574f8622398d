//! The conditions and events of workloads that cannot proceed.

use serde_json::{Value, json};

use crate::cluster::{Cluster, with_spec};

const WEB: &str = "deployments/web";

fn workload(mut pod_spec: Value) -> Value {
    pod_spec["containers"] = json!([{"name": "main", "image": "web"}]);
    let labels = json!({"app": "web"});
    json!({"spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod_spec}}})
}

#[test]
fn refused_pods_are_reported_and_tried_again() {
    for plural in ["deployments", "statefulsets", "daemonsets"] {
        let (cluster, path) = (Cluster::new(), format!("{plural}/web"));
        cluster.add_node("a", "east");
        cluster.create(&path, workload(json!({"priorityClassName": "high"})));
        let events = cluster.events("FailedCreate");
        assert!(
            events.first().is_some_and(|message| message.contains("no PriorityClass with name high")),
            "{events:?}"
        );
        assert_eq!(cluster.condition(&path, "ReplicaFailure"), if path == WEB { "True FailedCreate" } else { "" });
        cluster.create("priorityclasses/high", json!({"value": 1}));
        cluster.pass(60);
        assert_eq!((cluster.list("pods").len(), &*cluster.condition(&path, "ReplicaFailure")), (1, ""), "{plural}");
    }
}

#[test]
fn progress_deadline_counts_across_a_failover() {
    let mut cluster = Cluster::new();
    cluster.add_node("a", "east");
    cluster.create(WEB, with_spec(workload(json!({})), json!({"progressDeadlineSeconds": 60})));
    cluster.pass(50);
    cluster.fail_over();
    assert_eq!(cluster.condition(WEB, "Progressing"), "True ReplicaSetUpdated");
    cluster.pass(15);
    assert_eq!(cluster.condition(WEB, "Progressing"), "False ProgressDeadlineExceeded");
    cluster.start_pod(&cluster.names("pods")[0], "10.0.0.1");
    // Scaling is no rollout.
    cluster.patch(WEB, json!({"spec": {"replicas": 2}}));
    cluster.pass(70);
    assert_eq!(cluster.condition(WEB, "Progressing"), "True NewReplicaSetAvailable");
}

#[test]
fn autoscaler_keeps_its_bounds_without_metrics() {
    const AUTOSCALER: &str = "horizontalpodautoscalers/web";
    let cluster = Cluster::new();
    let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
    cluster.create(AUTOSCALER, json!({"spec": {"scaleTargetRef": target, "minReplicas": 3, "maxReplicas": 5}}));
    assert_eq!(cluster.condition(AUTOSCALER, "AbleToScale"), "False FailedGetScale");
    cluster.create(WEB, workload(json!({})));
    cluster.pass(35);
    assert_eq!(cluster.list("pods").len(), 3);
    assert_eq!(cluster.condition(AUTOSCALER, "ScalingActive"), "False FailedGetResourceMetric");
}

#[test]
fn pod_group_outlasts_its_deletion_while_its_pods_run() {
    let cluster = Cluster::new();
    cluster.add_node("a", "east");
    cluster.create("podgroups/gang", json!({"spec": {"schedulingPolicy": {"gang": {"minCount": 1}}}}));
    cluster.add_pod("train", "a", json!({"schedulingGroup": {"podGroupName": "gang"}}));
    cluster.delete("podgroups/gang");
    assert!(cluster.is_terminating("podgroups/gang"));
    cluster.set_status("pods/train", json!({"phase": "Succeeded"}));
    assert_eq!(cluster.get("podgroups/gang"), Value::Null);
}
