//! In-place resize: a pod's desired resources, those that the node has granted, and those in force.

use api_types::View;
use api_types::core::{Pod, PodSpec, PodStatus, ResourceRequirements};

use super::observed::{Instance, Observed};
use crate::spec::containers;

/// Whether two versions of a pod differ in their resources.
pub fn is_requested(granted: &Pod, desired: &Pod) -> bool {
    granted.spec().resources() != desired.spec().resources()
        || containers::all(granted).zip(containers::all(desired)).any(|(a, b)| a.spec.resources() != b.spec.resources())
}

/// The desired pod with the granted resources.
pub fn undone(desired: &Pod, granted: &Pod) -> Pod {
    let mut pod = with_resources(desired, |name| Some(containers::named(granted, name)?.spec.resources()));
    if desired.spec().resources() != granted.spec().resources() {
        pod.spec_mut().set_resources(granted.spec().resources());
    }
    pod
}

/// A pod with the resources that a status shows in force.
pub fn in_force(pod: &Pod, status: &PodStatus) -> Pod {
    with_resources(pod, |name| Some(containers::named(pod, name)?.status(status)?.resources()))
}

/// A running instance that does not have its granted resources yet.
pub fn in_progress<'a>(granted: &Pod, observed: &'a Observed) -> Option<&'a Instance> {
    let differs = |instance: &Instance| {
        containers::named(granted, &instance.name).is_some_and(|c| c.spec.resources() != instance.resources())
    };
    observed.instances.iter().find(|instance| instance.alive() && differs(instance))
}

fn with_resources<'a>(pod: &Pod, source: impl Fn(&str) -> Option<&'a ResourceRequirements>) -> Pod {
    let mut pod = pod.clone();
    for list in [PodSpec::INIT_CONTAINERS, PodSpec::CONTAINERS] {
        for container in pod.get_mut(Pod::SPEC).and_then(|spec| spec.get_mut(list)).into_iter().flatten() {
            if let Some(resources) = source(container.name()).and_then(View::present) {
                container.set_resources(resources);
            }
        }
    }
    pod
}
