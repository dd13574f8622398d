//! In-place resize: a pod's desired resources, those that the node has granted, and those in force.

use api_json::{Value, json};
use api_kinds::pod::requests::{self, Options, Resources};
use api_types::View;
use api_types::core::{Pod, PodSpec, PodStatus, ResourceRequirements};

use super::observed::{Instance, Observed, Target};
use crate::spec::containers::{self, ContainerSpec};
use crate::spec::limits::{amounts, inherited_limits};
use crate::spec::volumes::{memory_size, size_limit};

/// A mounted emptyDir in memory.
#[derive(Clone, Copy, Debug)]
pub struct MemoryVolume {
    /// Its size in force.
    pub size_bytes: i64,
    /// The kernel rounds a size up to a multiple of this.
    pub page_bytes: i64,
    /// The node's allocatable memory, if it is known.
    pub node_bytes: Option<i64>,
}

/// The size that an emptyDir in memory was granted, and does not have yet.
pub(super) struct VolumeResize<'a> {
    pub name: &'a str,
    pub bytes: i64,
    pub shrinks: bool,
}

/// Whether two versions of a pod differ in their resources, or in the size of a volume.
pub fn is_requested(granted: &Pod, desired: &Pod) -> bool {
    granted.spec().resources() != desired.spec().resources()
        || resizes_volume(granted, desired)
        || containers::all(granted)
            .zip(containers::all(desired))
            .any(|(granted, desired)| granted.spec.resources() != desired.spec.resources())
}

fn resizes_volume(granted: &Pod, desired: &Pod) -> bool {
    let mut pairs = granted.spec().volumes().iter().zip(desired.spec().volumes());
    pairs.any(|(granted, desired)| size_limit(granted) != size_limit(desired))
}

/// The desired pod with the granted resources.
pub fn undone(desired: &Pod, granted: &Pod) -> Pod {
    let mut pod =
        with_resources(desired, |name| Some(containers::named(granted, name)?.spec.resources()));
    if desired.spec().resources() != granted.spec().resources() {
        pod.spec_mut().set_resources(granted.spec().resources());
    }
    if resizes_volume(granted, desired) {
        pod.spec_mut().set_volumes(granted.spec().volumes());
    }
    pod
}

/// A pod with the resources that a status shows in force.
pub fn in_force(pod: &Pod, status: &PodStatus) -> Pod {
    let mut in_force =
        with_resources(pod, |name| Some(containers::named(pod, name)?.status(status)?.resources()));
    let own = pod.spec().resources();
    let reported = status.resources();
    for list in [ResourceRequirements::REQUESTS, ResourceRequirements::LIMITS] {
        if own.has(list) && reported.is_present() {
            // The status also has the sums of what only containers name, and the overhead.
            let overhead = Resources::from(pod.spec().overhead());
            let amounts: Resources = Resources::from(reported.get(list))
                .iter()
                .filter(|(name, _)| own.get(list).contains_key(name))
                .map(|(name, amount)| match overhead.get(name) {
                    Some(overhead) if amount >= overhead => (name, amount.minus(overhead)),
                    _ => (name, amount),
                })
                .collect();
            // An equal amount can have another text: 1Gi, 1073741824.
            if amounts != Resources::from(own.get(list)) {
                in_force.spec_mut().resources_mut().set(list, amounts.to_list());
            }
        }
    }
    in_force
}

/// Whether an instance has another request or limit of a resource than its container was granted.
pub(super) fn differs_in(
    resource: &str,
    granted: &Pod,
    container: &ContainerSpec,
    instance: &Instance,
) -> bool {
    let wanted = container.resources();
    let inherited = instance.inherited_limits.as_ref();
    wanted.requests().at(resource) != instance.resources().requests().at(resource)
        || wanted.limits().at(resource) != instance.resources().limits().at(resource)
        || inherited.is_some_and(|had| {
            had.at(resource) != inherited_limits(granted, container).at(resource)
        })
}

/// Whether an instance has other resources than its container was granted.
pub(super) fn differs(granted: &Pod, container: &ContainerSpec, instance: &Instance) -> bool {
    container.resources() != instance.resources()
        || instance
            .inherited_limits
            .as_ref()
            .is_some_and(|had| *had != inherited_limits(granted, container))
}

/// The emptyDirs in memory that do not have their granted size yet.
pub(super) fn of_volumes<'a>(
    granted: &'a Pod,
    observed: &'a Observed,
) -> impl Iterator<Item = VolumeResize<'a>> {
    granted.spec().volumes().iter().filter_map(move |volume| {
        let name = volume.name();
        let mounted = observed.memory_volumes.get(name)?;
        let bytes = memory_size(volume, &observed.pod_limits(granted), mounted.node_bytes)?;
        let pages = |bytes: i64| bytes.unsigned_abs().div_ceil(mounted.page_bytes.unsigned_abs());
        let is_due =
            pages(bytes) != pages(mounted.size_bytes) && observed.ending_since_us.is_none();
        is_due.then_some(VolumeResize { name, bytes, shrinks: bytes < mounted.size_bytes })
    })
}

/// Whether an instance's memory limit falls while a volume has yet to shrink. No other change of
/// resources can leave a volume larger than its pod's limit.
pub(super) fn waits_for_volume(
    granted: &Pod,
    observed: &Observed,
    container: &ContainerSpec,
    instance: &Instance,
) -> bool {
    let mut in_force = amounts(instance.resources().limits());
    in_force.extend(instance.inherited_limits.iter().flat_map(amounts));
    let before = in_force.get("memory").copied().filter(|bytes| *bytes > 0);
    let after = observed.container_limits(granted, container).memory_bytes;

    let falls = after.unwrap_or(i64::MAX) < before.unwrap_or(i64::MAX);
    falls && of_volumes(granted, observed).any(|volume| volume.shrinks)
}

/// What a resize waits for. Volumes shrink before memory limits fall, and grow after running
/// instances have their resources. So a volume never holds more than its pod's memory limit allows.
pub fn in_progress(granted: &Pod, observed: &Observed) -> Option<Target> {
    let is_behind = |instance: &&Instance| {
        instance.alive()
            && containers::named(granted, &instance.name)
                .is_some_and(|container| differs(granted, container.spec, instance))
    };
    let volume = |shrinks| {
        let resize = of_volumes(granted, observed).find(|resize| resize.shrinks == shrinks)?;
        Some(Target::Volume(resize.name.to_owned()))
    };
    let instance = || Some(Target::Id(observed.instances.iter().find(is_behind)?.id.clone()));
    volume(true).or_else(instance).or_else(|| volume(false))
}

/// Adds the resources of the pod as a whole to its status: those that are granted, and those of its
/// cgroup.
pub(super) fn report_totals(
    granted: &Pod,
    observed: &Observed,
    previous: &PodStatus,
    status: &mut PodStatus,
) {
    let requests = requests::pod_requests(granted, Options::default()).to_list();
    let cgroup = observed.pod_limits(granted);
    let mut limits = requests::pod_limits(granted, Options::default()).to_list();
    limits.retain(|name, _| match name {
        "cpu" => cgroup.cpu_quota_us.is_some(),
        "memory" => cgroup.memory_bytes.is_some(),
        _ => true,
    });

    let amounts_by_list =
        [(ResourceRequirements::REQUESTS, &requests), (ResourceRequirements::LIMITS, &limits)];
    for (list, amounts) in amounts_by_list {
        if !amounts.is_empty() {
            status.resources_mut().set(list, amounts);
        }
    }
    if previous.resources().is_present() && in_progress(granted, observed).is_some() {
        status.set_resources(previous.resources());
    }
    if !requests.is_empty() {
        status.set_allocated_resources(requests);
    }
}

/// The message of an event about a resize that is `started`, `Deferred` …: the resources that it is
/// about, in JSON.
pub fn event_message(state: &str, pod: &Pod, error: &str) -> String {
    let mut summary = json!({});
    for list in [PodSpec::INIT_CONTAINERS, PodSpec::CONTAINERS] {
        if !pod.spec().has(list) {
            continue;
        }
        let entries = pod.spec().get(list).iter().map(|container| {
            let resources = container.resources().present().cloned().unwrap_or_default();
            json!({"name": container.name(), "resources": resources.into_json()})
        });
        summary[list.name()] = entries.collect::<Value>();
    }
    let volumes = pod.spec().volumes().iter();
    let in_memory: Vec<_> = volumes
        .filter(|volume| volume.empty_dir().medium() == "Memory")
        .map(|volume| json!({"name": volume.name(), "emptyDir": volume.empty_dir().json().clone()}))
        .collect();
    if !in_memory.is_empty() {
        summary["volumes"] = in_memory.into_iter().collect::<Value>();
    }
    summary["generation"] = pod.metadata().generation().unwrap_or(0).into();
    if !error.is_empty() {
        summary["error"] = error.into();
    }
    format!("Pod resize {state}: {summary}")
}

/// A copy of a pod in which each container has the resources that `source` gives for its name.
fn with_resources<'a>(pod: &Pod, source: impl Fn(&str) -> Option<&'a ResourceRequirements>) -> Pod {
    let mut pod = pod.clone();
    for list in [PodSpec::INIT_CONTAINERS, PodSpec::CONTAINERS] {
        let containers = pod.get_mut(Pod::SPEC).and_then(|spec| spec.get_mut(list));
        for container in containers.into_iter().flatten() {
            if let Some(resources) = source(container.name()).and_then(View::present) {
                container.set_resources(resources);
            }
        }
    }
    pod
}
