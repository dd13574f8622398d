//! CronJobs that are due a second after their creation: each must make its Job, and see it end.

use api_json::json;
use api_kinds::time;
use raft_state::Snapshot;

use super::jobs::JOBS;
use super::scenario::{Call, Resource, Scenario};
use crate::common::clock::wall_us;
use crate::common::rng::Rng;
use crate::kube::objects::Object;

pub static SCENARIO: Scenario = Scenario {
    name: "cron-jobs",
    nodes: 2,
    setup: |rng| vec![cron_job(rng)],
    act: |rng, _| rng.permille(200).then(|| cron_job(rng)),
    waits_for,
};

const CRON_JOBS: Resource = ("batch", "cronjobs");

fn cron_job(rng: &mut Rng) -> Call {
    let mut job = json!({"backoffLimit": 0, "template": SCENARIO.template()});
    job["template"]["spec"]["restartPolicy"] = "Never".into();
    let policy = if rng.permille(500) { "Forbid" } else { "Allow" };
    let spec =
        json!({"schedule": "@every 1s", "concurrencyPolicy": policy, "jobTemplate": {"spec": job}});
    SCENARIO.create(CRON_JOBS, &format!("cron-{}", rng.below(6)), json!({"spec": spec}))
}

fn waits_for(snapshot: &Snapshot) -> Option<String> {
    let ended: Vec<Object> = SCENARIO
        .list(JOBS, snapshot)
        .filter(|job| job.is("Complete") || job.is("Failed"))
        .collect();
    SCENARIO.unless(CRON_JOBS, snapshot, |Object { metadata, status, .. }| {
        let has_run = ended
            .iter()
            .flat_map(|job| &job.metadata.owner_references)
            .any(|owner| owner.uid == metadata.uid);
        // Created by a master whose clock was ahead.
        let is_not_due =
            metadata.creation_timestamp.as_deref().and_then(time::parse) > Some(wall_us());
        is_not_due
            || (has_run && status["lastScheduleTime"].is_string() && status["active"][0].is_null())
    })
}
