//! The usage of a pod.

use api_json::{Text, Value};
use api_kinds::pod::requests::{Options, Resources, Statuses, pod_limits, pod_requests};
use api_types::View;
use api_types::core::{Pod, ResourceRequirements};
use api_types::quantity::Quantity;

/// Splits a name in a quota into a container's list (`requests` or `limits`) and the resource. A
/// bare name means requests.
fn split(name: &str) -> (&str, &str) {
    name.split_once('.')
        .filter(|(list, _)| matches!(*list, "requests" | "limits"))
        .unwrap_or(("requests", name))
}

pub(super) fn counts(name: &str) -> bool {
    match split(name) {
        (_, "cpu" | "memory" | "ephemeral-storage") => true,
        ("requests", resource) => {
            name == "pods"
                || resource.starts_with("hugepages-")
                || (resource != name && resource.contains('/'))
        }
        _ => false,
    }
}

/// The time at which a deleted pod stops counting even if its node has not confirmed its end, so
/// that a lost node blocks no replacement.
pub fn abandoned_at_us(pod: &Value) -> Option<i64> {
    let metadata = Pod::of(pod).metadata();
    // Such a pod is removed at once, without waiting for a node. It counts until then, so that the
    // quota stays exact.
    if metadata.deletion_grace_period_seconds() == Some(0) && metadata.finalizers().is_empty() {
        return None;
    }
    let grace_us = metadata.deletion_grace_period_seconds().unwrap_or(0).saturating_mul(1_000_000);
    Some(metadata.deletion_timestamp().us()?.saturating_add(grace_us))
}

pub(super) fn of(pod: &Pod, now_us: i64) -> Resources {
    let mut usage = Resources::default();
    if pod.status().is_finished() || abandoned_at_us(pod.json()).is_some_and(|at| at <= now_us) {
        return usage;
    }

    let options =
        Options { statuses: Statuses::All, exclude_partial_limits: true, ..Options::default() };
    let requests = pod_requests(pod, options);
    let limits = pod_limits(pod, options);
    for (name, amount) in requests.iter() {
        usage.set(name, amount);
        usage.set(Text::from_iter(["requests.", name]), amount);
    }
    for (name, amount) in limits.iter() {
        usage.set(Text::from_iter(["limits.", name]), amount);
    }
    usage.set("pods", Quantity::from_value(1));
    usage
}

/// Under a quota on CPU or memory, every container must state its amount, unless the pod as a whole
/// does. This holds the names of the containers that do not, by list and resource.
#[derive(Debug, Default)]
pub(super) struct Unspecified(Vec<((&'static str, &'static str), String)>);

impl Unspecified {
    pub(super) fn of(pod: &Pod, is_update: bool) -> Self {
        let spec = pod.spec();
        let mut found = Vec::new();
        // A stored pod may have only some amounts of its own, and it must stay updatable.
        let own = spec.resources();
        if is_update && !(own.requests().is_empty() && own.limits().is_empty()) {
            return Self(found);
        }

        for list in [ResourceRequirements::REQUESTS, ResourceRequirements::LIMITS] {
            for resource in ["cpu", "memory"] {
                if own.get(list).contains_key(resource) {
                    continue;
                }
                let containers = spec.containers().iter().chain(spec.init_containers());
                let lacking = containers
                    .filter(|container| !container.resources().get(list).contains_key(resource));
                let mut names: Vec<&str> = lacking.map(|container| container.name()).collect();
                names.sort_unstable();
                if !names.is_empty() {
                    found.push(((list.name(), resource), names.join(",")));
                }
            }
        }
        Self(found)
    }

    /// The containers that lack the amount that a quota names: `cpu for: a,b`.
    pub(super) fn under(&self, name: &str) -> Option<String> {
        self.0
            .iter()
            .find(|(amount, _)| *amount == split(name))
            .map(|(_, names)| format!("{name} for: {names}"))
    }
}
