//! `pods/resize` (KEP-1287): the processor and memory of a pod change while it runs.

use api_json::Value;

use super::{qos, spec};
use crate::Causes;
use crate::equality::same;
use crate::findings::Findings;
use crate::kind::{bump_generation, keep_status};
use crate::path::{Path, copy, each_mut, entries, has, items, text};
use crate::strategy::{PartialUpdate, keep_metadata};
use crate::validation::{Field, check};

/// The rules of the subresource.
pub const RESIZE: PartialUpdate = PartialUpdate { prepare, validate };

const LISTS: [&str; 2] = ["containers", "initContainers"];

/// Takes resources and resize policies. Other containers than the old ones are left for validation to refuse.
fn prepare(new: &mut Value, old: &Value) {
    keep_status(new, old);
    keep_metadata(new, old);
    if !validate_order(new, old).is_empty() {
        return;
    }
    let wanted = std::mem::replace(&mut new["spec"], old["spec"].clone());
    copy(&mut new["spec"], &wanted, "resources");
    for list in LISTS {
        for (container, wanted) in each_mut(&mut new["spec"], list).zip(items(&wanted, list)) {
            copy(container, wanted, "resources");
            copy(container, wanted, "resizePolicy");
        }
    }
    bump_generation(new, old);
}

fn validate_order(new: &Value, old: &Value) -> Causes {
    check(new, "spec", |spec, findings| {
        for list in LISTS {
            let (containers, before) = (spec.get(list), items(&old["spec"], list));
            if containers.count() != before.len() {
                findings.forbidden(containers.at, &format!("{list} may not be added or removed on resize"));
                continue;
            }
            for (container, _) in containers.items().zip(before).filter(|(new, old)| new.value["name"] != old["name"]) {
                findings.forbidden(
                    container.at.field("name"),
                    &format!("{list} may not be renamed or reordered on resize"),
                );
            }
        }
    })
}

fn validate(new: &Value, old: &Value) -> Causes {
    check(new, "spec", |spec, findings| {
        if has(&old["metadata"]["annotations"], "kubernetes.io/config.mirror") {
            findings.forbidden(Path::root(""), "static pods cannot be resized");
        } else if old["spec"]["os"]["name"] == "windows" {
            findings.forbidden(Path::root(""), "windows pods cannot be resized");
        }
        findings.extend(validate_order(new, old));
        if !findings.is_empty() {
            return;
        }
        findings.extend(spec::validate_pod(new));
        let class = qos::class(&old["spec"]);
        if qos::class(spec.value) != class {
            findings.invalid(spec.at, class, "Pod QOS Class may not change as a result of resizing");
        }
        validate_resources(spec.get("resources"), &old["spec"]["resources"], "pod-level resource", findings);
        for list in LISTS {
            for (container, before) in spec.get(list).items().zip(items(&old["spec"], list)) {
                validate_resources(container.get("resources"), &before["resources"], "resource", findings);
                if list == "initContainers" && would_rerun(container.value) && !same(container.value, before) {
                    let message =
                        "non-sidecar init containers with a resize policy of RestartContainer cannot be resized";
                    container.forbid(message, findings);
                }
            }
        }
    })
}

/// Whether a resize would restart an init container that is to run once.
fn would_rerun(container: &Value) -> bool {
    text(container, "restartPolicy") != "Always"
        && items(container, "resizePolicy").iter().any(|policy| policy["restartPolicy"] == "RestartContainer")
}

fn validate_resources(new: Field<'_>, old: &Value, noun: &str, findings: &mut Findings) {
    let mut others_change = !same(&new.value["claims"], &old["claims"]);
    for list in ["requests", "limits"] {
        if entries(old, list).any(|(name, _)| !has(&new.value[list], name)) {
            findings.forbidden(new.at.field(list), &format!("{noun} {list} cannot be removed"));
        }
        others_change |= entries(new.value, list)
            .any(|(name, amount)| !matches!(name, "cpu" | "memory") && old[list][name] != *amount);
    }
    if others_change {
        findings.forbidden(Path::root("spec"), "only cpu and memory resources are mutable");
    }
}
