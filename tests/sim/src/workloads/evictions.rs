//! Users evict the pods of a ReplicaSet with a disruption budget, through all members at once.

use api_json::json;
use api_rest::loopback::Verb;
use raft_state::Snapshot;

use super::scenario::{Call, Resource, Scenario};
use crate::common::rng::Rng;

pub static SCENARIO: Scenario = Scenario { name: "evictions", nodes: 2, setup, act, waits_for };

/// The budget's `minAvailable`. The set has one pod more.
pub const AVAILABLE_MIN: usize = 3;
const BUDGETS: Resource = ("policy", "poddisruptionbudgets");

fn setup(_: &mut Rng) -> Vec<Call> {
    let budget = json!({"selector": SCENARIO.selector(), "minAvailable": AVAILABLE_MIN});
    let set = json!({"selector": SCENARIO.selector(), "template": SCENARIO.template(), "replicas": AVAILABLE_MIN + 1});
    vec![
        SCENARIO.create(BUDGETS, "web", json!({"spec": budget})),
        SCENARIO.create(("apps", "replicasets"), "web", json!({"spec": set})),
    ]
}

fn act(rng: &mut Rng, snapshot: &Snapshot) -> Option<Call> {
    Some((SCENARIO.any_pod(rng, snapshot)?, Verb::Evict))
}

/// A pod whose eviction was charged and then cut off counts as disrupted for two minutes, longer
/// than a world lasts.
fn waits_for(snapshot: &Snapshot) -> Option<String> {
    SCENARIO.unless(BUDGETS, snapshot, |budget| {
        let disrupted = budget.status["disruptedPods"].as_object().map_or(0, |pods| pods.len());
        budget.count("currentHealthy") + disrupted == AVAILABLE_MIN + 1
    })
}
