//! A DaemonSet that is rolled, with or without a surge, and loses pods.

use api_json::json;
use raft_state::Snapshot;

use super::scenario::{Call, PODS, Resource, Scenario};
use crate::common::rng::Rng;

pub static SCENARIO: Scenario = Scenario { name: "daemons", nodes: 3, setup, act, waits_for };

const SETS: Resource = ("apps", "daemonsets");

fn setup(rng: &mut Rng) -> Vec<Call> {
    let surge = rng.below(2);
    let strategy = json!({"rollingUpdate": {"maxSurge": surge, "maxUnavailable": 1 - surge}});
    let spec = json!({
        "selector": SCENARIO.selector(), "template": SCENARIO.template(), "updateStrategy": strategy,
        "minReadySeconds": rng.below(2),
    });
    vec![SCENARIO.create(SETS, "agent", json!({"spec": spec}))]
}

fn act(rng: &mut Rng, snapshot: &Snapshot) -> Option<Call> {
    match rng.below(6) {
        0 => Some(SCENARIO.roll(SETS, "agent", rng)),
        1 => SCENARIO.delete_any_pod(rng, snapshot),
        _ => None,
    }
}

fn waits_for(snapshot: &Snapshot) -> Option<String> {
    let (nodes, pods) = (SCENARIO.nodes as usize, SCENARIO.list(PODS, snapshot).len());
    SCENARIO.unless(SETS, snapshot, |set| {
        pods == nodes && set.reports(&["updatedNumberScheduled", "numberAvailable"], nodes)
    })
}
