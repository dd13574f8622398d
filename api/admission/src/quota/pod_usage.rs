//! The usage of a pod.

use api_json::Value;
use api_kinds::path::{count, has, integer, items, text};
use api_kinds::quantity::Quantity;
use api_kinds::time;

use crate::resources::Resources;

/// The list of a container and the resource that a name in a quota stands for. A bare name stands for requests.
fn split(name: &str) -> (&str, &str) {
    name.split_once('.').filter(|(list, _)| matches!(*list, "requests" | "limits")).unwrap_or(("requests", name))
}

pub(super) fn counts(name: &str) -> bool {
    match split(name) {
        (_, "cpu" | "memory" | "ephemeral-storage") => true,
        ("requests", resource) => {
            name == "pods" || resource.starts_with("hugepages-") || (resource != name && resource.contains('/'))
        }
        _ => false,
    }
}

/// When a deleted pod stops counting although its node has not confirmed the end, so that a lost node blocks no replacement.
pub fn abandoned_at_us(pod: &Value) -> Option<i64> {
    let metadata = &pod["metadata"];
    let grace_us = integer(metadata, "deletionGracePeriodSeconds").saturating_mul(1_000_000);
    Some(time::parse(metadata["deletionTimestamp"].as_str()?)?.saturating_add(grace_us))
}

pub(super) fn of(pod: &Value, now_us: i64) -> Resources {
    let mut usage = Resources::default();
    if matches!(text(&pod["status"], "phase"), "Succeeded" | "Failed")
        || abandoned_at_us(pod).is_some_and(|at| at <= now_us)
    {
        return usage;
    }
    let [mut requests, limits] = ["requests", "limits"]
        .map(|list| Resources::peak_of_pod(pod, list, |container| of_container(pod, container, list)));
    let overhead = Resources::of(&pod["spec"]["overhead"]);
    requests.add(&overhead);
    for (name, amount) in requests.iter() {
        usage.set(name, amount);
        usage.set(format!("requests.{name}"), amount);
    }
    for (name, amount) in limits.iter() {
        usage.set(format!("limits.{name}"), amount.plus(overhead.get(name).unwrap_or_default()));
    }
    usage.set("pods", Quantity::from_value(1));
    usage
}

/// During a resize the larger of the wanted and the actual amount counts.
fn of_container(pod: &Value, container: &Value, list: &str) -> Resources {
    let mut amounts = Resources::of(&container["resources"][list]);
    let mut statuses =
        ["containerStatuses", "initContainerStatuses"].iter().flat_map(|field| items(&pod["status"], field));
    if let Some(status) = statuses.find(|status| status["name"] == container["name"]) {
        amounts.raise_to(&Resources::of(&status["resources"][list]));
    }
    amounts
}

/// Under a quota on processor or memory every container must state its amount. Returns those that do not: `cpu for: a,b`.
pub(super) fn unspecified(pod: &Value, name: &str) -> Option<String> {
    let (spec, (list, resource)) = (&pod["spec"], split(name));
    let has_pod_level = count(&spec["resources"], "requests") + count(&spec["resources"], "limits") > 0;
    if has_pod_level || !matches!(resource, "cpu" | "memory") {
        return None;
    }
    let containers = items(spec, "containers").iter().chain(items(spec, "initContainers"));
    let lacking = containers.filter(|container| !has(&container["resources"][list], resource));
    let mut names: Vec<&str> = lacking.map(|container| text(container, "name")).collect();
    names.sort_unstable();
    (!names.is_empty()).then(|| format!("{name} for: {}", names.join(",")))
}
