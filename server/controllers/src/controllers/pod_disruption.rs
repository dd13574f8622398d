//! The pod condition DisruptionTarget: set before a controller deletes a pod, and withdrawn when no deletion follows.
//!
//! The pod failure policy of a Job tells by it that a pod did not fail by its own fault.

use api_json::{Value, json};
use api_kinds::pod::POD;

use crate::objects::{Pod, conditions};
use crate::{Change, Controller, Deletion, Intent, Key, Now, Plan, Target, View};

pub(crate) static STALE: Controller = Controller::new("stale-pod-disruption-controller", wakes, withdraw).of(&POD);

const TYPE: &str = "DisruptionTarget";
/// How long the condition may stand without a deletion (`stalePodDisruptionTimeout`).
const STALE_AFTER_US: i64 = 120_000_000;

/// The conditions of a pod with one of them set.
pub(super) fn conditions_with(view: &View, pod: &Pod, mut condition: Value, now: &Now) -> Vec<Value> {
    condition["observedGeneration"] = pod.meta.generation.into();
    conditions::with(&view.read_object(&POD, &pod.meta.key()).unwrap_or_default(), condition, now.wall_us)
}

/// The condition of a pod that is about to be deleted.
pub(super) fn target(reason: &str, message: &str) -> Value {
    json!({"type": TYPE, "status": "True", "reason": reason, "message": message})
}

/// Sets the condition, then deletes the pod with its grace period.
pub(super) fn evict(view: &View, pod: &Pod, condition: Value, now: &Now) -> Intent {
    let patch = json!({"status": {"conditions": conditions_with(view, pod, condition, now)}});
    let deletion = Deletion { uid: Some(pod.meta.uid.clone()), ..Deletion::default() };
    let target = Target::of(&POD, &pod.meta.namespace, &pod.meta.name);
    Intent::InOrder(vec![Intent::patch_status(&POD, &pod.meta, patch), Intent::Delete { target, deletion }])
}

fn wakes(_: &View, change: &Change) -> Vec<Key> {
    change.both_pods().filter(|pod| pod.is_disruption_target).map(|pod| pod.meta.key()).collect()
}

fn withdraw(view: &View, key: &Key, now: &Now) -> Plan {
    let Some(pod) = view.pods.get(key).filter(|pod| pod.is_disruption_target && pod.active()) else {
        return Plan::default();
    };
    let observation = now.observe(pod.meta.uid.clone());
    let again_at_us = now.until(&observation, STALE_AFTER_US);
    let mut plan = Plan { again_at_us, observation: Some(observation), ..Plan::default() };
    // The kubelet ends a pod without deleting it, and may take longer.
    let is_by_kubelet =
        |stored: Value| conditions::find(&stored, TYPE).is_some_and(|c| c["reason"] == "TerminationByKubelet");
    if again_at_us.is_none() && !view.read_object(&POD, key).is_some_and(is_by_kubelet) {
        let all = conditions_with(view, pod, json!({"type": TYPE, "status": "False"}), now);
        plan.push(Intent::patch_status(&POD, &pod.meta, json!({"status": {"conditions": all}})));
    }
    plan
}
