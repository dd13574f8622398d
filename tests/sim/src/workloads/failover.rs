//! A StatefulSet that asks for a failover, on nodes that fence it. One node stops for a while: its
//! agent hangs, or is cut off.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use api_json::json;
use api_kinds::core::failover::WITHIN;
use raft_state::Snapshot;

use super::scenario::{Call, PODS, Resource, Scenario, wait};
use crate::common::cluster::Cluster;
use crate::common::rng::Rng;
use crate::common::tasks::WORLD;
use crate::kube::node;
use crate::kube::user::User;

/// Its nodes are started here, with a switch.
static SCENARIO: Scenario = Scenario { name: "failover", nodes: 0, setup, act, waits_for };

const SETS: Resource = ("apps", "statefulsets");
const REPLICAS: u64 = 3;
/// Who waits, in the report of a world that does not end.
const WAITER: &str = "the stopped node";

pub fn start(cluster: &Arc<Cluster>, rng: &Rng, clients: u64) {
    let switches = [0, 1]
        .map(|number| node::start_fencing(cluster, rng.fork(1000 + number), number, SCENARIO.name));
    SCENARIO.start(cluster, rng, clients);
    cluster.with_history(|history| history.busy += 1);
    cluster
        .spawner
        .spawn(WORLD, stop_a_node(User::new(cluster.clone(), rng.fork(2000), "user"), switches));
}

/// The node comes back around the time of the leader's decision, or only when all pods serve on the
/// other.
async fn stop_a_node(mut user: User, switches: [Arc<AtomicBool>; 2]) {
    wait(&mut user, WAITER, waits_for).await;
    let number = user.rng.index(switches.len());
    switches[number].store(true, Ordering::Relaxed);
    if user.rng.permille(500) {
        user.cluster.clock.sleep(user.rng.between(5_000_000, 13_000_000)).await;
    } else {
        let name = format!("{}{number}", SCENARIO.name);
        let has_left = |seen: &Snapshot| {
            SCENARIO.unless(PODS, seen, |pod| pod.spec["nodeName"] != name.as_str())
        };
        wait(&mut user, WAITER, |seen| has_left(seen).or_else(|| waits_for(seen))).await;
    }
    switches[number].store(false, Ordering::Relaxed);
    user.cluster.clock.sleep(2_000_000).await;
    wait(&mut user, WAITER, waits_for).await;
    user.cluster.with_history(|history| history.busy -= 1);
}

fn setup(_: &mut Rng) -> Vec<Call> {
    let mut template = SCENARIO.template();
    template["metadata"]["annotations"][WITHIN] = "15s".into();
    let spec = json!({
        "replicas": REPLICAS, "podManagementPolicy": "Parallel", "selector": SCENARIO.selector(), "template": template,
    });
    vec![SCENARIO.create(SETS, "db", json!({"spec": spec}))]
}

fn act(rng: &mut Rng, snapshot: &Snapshot) -> Option<Call> {
    rng.permille(30).then(|| SCENARIO.delete_any_pod(rng, snapshot))?
}

fn waits_for(snapshot: &Snapshot) -> Option<String> {
    let is_missing = SCENARIO.list(SETS, snapshot).next().is_none();
    let unready = || {
        SCENARIO.unless(SETS, snapshot, |set| {
            set.reports(&["replicas", "readyReplicas"], set.replicas())
        })
    };
    is_missing.then(|| "there is no StatefulSet".to_owned()).or_else(unready)
}
