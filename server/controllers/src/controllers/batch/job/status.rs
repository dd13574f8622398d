//! The status of a Job, and the events about its state.

use api_json::{Value, json};
use api_kinds::path::{has, remove, set};
use api_kinds::time;

use super::conditions;
use super::finalizer::{is_tracked, untrack};
use super::outcome::{FAILING, Outcome, SUCCEEDING};
use super::pods::PodCounts;
use super::results::{Results, Uncounted};
use super::spec::Job;
use super::tracking;
use crate::intent::merge_patch;
use crate::objects::Pod;
use crate::{Intent, Now, Plan};

/// Counts terminated pods, and updates the status.
pub(super) fn write<'a>(
    job: &Job<'_>,
    pods: &[&'a Pod],
    mut results: Results<'a>,
    outcome: Option<&Outcome>,
    pod_counts: &PodCounts,
    now: &Now,
    plan: &mut Plan,
) {
    let recorded = tracking::record(&mut results, job, pods, outcome);
    let is_counted = results.uncounted.len() == 0 && !pods.iter().any(|pod| is_tracked(pod));
    plan.intents.extend(recorded.into_iter().map(untrack));

    let mut status = if job.status.is_object() { job.status.clone() } else { json!({}) };
    let mut events = Vec::new();
    numbers(job, &results, pod_counts, &mut status);
    if !job.is_suspended && !has(&status, "startTime") {
        set(&mut status, "startTime", time::rfc3339(now.wall_us).into());
    }
    let mut conditions = status["conditions"].as_array().cloned().unwrap_or_default();
    match outcome {
        Some(outcome) => {
            let kind = if outcome.is_success { SUCCEEDING } else { FAILING };
            if !outcome.is_recorded {
                conditions::set(&mut conditions, kind, true, &outcome.reason, &outcome.message, now.wall_us);
            } else if is_counted && pod_counts.active == 0 && pod_counts.terminating == 0 {
                finish(job, &results, outcome, &mut status, &mut conditions, now, &mut events);
            }
        }
        None if job.meta.deleting => {}
        None => suspension(job, pod_counts, &mut status, &mut conditions, now, &mut events),
    }
    if !conditions.is_empty() {
        set(&mut status, "conditions", conditions.into());
    }
    if let Some(patch) = merge_patch(job.status, &status) {
        plan.push(Intent::PatchStatus {
            target: job.target(),
            at: Some(job.meta.revision),
            patch: json!({"metadata": {"uid": job.meta.uid}, "status": patch}),
        });
        plan.intents.extend(events);
    }
}

/// Sets the numbers and indexes.
fn numbers(job: &Job<'_>, results: &Results<'_>, pod_counts: &PodCounts, status: &mut Value) {
    let succeeded = if job.is_indexed { results.succeeded_indexes.total() } else { results.counted_succeeded };
    for (field, number) in [("active", pod_counts.active), ("succeeded", succeeded), ("failed", results.counted_failed)]
    {
        match number {
            0 => drop(remove(status, field)),
            _ => set(status, field, number.into()),
        }
    }
    set(status, "ready", pod_counts.ready.into());
    set(status, "terminating", pod_counts.terminating.into());
    let Uncounted { succeeded, failed } = &results.uncounted;
    let mut uncounted = json!({});
    for (field, uids) in [("succeeded", succeeded), ("failed", failed)] {
        if !uids.is_empty() {
            uncounted[field] = json!(uids);
        }
    }
    set(status, "uncountedTerminatedPods", uncounted);
    if job.is_indexed {
        match results.succeeded_indexes.to_string() {
            none if none.is_empty() => drop(remove(status, "completedIndexes")),
            indexes => set(status, "completedIndexes", indexes.into()),
        }
    }
    if let Some(indexes) = &results.failed_indexes {
        set(status, "failedIndexes", indexes.to_string().into());
    }
}

/// Adds the final condition: all pods are terminated and counted.
fn finish(
    job: &Job<'_>,
    results: &Results<'_>,
    outcome: &Outcome,
    status: &mut Value,
    conditions: &mut Vec<Value>,
    now: &Now,
    events: &mut Vec<Intent>,
) {
    let kind = if outcome.is_success { "Complete" } else { "Failed" };
    conditions::set(conditions, kind, true, &outcome.reason, &outcome.message, now.wall_us);
    if !outcome.is_success {
        return events.push(job.event("Warning", outcome.event_reason(), outcome.message.clone()));
    }
    // The leader that started it may have had a clock that was ahead, and the API refuses an end before the start.
    let started_us = status["startTime"].as_str().and_then(time::parse).unwrap_or(0);
    set(status, "completionTime", time::rfc3339(now.wall_us.max(started_us)).into());
    if job.completions.is_some_and(|completions| results.succeeded > completions) {
        let message = "Too many succeeded pods running after completion count reached";
        events.push(job.event("Warning", "TooManySucceededPods", message.to_owned()));
    }
    events.push(job.event("Normal", "Completed", "Job completed".to_owned()));
}

/// Updates the condition `Suspended`. A suspended Job has no start time: `activeDeadlineSeconds` counts from its resumption.
fn suspension(
    job: &Job<'_>,
    pod_counts: &PodCounts,
    status: &mut Value,
    conditions: &mut Vec<Value>,
    now: &Now,
    events: &mut Vec<Intent>,
) {
    const KIND: &str = "Suspended";
    if !job.is_suspended {
        if conditions::set(conditions, KIND, false, "JobResumed", "Job resumed", now.wall_us) {
            set(status, "startTime", time::rfc3339(now.wall_us).into());
            events.push(job.event("Normal", "Resumed", "Job resumed".to_owned()));
        }
    } else if pod_counts.active == 0
        && conditions::set(conditions, KIND, true, "JobSuspended", "Job suspended", now.wall_us)
    {
        remove(status, "startTime");
        events.push(job.event("Normal", "Suspended", "Job suspended".to_owned()));
    }
}
