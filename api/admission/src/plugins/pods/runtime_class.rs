//! RuntimeClass: a new pod gets the overhead, the node selector and the tolerations of its class.

use api_json::Value;
use api_kinds::path::{count, entries, items};
use api_kinds::runtime_class::RUNTIME_CLASS;

use super::tolerations::tolerate;
use crate::resources::Resources;
use crate::review::{Plugin, Refusal, Review, require};

pub(crate) const PLUGIN: Plugin = Plugin { mutate, validate, ..Plugin::new("RuntimeClass", &["Pod"]) };

/// Null for a pod without a class.
fn class_of(review: &Review<'_>, pod: &Value) -> Result<Value, Refusal> {
    let Some(name) = pod["spec"]["runtimeClassName"].as_str() else { return Ok(Value::Null) };
    review
        .get(&RUNTIME_CLASS, name)
        .ok_or_else(|| Refusal::Forbidden(format!("pod rejected: RuntimeClass {name:?} not found")))
}

fn mutate(review: &mut Review<'_>, pod: &mut Value) -> Result<(), Refusal> {
    if !review.creates() {
        return Ok(());
    }
    let class = class_of(review, pod)?;
    if count(&class["overhead"], "podFixed") > 0 && count(&pod["spec"], "overhead") == 0 {
        pod["spec"]["overhead"] = class["overhead"]["podFixed"].clone();
    }
    for (key, value) in entries(&class["scheduling"], "nodeSelector") {
        let wanted = value.as_str().unwrap_or_default();
        let own = pod["spec"]["nodeSelector"][key].as_str().unwrap_or(wanted);
        require!(
            own == wanted,
            "conflict: runtimeClass.scheduling.nodeSelector[{key}] = {wanted}; pod.spec.nodeSelector[{key}] = {own}"
        );
        pod["spec"]["nodeSelector"][key] = value.clone();
    }
    items(&class["scheduling"], "tolerations").iter().for_each(|toleration| tolerate(pod, toleration.clone()));
    Ok(())
}

fn validate(review: &mut Review<'_>, pod: &Value) -> Result<(), Refusal> {
    if !review.creates() {
        return Ok(());
    }
    let (class, own) = (class_of(review, pod)?, Resources::of(&pod["spec"]["overhead"]));
    require!(
        own.is_empty() || class["overhead"].is_object(),
        "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead"
    );
    require!(
        own == Resources::of(&class["overhead"]["podFixed"]),
        "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead"
    );
    Ok(())
}
