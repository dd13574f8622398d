//! A StatefulSet that is scaled and rolled, and loses pods. Its claims compete for local volumes,
//! through the binder or through the scheduler.

use api_json::json;
use raft_state::Snapshot;

use super::scenario::{Call, Resource, Scenario};
use crate::common::rng::Rng;

pub static SCENARIO: Scenario = Scenario { name: "stateful", nodes: 2, setup, act, waits_for };

const SETS: Resource = ("apps", "statefulsets");
/// The most replicas, and the number of volumes: a volume that is lost keeps the set from
/// converging.
const SIZE_MAX: u64 = 4;

fn setup(rng: &mut Rng) -> Vec<Call> {
    let mode = if rng.permille(500) { "WaitForFirstConsumer" } else { "Immediate" };
    let class = json!({"provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": mode});
    let mut calls = vec![SCENARIO.create(("storage.k8s.io", "storageclasses"), "disks", class)];
    for number in 0..SIZE_MAX {
        let node = format!("{}{}", SCENARIO.name, number % SCENARIO.nodes);
        let term = json!({"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}]});
        let spec = json!({
            "storageClassName": "disks", "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"],
            "local": {"path": "/disk"}, "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
        });
        calls.push(SCENARIO.create(
            ("", "persistentvolumes"),
            &format!("disk-{number}"),
            json!({"spec": spec}),
        ));
    }
    let claim = json!({"storageClassName": "disks", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let policy = if rng.permille(600) { "Parallel" } else { "OrderedReady" };
    let spec = json!({
        "replicas": rng.between(2, SIZE_MAX), "podManagementPolicy": policy, "serviceName": "db",
        "selector": SCENARIO.selector(), "template": SCENARIO.template(),
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
    });
    calls.push(SCENARIO.create(SETS, "db", json!({"spec": spec})));
    calls
}

fn act(rng: &mut Rng, snapshot: &Snapshot) -> Option<Call> {
    match rng.below(8) {
        0 => Some(SCENARIO.roll(SETS, "db", rng)),
        1 | 2 => Some(SCENARIO.patch(
            SETS,
            "db",
            json!({"spec": {"replicas": rng.between(0, SIZE_MAX)}}),
        )),
        3 => SCENARIO.delete_any_pod(rng, snapshot),
        _ => None,
    }
}

fn waits_for(snapshot: &Snapshot) -> Option<String> {
    SCENARIO.unless(SETS, snapshot, |set| {
        set.reports(&["replicas", "updatedReplicas", "readyReplicas"], set.replicas())
    })
}
