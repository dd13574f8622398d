//! The node lifecycle controller: a node that stops renewing its Lease becomes Unknown, its taints follow its conditions,
//! and its pods stop being ready with it.

use api_json::{Value, json};
use api_kinds::core::lease::LEASE;
use api_kinds::core::node::NODE;
use api_kinds::pod::POD;
use api_kinds::time;

use super::taints;
use crate::controllers::pod_disruption::conditions_with;
use crate::objects::{Object, conditions, node};
use crate::{Change, Controller, Intent, Key, Now, Plan, View};

pub(crate) static CONTROLLER: Controller = Controller::new("node-lifecycle-controller", wakes, reconcile).of(&NODE);

/// Takes the pods of a node that is not ready out of their Services.
pub(crate) static POD_READINESS: Controller =
    Controller::new("node-controller", pods_of_unready_node, mark_unready).of(&POD);

/// How long a node may be silent (`--node-monitor-grace-period`).
const GRACE_US: i64 = 50_000_000;

/// How long a new node may take to report for the first time (`--node-startup-grace-period`).
const STARTUP_GRACE_US: i64 = 60_000_000;

const LEASE_NAMESPACE: &str = "kube-node-lease";

/// The conditions that the kubelet reports. Others have writers of their own.
const OF_KUBELET: [&str; 4] = ["Ready", "MemoryPressure", "DiskPressure", "PIDPressure"];

fn wakes(_: &View, change: &Change) -> Vec<Key> {
    if change.is(&LEASE) && change.key.namespace == LEASE_NAMESPACE {
        return vec![Key::new("", &change.key.name)];
    }
    change.key_if(&NODE)
}

fn reconcile(view: &View, key: &Key, now: &Now) -> Plan {
    let mut plan = Plan::default();
    let Some(node) = view.object(&NODE, key) else { return plan };
    if is_silent(view, node, now, &mut plan) && node::readiness(node.json) != Some("Unknown") {
        plan.push(node.set_status(json!({"conditions": unknown(node.json, now.wall_us)})));
        plan.push(node.normal("NodeNotReady", format!("Node {} status is now: NodeNotReady", key.name)));
        return plan;
    }
    // The first NoExecute taint is rate-limited (`zones.rs`); one that is there changes with the condition at once.
    let current = node::taints(node.json);
    let wanted = taints::wanted(node.json, current.iter().any(taints::is_eviction), now.wall_us);
    if wanted != current {
        plan.push(node.patch(json!({"spec": {"taints": (!wanted.is_empty()).then_some(wanted)}})));
    }
    plan
}

/// Whether a node has given no sign of life for the grace period. A status that was written for a node without an agent, and so
/// without a Lease, stands.
fn is_silent(view: &View, node: Object<'_>, now: &Now, plan: &mut Plan) -> bool {
    let lease = view.get(&LEASE, &Key::new(LEASE_NAMESPACE, &node.meta.name));
    let grace_us = match (lease, node::readiness(node.json)) {
        (_, None) => STARTUP_GRACE_US,
        (Some(_), _) => GRACE_US,
        (None, _) => return false,
    };
    let renewed = lease.and_then(|lease| lease["spec"]["renewTime"].as_str());
    let reported = conditions::find(node.json, "Ready").and_then(|ready| ready["lastHeartbeatTime"].as_str());
    // Both are stamped by the node's clock, which may be wrong, as ours may: that one of them changed is what counts.
    let observation = now.observe([renewed, reported].map(Option::unwrap_or_default).join(" "));
    plan.again_at_us = now.until(&observation, grace_us);
    plan.observation = Some(observation);
    plan.again_at_us.is_none()
}

/// The conditions of a node whose kubelet does not report.
fn unknown(node: &Value, now_us: i64) -> Vec<Value> {
    let mut all = conditions::of(node).to_vec();
    for condition in
        all.iter_mut().filter(|c| c["status"] != "Unknown" && OF_KUBELET.iter().any(|kind| c["type"] == *kind))
    {
        condition["status"] = "Unknown".into();
        condition["reason"] = "NodeStatusUnknown".into();
        condition["message"] = "Kubelet stopped posting node status.".into();
        condition["lastTransitionTime"] = time::rfc3339(now_us).into();
    }
    for kind in OF_KUBELET.into_iter().filter(|kind| conditions::find(node, kind).is_none()) {
        all.push(json!({
            "type": kind, "status": "Unknown", "reason": "NodeStatusNeverUpdated",
            "message": "Kubelet never posted node status.",
            "lastHeartbeatTime": node["metadata"]["creationTimestamp"], "lastTransitionTime": time::rfc3339(now_us),
        }));
    }
    all
}

/// Only when the node's readiness changes: a kubelet that reports a pod ready after that knows better.
fn pods_of_unready_node(view: &View, change: &Change) -> Vec<Key> {
    if !change.is(&NODE) || !change.alters(node::readiness) || !change.both_objects().any(node::is_unready) {
        return Vec::new();
    }
    view.pods.on_node(&change.key.name).map(|pod| pod.meta.key()).collect()
}

fn mark_unready(view: &View, key: &Key, now: &Now) -> Plan {
    let Some(pod) = view.pods.get(key).filter(|pod| pod.ready_since_us.is_some()) else { return Plan::default() };
    if !view.named(&NODE, &pod.node).is_some_and(|node| node::is_unready(node.json)) {
        return Plan::default();
    }
    let all = conditions_with(view, pod, json!({"type": "Ready", "status": "False"}), now);
    Plan::of([
        Intent::patch_status(&POD, &pod.meta, json!({"status": {"conditions": all}})),
        Intent::warning(&POD, &pod.meta, "NodeNotReady", "Node is not ready"),
    ])
}
