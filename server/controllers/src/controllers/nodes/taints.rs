//! The taints that stand for the conditions of a node.

use api_json::{Value, json};
use api_kinds::path::text;
use api_kinds::time;

use crate::objects::{conditions, node};

const NOT_READY: &str = "node.kubernetes.io/not-ready";
const UNREACHABLE: &str = "node.kubernetes.io/unreachable";
const UNSCHEDULABLE: &str = "node.kubernetes.io/unschedulable";

/// Type and status of a condition, and its NoSchedule taint.
const OF_CONDITIONS: [(&str, &str, &str); 6] = [
    ("Ready", "False", NOT_READY),
    ("Ready", "Unknown", UNREACHABLE),
    ("MemoryPressure", "True", "node.kubernetes.io/memory-pressure"),
    ("DiskPressure", "True", "node.kubernetes.io/disk-pressure"),
    ("PIDPressure", "True", "node.kubernetes.io/pid-pressure"),
    ("NetworkUnavailable", "True", "node.kubernetes.io/network-unavailable"),
];

/// Whether a taint evicts pods because their node is not ready.
pub(super) fn is_eviction(taint: &Value) -> bool {
    taint["effect"] == "NoExecute" && matches!(text(taint, "key"), NOT_READY | UNREACHABLE)
}

fn is_managed(taint: &Value) -> bool {
    let key = text(taint, "key");
    let is_known = key == UNSCHEDULABLE || OF_CONDITIONS.iter().any(|(.., known)| *known == key);
    is_eviction(taint) || (is_known && taint["effect"] == "NoSchedule")
}

/// The taints that a node should have, those of users included. `evicts` allows the NoExecute taint.
pub(super) fn wanted(node: &Value, evicts: bool, now_us: i64) -> Vec<Value> {
    let holding = OF_CONDITIONS.iter().filter(|(kind, status, _)| conditions::is(node, kind, status));
    let mut wanted: Vec<(&str, &str)> = holding.map(|(.., key)| (*key, "NoSchedule")).collect();
    wanted.extend(match node::readiness(node) {
        None => Some((NOT_READY, "NoSchedule")),
        Some("False") if evicts => Some((NOT_READY, "NoExecute")),
        Some("Unknown") if evicts => Some((UNREACHABLE, "NoExecute")),
        Some(_) => None,
    });
    if node["spec"]["unschedulable"] == true {
        wanted.push((UNSCHEDULABLE, "NoSchedule"));
    }
    let mut all = node::taints(node).to_vec();
    all.retain(|taint| !is_managed(taint) || wanted.contains(&(text(taint, "key"), text(taint, "effect"))));
    wanted.retain(|(key, effect)| !all.iter().any(|taint| taint["key"] == *key && taint["effect"] == *effect));
    all.extend(wanted.into_iter().map(|(key, effect)| match effect {
        "NoExecute" => json!({"key": key, "effect": effect, "timeAdded": time::rfc3339(now_us)}),
        _ => json!({"key": key, "effect": effect}),
    }));
    all
}
