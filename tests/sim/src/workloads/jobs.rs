//! Jobs, plain and indexed, whose pods succeed, fail or are deleted. None is retried: a backoff
//! would outlast the world.

use api_json::json;
use raft_state::Snapshot;

use super::scenario::{Call, Resource, Scenario};
use crate::common::rng::Rng;

pub static SCENARIO: Scenario =
    Scenario { name: "jobs", nodes: 2, setup: |rng| vec![job(rng)], act, waits_for };

pub const JOBS: Resource = ("batch", "jobs");

fn job(rng: &mut Rng) -> Call {
    let mut spec = json!({"completions": rng.between(1, 4), "parallelism": rng.between(1, 3), "template": SCENARIO.template()});
    spec["template"]["spec"]["restartPolicy"] = "Never".into();
    if rng.permille(400) {
        spec["completionMode"] = "Indexed".into();
        spec["backoffLimitPerIndex"] = 0.into();
    } else {
        spec["backoffLimit"] = 0.into();
    }
    SCENARIO.create(JOBS, &format!("job-{}", rng.below(8)), json!({"spec": spec}))
}

fn act(rng: &mut Rng, snapshot: &Snapshot) -> Option<Call> {
    match rng.below(6) {
        0 => Some(job(rng)),
        1 => SCENARIO.delete_any_pod(rng, snapshot),
        _ => None,
    }
}

fn waits_for(snapshot: &Snapshot) -> Option<String> {
    SCENARIO.unless(JOBS, snapshot, |job| job.is("Complete") || job.is("Failed"))
}
