//! The status of a Deployment: its counts, and the conditions that `kubectl rollout status` and `kubectl wait` read.

use api_json::{Value, json};
use api_kinds::apps::deployment::DEPLOYMENT;
use api_kinds::path::{entries, integer, text};
use api_kinds::time;

use super::version::Version;
use crate::objects::{Deployment, conditions};
use crate::{Intent, Plan, Target};

const PROGRESSING: &str = "Progressing";
const REPLICA_FAILURE: &str = "ReplicaFailure";
const COMPLETE: &str = "NewReplicaSetAvailable";
const PAUSED: &str = "DeploymentPaused";
const TIMED_OUT: &str = "ProgressDeadlineExceeded";

/// The ReplicaSet of the Deployment's template.
#[derive(Clone, Copy)]
pub(super) enum NewSet<'a> {
    /// It has to wait.
    Missing,
    /// It is being created under this name.
    Created(&'a str),
    /// Its creation was refused with this message.
    Refused(&'a str),
    /// It exists.
    Found(&'a Version),
}

/// Plans the write of the status, if it differs.
pub(super) fn report(deployment: &Deployment, versions: &[Version], new: NewSet<'_>, now_us: i64, plan: &mut Plan) {
    let mut status = counts(deployment, versions, new);
    let mut conditions = Conditions { all: conditions::of(&deployment.object).to_vec(), now_us };
    let minimum = deployment.replicas - deployment.rolling.map_or(0, |bounds| bounds.unavailable);
    if integer(&status, "availableReplicas") >= minimum {
        conditions.set("Available", "True", "MinimumReplicasAvailable", "Deployment has minimum availability.");
    } else {
        conditions.set(
            "Available",
            "False",
            "MinimumReplicasUnavailable",
            "Deployment does not have minimum availability.",
        );
    }
    if deployment.progress_deadline_s >= i64::from(i32::MAX) {
        conditions.remove(PROGRESSING);
    } else if !deployment.meta.deleting {
        track_progress(deployment, &status, new, &mut conditions, plan);
    }
    match versions.iter().rev().find_map(|version| conditions::find(&version.set.object, REPLICA_FAILURE)) {
        Some(failure) => conditions.set(REPLICA_FAILURE, "True", text(failure, "reason"), text(failure, "message")),
        None => conditions.remove(REPLICA_FAILURE),
    }
    status["conditions"] = conditions.all.into();
    let patch = json!({"metadata": {"uid": deployment.meta.uid}, "status": status});
    if entries(&patch, "status").any(|(field, value)| deployment.object["status"][field] != *value) {
        let target = Target::of(&DEPLOYMENT, &deployment.meta.namespace, &deployment.meta.name);
        plan.push(Intent::PatchStatus { target, at: None, patch });
    }
}

/// The numbers of the status, as a merge patch.
fn counts(deployment: &Deployment, versions: &[Version], new: NewSet<'_>) -> Value {
    let sum = |of: fn(&Version) -> i64| versions.iter().map(of).sum::<i64>();
    let unless_zero = |count: i64| (count > 0).then_some(count);
    let updated = if let NewSet::Found(version) = new { version.active } else { 0 };
    json!({
        "observedGeneration": deployment.meta.generation,
        "replicas": unless_zero(sum(|v| v.active)),
        "updatedReplicas": unless_zero(updated),
        "readyReplicas": unless_zero(sum(|v| v.ready)),
        "availableReplicas": unless_zero(sum(|v| v.available)),
        "unavailableReplicas": unless_zero(sum(|v| v.set.replicas - v.available)),
        "terminatingReplicas": sum(|v| v.terminating),
    })
}

/// Keeps the condition Progressing. Its `lastUpdateTime` is the last progress, from which the deadline counts.
fn track_progress(
    deployment: &Deployment,
    status: &Value,
    new: NewSet<'_>,
    conditions: &mut Conditions,
    plan: &mut Plan,
) {
    let last = conditions::find(&deployment.object, PROGRESSING);
    let reason = last.map_or("", |last| text(last, "reason"));
    let subject = match new {
        NewSet::Found(version) => format!("ReplicaSet {:?}", version.set.meta.name),
        _ => format!("Deployment {:?}", deployment.meta.name),
    };
    let is_desired = |field: &&str| integer(status, field) == deployment.replicas;
    let is_complete = ["replicas", "updatedReplicas", "availableReplicas"].iter().all(is_desired);
    match new {
        _ if deployment.paused && reason == TIMED_OUT => {}
        _ if deployment.paused => conditions.set(PROGRESSING, "Unknown", PAUSED, "Deployment is paused"),
        NewSet::Created(name) => {
            conditions.set(PROGRESSING, "True", "NewReplicaSetCreated", &format!("Created new replica set {name:?}"));
        }
        NewSet::Refused(message) => conditions.set(PROGRESSING, "False", "ReplicaSetCreateError", message),
        NewSet::Found(_) if is_complete => {
            conditions.set(PROGRESSING, "True", COMPLETE, &format!("{subject} has successfully progressed."));
        }
        // Scaling, or the loss of a pod, after a complete rollout is no rollout, and has no deadline.
        NewSet::Found(_) if reason == COMPLETE && old_pods(status) == 0 => {}
        _ if reason == PAUSED => conditions.set(PROGRESSING, "Unknown", "DeploymentResumed", "Deployment is resumed"),
        _ if matches!(reason, "" | COMPLETE) || has_progressed(&deployment.object["status"], status) => {
            conditions.renew(PROGRESSING, "True", "ReplicaSetUpdated", &format!("{subject} is progressing."));
        }
        _ if reason == TIMED_OUT => {}
        _ => {
            let since_us = last.and_then(|last| time::parse(text(last, "lastUpdateTime"))).unwrap_or(conditions.now_us);
            let deadline_us = since_us + deployment.progress_deadline_s * 1_000_000;
            if conditions.now_us < deadline_us {
                plan.again_at(deadline_us);
            } else {
                conditions.set(PROGRESSING, "False", TIMED_OUT, &format!("{subject} has timed out progressing."));
            }
        }
    }
}

fn old_pods(status: &Value) -> i64 {
    integer(status, "replicas") - integer(status, "updatedReplicas")
}

fn has_progressed(before: &Value, after: &Value) -> bool {
    let has_grown = |field: &&str| integer(after, field) > integer(before, field);
    old_pods(after) < old_pods(before)
        || ["updatedReplicas", "readyReplicas", "availableReplicas"].iter().any(has_grown)
}

/// The conditions of a Deployment, which have a `lastUpdateTime` too.
struct Conditions {
    all: Vec<Value>,
    now_us: i64,
}

impl Conditions {
    /// Sets a condition, unless it says the same already.
    fn set(&mut self, kind: &str, status: &str, reason: &str, message: &str) {
        let says = |c: &Value| {
            ["type", "status", "reason", "message"].map(|field| text(c, field)) == [kind, status, reason, message]
        };
        if !self.all.iter().any(says) {
            self.renew(kind, status, reason, message);
        }
    }

    /// Sets a condition and its `lastUpdateTime`.
    fn renew(&mut self, kind: &str, status: &str, reason: &str, message: &str) {
        let condition = json!({
            "type": kind, "status": status, "reason": reason, "message": message, "lastUpdateTime": time::rfc3339(self.now_us),
        });
        conditions::set(&mut self.all, condition, self.now_us);
    }

    fn remove(&mut self, kind: &str) {
        self.all.retain(|condition| condition["type"] != kind);
    }
}
