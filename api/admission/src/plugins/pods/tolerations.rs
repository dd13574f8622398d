//! DefaultTolerationSeconds: pods stay for five minutes on a node that is not ready or not reachable.
//! ExtendedResourceToleration: a pod that asks for an extended resource tolerates the taint of that name.

use std::sync::LazyLock;

use api_json::{Value, json};
use api_kinds::path::{items, text};
use api_kinds::pod::is_extended_resource;

use crate::resources::Resources;
use crate::review::{Plugin, Refusal, Review, append};

pub(crate) const DEFAULT_SECONDS: Plugin =
    Plugin { mutate: tolerate_outages, ..Plugin::new("DefaultTolerationSeconds", &["Pod"]) };
pub(crate) const EXTENDED_RESOURCES: Plugin =
    Plugin { mutate: tolerate_resources, is_default: false, ..Plugin::new("ExtendedResourceToleration", &["Pod"]) };

static OUTAGES: LazyLock<[Value; 2]> = LazyLock::new(|| {
    ["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"]
        .map(|key| json!({"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 300}))
});

fn tolerate_outages(review: &mut Review<'_>, pod: &mut Value) -> Result<(), Refusal> {
    // At updates too: pods cannot lose tolerations, so a client that leaves them out would be refused.
    if !review.writes() {
        return Ok(());
    }
    for default in &*OUTAGES {
        let covers = |own: &Value| {
            ["key", "effect"].iter().all(|field| text(own, field).is_empty() || own[field] == default[field])
        };
        if !items(&pod["spec"], "tolerations").iter().any(covers) {
            append(&mut pod["spec"]["tolerations"], default.clone());
        }
    }
    Ok(())
}

fn tolerate_resources(review: &mut Review<'_>, pod: &mut Value) -> Result<(), Refusal> {
    if review.writes() {
        for (name, _) in Resources::of_pod(pod, "requests").iter().filter(|(name, _)| is_extended_resource(name)) {
            tolerate(pod, json!({"key": name, "operator": "Exists", "effect": "NoSchedule"}));
        }
    }
    Ok(())
}

/// Adds a toleration that the pod lacks.
pub(super) fn tolerate(pod: &mut Value, toleration: Value) {
    if !items(&pod["spec"], "tolerations").contains(&toleration) {
        append(&mut pod["spec"]["tolerations"], toleration);
    }
}
