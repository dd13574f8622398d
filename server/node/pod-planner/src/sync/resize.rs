//! In-place resize: a pod's desired resources, those that the node has granted, and those in force.

use api_json::Value;
use api_kinds::path::{each_mut, text};

use super::observed::{Instance, Observed};
use crate::spec::containers;

/// Whether two versions of a pod differ in their resources.
pub fn is_requested(granted: &Value, desired: &Value) -> bool {
    granted["spec"]["resources"] != desired["spec"]["resources"]
        || containers::all(granted)
            .zip(containers::all(desired))
            .any(|(a, b)| a.spec["resources"] != b.spec["resources"])
}

/// The desired pod with the granted resources.
pub fn undone(desired: &Value, granted: &Value) -> Value {
    let mut pod = with_resources(desired, |name| Some(containers::named(granted, name)?.spec));
    if desired["spec"]["resources"] != granted["spec"]["resources"] {
        pod["spec"]["resources"] = granted["spec"]["resources"].clone();
    }
    pod
}

/// A pod with the resources that a status shows in force.
pub fn in_force(pod: &Value, status: &Value) -> Value {
    with_resources(pod, |name| containers::named(pod, name)?.status(status))
}

/// A running instance that does not have its granted resources yet.
pub fn in_progress<'a>(granted: &Value, observed: &'a Observed) -> Option<&'a Instance> {
    let differs = |instance: &Instance| {
        containers::named(granted, &instance.name).is_some_and(|c| c.spec["resources"] != instance.resources)
    };
    observed.instances.iter().find(|instance| instance.alive() && differs(instance))
}

fn with_resources<'a>(pod: &Value, source: impl Fn(&str) -> Option<&'a Value>) -> Value {
    let mut pod = pod.clone();
    for list in ["initContainers", "containers"] {
        for container in each_mut(&mut pod["spec"], list) {
            if let Some(resources) = source(text(container, "name")).and_then(|source| source.get("resources")) {
                container["resources"] = resources.clone();
            }
        }
    }
    pod
}
