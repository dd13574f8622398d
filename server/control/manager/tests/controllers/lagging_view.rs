//! Controllers that have fallen behind the watch cache.

use api_json::json;
use api_rest::loopback::Verb;

use crate::cluster::Cluster;
use crate::workloads::workload;

#[test]
fn failing_plans_are_not_repeated_before_the_view_has_caught_up() {
    let cluster = Cluster::new();
    cluster.create("replicasets/web", workload(json!({"priorityClassName": "high"})));
    assert!(cluster.events("FailedCreate").len() > 1, "the plan is being repeated");

    let patch = json!({"spec": {"replicas": 0}});
    let class = json!({"metadata": {"name": "high"}, "value": 1});
    cluster.send_behind_slow_disk(vec![
        ("replicasets/web", Verb::Merge { subresource: "", patch, at: None }),
        ("priorityclasses/high", Verb::Create(class)),
    ]);
    cluster.pass(10);
    assert_eq!(cluster.get("replicasets/web")["status"]["observedGeneration"], 2);
    assert_eq!(cluster.events("SuccessfulCreate"), [""; 0]);
}
