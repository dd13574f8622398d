//! A Service with a ReplicaSet and a disruption budget on three nodes. One machine dies for good,
//! and a user then deletes, drains and scales.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use api_json::json;
use api_kinds::core::serving::SUSPECTED;
use api_rest::loopback::Verb;
use raft_state::Snapshot;

use super::scenario::{Call, Resource, Scenario, wait};
use crate::common::cluster::Cluster;
use crate::common::rng::Rng;
use crate::common::tasks::WORLD;
use crate::kube::node;
use crate::kube::user::User;

/// The node that dies is started here, with a switch.
pub static SCENARIO: Scenario =
    Scenario { name: "dead-node", nodes: 2, setup, act: |_, _| None, waits_for: |_| None };

/// The node that dies.
pub const DEAD: &str = "dead-node2";
pub const SLICES: Resource = ("discovery.k8s.io", "endpointslices");
const NODES: Resource = ("", "nodes");
const SETS: Resource = ("apps", "replicasets");
/// More than the two other nodes hold, so that some run on the one that dies.
const REPLICAS: usize = 2 * node::PODS_MAX as usize + 2;
/// Enough for most seeds to delete the Node.
const REQUESTS: usize = 12;
/// The longest pause between two of them, in which controllers act.
const PAUSE_US: u64 = 300_000;

pub fn start(cluster: &Arc<Cluster>, rng: &Rng, clients: u64) {
    let is_dead = node::start_in_pool(cluster, rng.fork(1002), SCENARIO.nodes, Some(SCENARIO.name));
    SCENARIO.start(cluster, rng, clients);
    cluster.with_history(|history| history.busy += 1);
    let user = User::new(cluster.clone(), rng.fork(2000), "user");
    cluster.spawner.spawn(WORLD, lose_the_machine(user, is_dead));
}

fn setup(_: &mut Rng) -> Vec<Call> {
    let selector = SCENARIO.selector();
    let service = json!({"selector": selector["matchLabels"], "clusterIP": "None"});
    let budget = json!({"selector": selector, "minAvailable": 2});
    let set = json!({"selector": selector, "template": SCENARIO.template(), "replicas": REPLICAS});
    vec![
        SCENARIO.create(("", "services"), "web", json!({"spec": service})),
        SCENARIO.create(("policy", "poddisruptionbudgets"), "web", json!({"spec": budget})),
        SCENARIO.create(SETS, "web", json!({"spec": set})),
    ]
}

async fn lose_the_machine(mut user: User, is_dead: Arc<AtomicBool>) {
    wait(&mut user, DEAD, |seen| {
        let is_ready = SCENARIO.list(SETS, seen).any(|it| it.reports(&["readyReplicas"], REPLICAS));
        (!is_ready).then(|| "the pods are not ready".to_owned())
    })
    .await;
    is_dead.store(true, Ordering::Relaxed);

    // A world has no monitor of nodes, so the user writes what it would. In the other worlds the
    // Node is still ready when it is deleted.
    if user.rng.permille(800) {
        let ready = json!({"type": "Ready", "status": "Unknown", "reason": SUSPECTED});
        let patch = json!({"status": {"conditions": [ready]}});
        let suspect = Verb::Merge { subresource: "status", patch, at: None };
        drop(user.call(&SCENARIO.address(NODES, DEAD), suspect).await);
    }

    for _ in 0..REQUESTS {
        user.pause(PAUSE_US).await;
        if let Some((address, verb)) = user.read().and_then(|seen| react(&mut user.rng, &seen)) {
            drop(user.call(&address, verb).await);
        }
    }
    user.cluster.with_history(|history| history.busy -= 1);
}

/// What a user may do about a dead machine.
fn react(rng: &mut Rng, snapshot: &Snapshot) -> Option<Call> {
    let delete = Verb::Delete { uid: None, at: None, grace_period_s: None, propagation: None };
    match rng.below(5) {
        0 => Some((SCENARIO.address(NODES, DEAD), delete)),
        1 => Some(SCENARIO.patch(NODES, DEAD, json!({"spec": {"unschedulable": true}}))),
        2 => Some((SCENARIO.any_pod(rng, snapshot)?, Verb::Evict)),
        3 => SCENARIO.delete_any_pod(rng, snapshot),
        _ => {
            let replicas = rng.between(2, REPLICAS as u64);
            Some(SCENARIO.patch(SETS, "web", json!({"spec": {"replicas": replicas}})))
        }
    }
}
