//! Validation of resource requests and limits.

use std::collections::BTreeSet;

use api_types::core::{Container, PodResourceClaim, PodSpec, ResourceRequirements};
use api_types::{Amount, View};

use super::field_formats::CONTAINER_LISTS;
use super::requests::container_requests;
use crate::findings::{Findings, NEGATIVE};
use crate::names;
use crate::path::Path;
use crate::quantity::Quantity;
use crate::validation::Cursor;

/// Unless they are said, a pod asks as a whole for what its containers ask for together, or for its limits.
pub(super) fn default_pod(spec: &mut PodSpec) {
    if spec.resources().limits().is_empty() && spec.resources().requests().is_empty() {
        return;
    }
    let of_containers = container_requests(spec);
    for name in ["cpu", "memory"] {
        if spec.resources().requests().contains_key(name) {
            continue;
        }
        if let Some(sum) = of_containers.get(name) {
            spec.resources_mut().requests_mut().insert(name, sum);
        } else if let Some(limit) = spec.resources().limits().get(name).cloned() {
            spec.resources_mut().requests_mut().insert(name, limit);
        }
    }
}

/// Resources that the API knows by an unqualified name.
const STANDARD: &[&str] = &[
    "configmaps",
    "cpu",
    "ephemeral-storage",
    "limits.cpu",
    "limits.ephemeral-storage",
    "limits.memory",
    "memory",
    "persistentvolumeclaims",
    "pods",
    "replicationcontrollers",
    "requests.cpu",
    "requests.ephemeral-storage",
    "requests.memory",
    "requests.storage",
    "resourcequotas",
    "secrets",
    "services",
    "services.loadbalancers",
    "services.nodeports",
    "storage",
];
/// Of these, whole ones are counted.
const COUNTED: &[&str] = &[
    "configmaps",
    "persistentvolumeclaims",
    "pods",
    "replicationcontrollers",
    "resourcequotas",
    "secrets",
    "services",
    "services.loadbalancers",
    "services.nodeports",
];

/// Findings about the resources of a container.
pub(crate) fn validate(resources: Cursor<'_, ResourceRequirements>, findings: &mut Findings) {
    let (limits, requests) =
        (resources.field(ResourceRequirements::LIMITS), resources.field(ResourceRequirements::REQUESTS));
    let (mut huge, mut computing) = (false, false);
    let mut check = |name: &str, amount: Cursor<'_, Amount>, findings: &mut Findings| {
        container_resource(name, amount.at, findings);
        huge |= is_huge_page(name);
        computing |= matches!(name, "cpu" | "memory");
        quantity(name, amount, findings)
    };
    for (name, amount) in limits.entries() {
        check(name, amount, findings);
    }
    for (name, amount) in requests.entries() {
        let requested = check(name, amount, findings);
        match limits.key(name).quantity() {
            Some(limit) if requested != limit && !may_overcommit(name) => {
                findings.invalid(requests.at, amount.value, &format!("must be equal to {name} limit of {limit}"));
            }
            Some(limit) if requested > limit => {
                let message = format!("must be less than or equal to {name} limit of {limit}");
                findings.invalid(requests.at, amount.value, &message);
            }
            None if !may_overcommit(name) => {
                findings.required(limits.at, "Limit must be set for non overcommitable resources");
            }
            _ => {}
        }
    }
    if huge && !computing {
        resources.forbid("HugePages require cpu or memory", findings);
    }
}

/// Findings about the resources of a pod as a whole (KEP-2837).
pub(super) fn validate_pod(spec: Cursor<'_, PodSpec>, findings: &mut Findings) {
    let Some(resources) = spec.find(PodSpec::RESOURCES) else { return };
    resources.field(ResourceRequirements::CLAIMS).forbid("claims may not be set for Resources at pod-level", findings);
    let requests = resources.field(ResourceRequirements::REQUESTS);
    for (name, amount) in resources.field(ResourceRequirements::LIMITS).entries().chain(requests.entries()) {
        if !matches!(name, "cpu" | "memory") && !is_huge_page(name) {
            findings.unsupported(amount.at, name, &["cpu", "hugepages-", "memory"]);
        }
        quantity(name, amount, findings);
    }
    for (name, amount) in requests.entries() {
        let sum: Quantity = spec.containers().iter().filter_map(|c| c.resources().requests().at(name).quantity()).sum();
        if sum > amount.quantity().unwrap_or_default() {
            amount
                .invalid(&format!("must be greater than or equal to aggregate container requests of {sum}"), findings);
        }
    }
}

/// Findings about the name of a resource.
pub(crate) fn resource_name(name: &str, at: Path<'_>, findings: &mut Findings) {
    let messages = names::qualified_name(name);
    let sound = messages.is_empty();
    findings.names(at, name, messages);
    if sound && !name.contains('/') && !is_standard(name) {
        findings.invalid(at, name, "must be a standard resource type or fully qualified");
    }
}

/// Whether the API knows a resource by this unqualified name.
pub(crate) fn is_standard(name: &str) -> bool {
    STANDARD.contains(&name) || name.starts_with("hugepages-") || name.starts_with("requests.hugepages-")
}

fn container_resource(name: &str, at: Path<'_>, findings: &mut Findings) {
    resource_name(name, at, findings);
    if !name.contains('/') {
        if !matches!(name, "cpu" | "memory" | "ephemeral-storage") && !is_huge_page(name) {
            findings.invalid(at, name, "must be a standard resource for containers");
        }
    } else if !is_native(name) && name.starts_with("requests.") {
        findings.invalid(at, name, "doesn't follow extended resource name standard");
    }
}

/// Findings about an amount of a resource. Returns the quantity, so that it is parsed once.
pub(crate) fn quantity(name: &str, amount: Cursor<'_, Amount>, findings: &mut Findings) -> Quantity {
    let value = amount.quantity().unwrap_or_default();
    if value.sign().is_lt() {
        amount.invalid(NEGATIVE, findings);
    }
    let counted = COUNTED.contains(&name) || (!is_native(name) && !name.starts_with("requests."));
    if counted && !value.is_whole() {
        amount.invalid("must be an integer", findings);
    }
    value
}

/// Whether requests of a resource may stay below its limit.
fn may_overcommit(name: &str) -> bool {
    is_native(name) && !is_huge_page(name)
}

fn is_native(name: &str) -> bool {
    !name.contains('/') || name.split('/').next().is_some_and(|d| d == "kubernetes.io" || d.ends_with(".kubernetes.io"))
}

/// Whether a resource is one that nodes advertise beside those of Kubernetes, as `nvidia.com/gpu`.
pub fn is_extended(name: &str) -> bool {
    !is_native(name) && !name.starts_with("requests.")
}

fn is_huge_page(name: &str) -> bool {
    name.starts_with("hugepages-")
}

/// Findings about the names of a pod's claims on devices.
pub(super) fn claims(spec: Cursor<'_, PodSpec>, findings: &mut Findings) {
    let claims = spec.field(PodSpec::RESOURCE_CLAIMS);
    let mut known = BTreeSet::new();
    for claim in claims.items() {
        let name = claim.field(PodResourceClaim::NAME);
        if known.insert(claim.read().name()) || name.is_blank() {
            name.required_name(names::dns1123_label, findings);
        } else {
            findings.duplicate(name.at, name.text());
        }
        let message = match (
            claim.has(PodResourceClaim::RESOURCE_CLAIM_NAME),
            claim.has(PodResourceClaim::RESOURCE_CLAIM_TEMPLATE_NAME),
        ) {
            (true, true) => "at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified",
            (false, false) => "must specify one of: `resourceClaimName`, `resourceClaimTemplateName`",
            _ => continue,
        };
        claim.invalid(message, findings);
    }
    for list in CONTAINER_LISTS {
        for container in spec.field(list).items() {
            for claim in container.field(Container::RESOURCES).field(ResourceRequirements::CLAIMS).items() {
                match claim.name() {
                    "" => findings.required(claim.at, ""),
                    name if !known.contains(name) => findings.not_found(claim.at, name),
                    _ => {}
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use api_json::{Value, json};

    use super::*;

    #[test]
    fn resources_are_judged_as_kubernetes_judges_them() {
        let check = |resources: Value, expected: &[&str]| {
            let mut findings = Findings::default();
            validate(Cursor::new(&resources, Path::root("resources")), &mut findings);
            let found: Vec<String> = findings.done().iter().map(ToString::to_string).collect();
            assert_eq!(found, expected);
        };
        check(json!({"limits": {"cpu": "1", "memory": "1Gi"}, "requests": {"cpu": "1", "memory": "64Mi"}}), &[]);
        check(
            json!({"limits": {"cpu": "1"}, "requests": {"cpu": "2"}}),
            &["resources.requests: Invalid value: \"2\": must be less than or equal to cpu limit of 1"],
        );
        check(
            json!({"requests": {"memory": "-1"}}),
            &["resources.requests[memory]: Invalid value: \"-1\": must be greater than or equal to 0"],
        );
        check(
            json!({"limits": {"gpu": "1"}}),
            &[
                "resources.limits[gpu]: Invalid value: \"gpu\": must be a standard resource type or fully qualified",
                "resources.limits[gpu]: Invalid value: \"gpu\": must be a standard resource for containers",
            ],
        );
        check(
            json!({"limits": {"pods": "1"}}),
            &["resources.limits[pods]: Invalid value: \"pods\": must be a standard resource for containers"],
        );
        check(
            json!({"limits": {"example.com/gpu": "0.5"}}),
            &["resources.limits[example.com/gpu]: Invalid value: \"0.5\": must be an integer"],
        );
        check(
            json!({"requests": {"example.com/gpu": "1"}}),
            &["resources.limits: Required value: Limit must be set for non overcommitable resources"],
        );
        check(json!({"limits": {"hugepages-2Mi": "4Mi"}}), &["resources: Forbidden: HugePages require cpu or memory"]);
    }
}
