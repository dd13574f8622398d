//! `pods/resize` (KEP-1287): the processor and memory of a pod change while it runs.

use api_json::Value;
use api_types::View;
use api_types::core::{Container, Pod, PodSpec, ResourceRequirements};

use super::field_formats::CONTAINER_LISTS;
use super::requests::is_sidecar;
use super::{qos, spec};
use crate::Causes;
use crate::defaults::Defaults;
use crate::equality::same;
use crate::findings::Findings;
use crate::kind::{bump_generation, keep_status};
use crate::path::Path;
use crate::strategy::{PartialUpdate, keep_metadata};
use crate::validation::{Cursor, findings_of};

/// The rules of the subresource.
pub const RESIZE: PartialUpdate = PartialUpdate { prepare, validate };

/// Takes resources and resize policies. Other containers than the old ones are left for validation to refuse.
fn prepare(new: &mut Value, old: &Value) {
    keep_status(new, old);
    keep_metadata(new, old);
    if !validate_order(new, old).is_empty() {
        return;
    }
    let spec = Pod::of_mut(new).spec_mut();
    let wanted = std::mem::replace(spec, Pod::of(old).spec().clone());
    spec.copy_from(&wanted, PodSpec::RESOURCES);
    for list in CONTAINER_LISTS {
        for (container, wanted) in spec.each_mut(list).zip(wanted.get(list)) {
            container.copy_from(wanted, Container::RESOURCES);
            container.copy_from(wanted, Container::RESIZE_POLICY);
        }
    }
    bump_generation(new, old);
}

fn validate_order(new: &Value, old: &Value) -> Causes {
    findings_of::<Pod>(new, |pod, findings| {
        let spec = pod.field(Pod::SPEC);
        for list in CONTAINER_LISTS {
            let (containers, before) = (spec.field(list), Pod::of(old).spec().get(list));
            if containers.len() != before.len() {
                findings.forbidden(containers.at, &format!("{list} may not be added or removed on resize"));
                continue;
            }
            for (container, _) in containers.items().zip(before).filter(|(new, old)| new.name() != old.name()) {
                let message = format!("{list} may not be renamed or reordered on resize");
                findings.forbidden(container.at.child(Container::NAME), &message);
            }
        }
    })
}

fn validate(new: &Value, old: &Value) -> Causes {
    findings_of::<Pod>(new, |pod, findings| {
        let (spec, before) = (pod.field(Pod::SPEC), Pod::of(old).spec());
        if Pod::of(old).metadata().annotations().contains_key("kubernetes.io/config.mirror") {
            findings.forbidden(pod.at, "static pods cannot be resized");
        } else if before.os().name() == "windows" {
            findings.forbidden(pod.at, "windows pods cannot be resized");
        }
        findings.extend(validate_order(new, old));
        if !findings.is_empty() {
            return;
        }
        findings.extend(spec::validate_pod(new));
        let class = qos::class_of(before);
        if qos::class_of(&spec) != class {
            findings.invalid(spec.at, class.as_str(), "Pod QOS Class may not change as a result of resizing");
        }
        validate_resources(spec.field(PodSpec::RESOURCES), before.resources(), "pod-level resource", findings);
        for (container, before) in spec.field(PodSpec::CONTAINERS).items().zip(before.containers()) {
            validate_resources(container.field(Container::RESOURCES), before.resources(), "resource", findings);
        }
        for (container, before) in spec.field(PodSpec::INIT_CONTAINERS).items().zip(before.init_containers()) {
            validate_resources(container.field(Container::RESOURCES), before.resources(), "resource", findings);
            if would_rerun(&container) && !same(container.value, before.json()) {
                let message = "non-sidecar init containers with a resize policy of RestartContainer cannot be resized";
                container.forbid(message, findings);
            }
        }
    })
}

/// Whether a resize would restart an init container that is to run once.
fn would_rerun(container: &Container) -> bool {
    !is_sidecar(container)
        && container.resize_policy().iter().any(|policy| policy.restart_policy() == "RestartContainer")
}

fn validate_resources(
    new: Cursor<'_, ResourceRequirements>,
    old: &ResourceRequirements,
    noun: &str,
    findings: &mut Findings,
) {
    let mut others_change = !same(new.claims().json(), old.claims().json());
    for list in [ResourceRequirements::REQUESTS, ResourceRequirements::LIMITS] {
        let (amounts, before) = (new.field(list), old.get(list));
        if before.keys().any(|name| !amounts.contains_key(name)) {
            findings.forbidden(amounts.at, &format!("{noun} {list} cannot be removed"));
        }
        others_change |=
            amounts.iter().any(|(name, amount)| !matches!(name, "cpu" | "memory") && before.at(name) != amount);
    }
    if others_change {
        findings.forbidden(Path::OBJECT.child(Pod::SPEC), "only cpu and memory resources are mutable");
    }
}
