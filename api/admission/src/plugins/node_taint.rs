//! TaintNodesByCondition: taints a new node as not ready, so that it gets no pods until it is.

use api_json::{Value, json};
use api_kinds::path::items;

use crate::review::{Plugin, Refusal, Review, append};

pub(super) const PLUGIN: Plugin = Plugin { mutate, ..Plugin::new("TaintNodesByCondition", &["Node"]) };

const NOT_READY: &str = "node.kubernetes.io/not-ready";

fn mutate(review: &mut Review<'_>, node: &mut Value) -> Result<(), Refusal> {
    let is_own = |taint: &Value| taint["key"] == NOT_READY && taint["effect"] == "NoSchedule";
    if review.creates() && !items(&node["spec"], "taints").iter().any(is_own) {
        append(&mut node["spec"]["taints"], json!({"key": NOT_READY, "effect": "NoSchedule"}));
    }
    Ok(())
}
