//! NodeDeclaredFeatureValidator and PodResizeValidator: refuse a resize that the pod's node could never carry out.

use api_json::Value;
use api_kinds::core::node::NODE;
use api_kinds::equality::same;
use api_kinds::path::{items, text};
use api_kinds::quantity::Quantity;

use crate::resources::Resources;
use crate::review::{Plugin, Refusal, Review, require};

pub(crate) const DECLARED_FEATURES: Plugin =
    Plugin { validate: check_features, ..Plugin::new("NodeDeclaredFeatureValidator", &["Pod"]) };
pub(crate) const CAPACITY: Plugin = Plugin { validate: check_capacity, ..Plugin::new("PodResizeValidator", &["Pod"]) };

/// The node of a bound pod that the request resizes.
fn resizing_node(review: &Review<'_>, pod: &Value) -> Result<Option<Value>, Refusal> {
    if !review.updates("resize") || pod["metadata"]["generation"] == review.old["metadata"]["generation"] {
        return Ok(None);
    }
    let name = text(&pod["spec"], "nodeName");
    let node = review.get(&NODE, name);
    require!(name.is_empty() || node.is_some(), "node {name:?} not found");
    Ok(node)
}

fn check_features(review: &mut Review<'_>, pod: &Value) -> Result<(), Refusal> {
    let Some(node) = resizing_node(review, pod)? else { return Ok(()) };
    let (new, old) = (&pod["spec"], &review.old["spec"]);
    let is_resized = |new: &Value, old: &Value| !same(&new["resources"], &old["resources"]);
    let mut init_containers = items(new, "initContainers").iter().zip(items(old, "initContainers"));
    let resizes_init = init_containers.any(|(new, old)| new["restartPolicy"] != "Always" && is_resized(new, old));
    let needed = [
        is_resized(new, old).then_some("InPlacePodLevelResourcesVerticalScaling"),
        resizes_init.then_some("InPlacePodVerticalScalingInitContainers"),
    ];
    let declared = items(&node["status"], "declaredFeatures");
    let missing: Vec<&str> =
        needed.into_iter().flatten().filter(|feature| !declared.contains(&(*feature).into())).collect();
    let (features, node) = (missing.join(", "), text(new, "nodeName"));
    require!(missing.is_empty(), "pod update requires features {features} which are not available on node {node:?}");
    Ok(())
}

fn check_capacity(review: &mut Review<'_>, pod: &Value) -> Result<(), Refusal> {
    let Some(node) = resizing_node(review, pod)? else { return Ok(()) };
    if let Some(os) = node["metadata"]["labels"]["kubernetes.io/os"].as_str().filter(|os| *os != "linux") {
        let message =
            format!("pod resize is only supported on linux nodes, node {} is {os:?}", node["metadata"]["name"]);
        return Err(Refusal::ForbiddenWithCause("UnsupportedPlatform", message));
    }
    let (mut requests, allocatable) =
        (Resources::of_pod(pod, "requests"), Resources::of(&node["status"]["allocatable"]));
    requests.add(&Resources::of(&pod["spec"]["overhead"]));
    let lack = |name: &str, in_units: fn(Quantity) -> i64| {
        let [asked, most] = [&requests, &allocatable].map(|list| in_units(list.get(name).unwrap_or_default()));
        (asked > most).then(|| format!("{name}, requested: {asked}, allocatable: {most}"))
    };
    let lacks: Vec<String> = lack("cpu", Quantity::milli).into_iter().chain(lack("memory", Quantity::value)).collect();
    if lacks.is_empty() {
        return Ok(());
    }
    let message = format!("node didn't have enough allocatable resources: {}", lacks.join("; "));
    Err(Refusal::ForbiddenWithCause("NodeCapacity", message))
}
