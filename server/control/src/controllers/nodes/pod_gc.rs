//! Pods that nobody will end any more: bound to a node that is gone, or being deleted before they were bound.

use api_kinds::core::node::NODE;
use api_kinds::pod::POD;
use api_kinds::time;
use serde_json::json;

use crate::objects::Pod;
use crate::{Change, Controller, Deletion, Intent, Key, Now, Plan, Target, View};

pub(crate) static CONTROLLER: Controller = Controller::new("pod-garbage-collector", wakes, reconcile);

/// A node that registers late finds its pods still there.
const QUARANTINE_US: i64 = 40_000_000;

fn wakes(view: &View, change: &Change) -> Vec<Key> {
    if change.is(&POD) && change.new.is_some() {
        let orphaned = view.pods.get(&change.key).is_some_and(|pod| {
            (!pod.node.is_empty() && view.meta(&NODE, &Key::new("", &*pod.node)).is_none())
                || (pod.node.is_empty() && pod.meta.deleting)
        });
        return if orphaned { vec![change.key.clone()] } else { Vec::new() };
    }
    if change.is(&NODE) && change.new.is_none() {
        return view.pods_on(&change.key.name).map(|pod| Key::new(&pod.meta.namespace, &pod.meta.name)).collect();
    }
    Vec::new()
}

fn reconcile(view: &View, key: &Key, now: &Now) -> Plan {
    let now_us = now.wall_us;
    let mut plan = Plan::default();
    let Some(pod) = view.pods.get(key) else { return plan };
    let nodeless = !pod.node.is_empty() && view.meta(&NODE, &Key::new("", &*pod.node)).is_none();
    let unbound = pod.node.is_empty() && pod.meta.deleting;
    if !nodeless && !unbound {
        return plan;
    }
    let due = pod.meta.created_us + QUARANTINE_US;
    if nodeless && now_us < due {
        plan.again_at(due);
        return plan;
    }
    if !pod.meta.finalizers.is_empty() {
        // Controllers wait for its termination, which no node will report.
        if !pod.finished() {
            plan.push(fail(view, pod, nodeless, now_us));
            return plan;
        }
        if pod.meta.deleting {
            return plan;
        }
    }
    plan.push(Intent::Delete {
        target: Target::of(&POD, &key.namespace, &key.name),
        deletion: Deletion { uid: Some(pod.meta.uid.clone()), grace_period_s: Some(0), ..Deletion::default() },
    });
    plan
}

/// Sets the phase of a pod to Failed.
fn fail(view: &View, pod: &Pod, is_nodeless: bool, now_us: i64) -> Intent {
    let key = Key::new(&pod.meta.namespace, &pod.meta.name);
    let mut status = json!({"phase": "Failed"});
    if is_nodeless {
        let stored = view.read_object(&POD, &key).map(|pod| pod["status"]["conditions"].clone());
        let mut conditions = stored.and_then(|all| all.as_array().cloned()).unwrap_or_default();
        conditions.retain(|condition| condition["type"] != "DisruptionTarget");
        conditions.push(json!({
            "type": "DisruptionTarget", "status": "True", "reason": "DeletionByPodGC",
            "message": "PodGC: node no longer exists", "lastTransitionTime": time::rfc3339(now_us),
        }));
        status["conditions"] = conditions.into();
    }
    Intent::PatchStatus {
        target: Target::of(&POD, &key.namespace, &key.name),
        at: Some(pod.meta.revision),
        patch: json!({"metadata": {"uid": pod.meta.uid}, "status": status}),
    }
}
