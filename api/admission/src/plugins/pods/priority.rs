//! Priority: resolves the PriorityClass of a pod or a group of pods, and allows one default class.

use api_json::Value;
use api_kinds::path::{copy, has, integer, text};
use api_kinds::scheduling::{PRIORITY_CLASS, SYSTEM_CLASSES, system_class};

use crate::review::{Plugin, Refusal, Review, require};

pub(crate) const PLUGIN: Plugin =
    Plugin { mutate, validate, ..Plugin::new("Priority", &["Pod", "PodGroup", "PriorityClass"]) };

fn mutate(review: &mut Review<'_>, object: &mut Value) -> Result<(), Refusal> {
    match review.kind.kind {
        "Pod" if review.creates() => {
            let class = set_priority(review, &mut object["spec"])?;
            set_preemption_policy(&class, &mut object["spec"])?;
        }
        "PodGroup" if review.creates() => drop(set_priority(review, &mut object["spec"])?),
        // A client may replace a pod by the manifest that it was created from.
        "Pod" if review.updates("") => {
            for field in ["priority", "preemptionPolicy"] {
                if !has(&object["spec"], field) {
                    copy(&mut object["spec"], &review.old["spec"], field);
                }
            }
        }
        _ => {}
    }
    Ok(())
}

/// Returns the class; null when there is none.
fn set_priority(review: &Review<'_>, spec: &mut Value) -> Result<Value, Refusal> {
    let class = match text(spec, "priorityClassName") {
        "" => default_class(review).unwrap_or_default(),
        name => named_class(review, name)?,
    };
    let value = integer(&class, "value");
    let given = spec["priority"].as_i64().unwrap_or(value);
    require!(
        given == value,
        "the integer value of priority ({given}) must not be provided in pod spec; priority admission controller computed {value} from the given PriorityClass name"
    );
    if !class.is_null() {
        spec["priorityClassName"] = class["metadata"]["name"].clone();
    }
    spec["priority"] = value.into();
    Ok(class)
}

fn set_preemption_policy(class: &Value, spec: &mut Value) -> Result<(), Refusal> {
    let policy = class["preemptionPolicy"].as_str().unwrap_or("PreemptLowerPriority");
    let given = spec["preemptionPolicy"].as_str().unwrap_or(policy);
    require!(
        given == policy,
        "the string value of PreemptionPolicy ({given}) must not be provided in pod spec; priority admission controller computed {policy} from the given PriorityClass name"
    );
    spec["preemptionPolicy"] = policy.into();
    Ok(())
}

/// The classes of the system are known before they are stored.
fn named_class(review: &Review<'_>, name: &str) -> Result<Value, Refusal> {
    let of_system = || SYSTEM_CLASSES.into_iter().find(|(known, ..)| *known == name).map(system_class);
    let class = review.get(&PRIORITY_CLASS, name).or_else(of_system);
    class.ok_or_else(|| Refusal::Forbidden(format!("no PriorityClass with name {name} was found")))
}

/// Of several defaults, which concurrent requests can make, the lowest counts.
fn default_class(review: &Review<'_>) -> Option<Value> {
    let defaults = review.list(&PRIORITY_CLASS).into_iter().filter(|class| class["globalDefault"] == true);
    defaults.min_by_key(|class| integer(class, "value"))
}

fn validate(review: &mut Review<'_>, class: &Value) -> Result<(), Refusal> {
    if class["globalDefault"] == true
        && let Some(default) = default_class(review)
    {
        let name = text(&default["metadata"], "name");
        require!(name == review.name, "PriorityClass {name} is already marked as default. Only one default can exist");
    }
    Ok(())
}
