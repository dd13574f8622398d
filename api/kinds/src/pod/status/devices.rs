//! Validation of what a pod's status says about its resource claims and devices.

use std::collections::{BTreeMap, BTreeSet};

use api_types::ListOf;
use api_types::core::{
    Container, ContainerExtendedResourceRequest as Mapping, ContainerStatus,
    PodExtendedResourceClaimStatus as Extended, PodResourceClaim,
    PodResourceClaimStatus as ClaimStatus, PodSpec, PodStatus, ResourceHealth, ResourceStatus,
};

use crate::accessors::by_name;
use crate::findings::Findings;
use crate::names;
use crate::validation::Cursor;

/// Bytes of a driver's message about a device.
const HEALTH_MESSAGE_BYTES_MAX: usize = 1024;
/// The prefix of a resource that comes from a claim.
const CLAIM: &str = "claim:";

/// Findings about the claims and devices in a status.
pub(super) fn validate(status: Cursor<'_, PodStatus>, spec: &PodSpec, findings: &mut Findings) {
    validate_claims(status.field(PodStatus::RESOURCE_CLAIM_STATUSES), spec, findings);
    if let Some(extended) = status.find(PodStatus::EXTENDED_RESOURCE_CLAIM_STATUS) {
        validate_extended_resources(extended, spec, findings);
    }

    for (list, containers) in [
        (PodStatus::CONTAINER_STATUSES, spec.containers()),
        (PodStatus::INIT_CONTAINER_STATUSES, spec.init_containers()),
    ] {
        validate_health(
            status.field(list),
            containers,
            status.extended_resource_claim_status(),
            findings,
        );
    }
    for container in status.field(PodStatus::EPHEMERAL_CONTAINER_STATUSES).items() {
        let resources = container.field(ContainerStatus::ALLOCATED_RESOURCES_STATUS);
        resources.forbid("must not be specified in container status", findings);
    }
}

fn validate_claims(
    statuses: Cursor<'_, ListOf<ClaimStatus>>,
    spec: &PodSpec,
    findings: &mut Findings,
) {
    let known = by_name(spec.resource_claims(), PodResourceClaim::NAME);
    statuses.unique_field(ClaimStatus::NAME, findings);
    for status in statuses.items() {
        if !known.contains_key(status.name()) {
            let message = "must match the name of an entry in `spec.resourceClaims`";
            findings.invalid(status.at.child(ClaimStatus::NAME), status.name(), message);
        }
        if let Some(claim) = status.find(ClaimStatus::RESOURCE_CLAIM_NAME) {
            claim.name(names::dns1123_subdomain, findings);
        }
    }
}

fn validate_extended_resources(
    status: Cursor<'_, Extended>,
    spec: &PodSpec,
    findings: &mut Findings,
) {
    let containers: BTreeMap<&str, &Container> = spec
        .init_containers()
        .iter()
        .chain(spec.containers())
        .map(|container| (container.name(), container))
        .collect();

    let mappings = status.field(Extended::REQUEST_MAPPINGS);
    mappings.require("at least one request mapping is required", findings);
    let mut seen = BTreeSet::new();
    for mapping in mappings.items() {
        let container = mapping.read().container_name();
        let resource = mapping.read().resource_name();
        let request = mapping.read().request_name();
        match containers.get(container) {
            Some(container) if container.resources().requests().contains_key(resource) => {}
            Some(_) => {
                let message = "must match the extended resource name of an entry in spec.initContainers.resources.requests or spec.containers.resources.requests";
                findings.invalid(mapping.at.child(Mapping::RESOURCE_NAME), resource, message);
            }
            None => {
                let message = "must match the name of an entry in spec.initContainers.name or spec.containers.name";
                findings.invalid(mapping.at.child(Mapping::CONTAINER_NAME), container, message);
            }
        }

        // Kubernetes leaves the mapping out of this path.
        findings.names(
            status.at.child(Mapping::REQUEST_NAME),
            request,
            names::dns1123_label(request),
        );
        if !seen.insert((container, resource, request)) {
            for field in [Mapping::CONTAINER_NAME, Mapping::RESOURCE_NAME, Mapping::REQUEST_NAME] {
                findings.duplicate(mapping.at.child(field), mapping.field(field).text());
            }
        }
    }

    status.field(Extended::RESOURCE_CLAIM_NAME).required_name(names::dns1123_subdomain, findings);
}

/// The health of devices must be about resources that their container has.
fn validate_health(
    statuses: Cursor<'_, ListOf<ContainerStatus>>,
    containers: &ListOf<Container>,
    extended: &Extended,
    findings: &mut Findings,
) {
    if statuses.iter().all(|status| status.allocated_resources_status().is_empty()) {
        return;
    }

    let containers = by_name(containers, Container::NAME);
    let claimed = claimed_resources(&containers, extended);
    for status in statuses.items() {
        let container = containers.get(status.name());
        for resource in status.field(ContainerStatus::ALLOCATED_RESOURCES_STATUS).items() {
            let name = resource.name();
            let at = resource.at.child(ResourceStatus::NAME);
            match (container, name.strip_prefix(CLAIM)) {
                (Some(container), Some(claim))
                    if !claimed.contains(&(container.name(), claim.to_owned())) =>
                {
                    let message = "must match one of the container's resource claims as 'claim:<claimName>/<requestName>' when container.resources.claims[*].request is set or 'claim:<claimName>' when it is empty";
                    findings.invalid(at, name, message);
                }
                (Some(container), None) if !container.resources().requests().contains_key(name) => {
                    findings.invalid(
                        at,
                        name,
                        "must match one of the container's resource requests",
                    );
                }
                _ => {}
            }

            let devices = resource.field(ResourceStatus::RESOURCES);
            devices.unique_field(ResourceHealth::RESOURCE_ID, findings);
            for device in devices.items() {
                device
                    .field(ResourceHealth::HEALTH)
                    .supported(&["Healthy", "Unhealthy", "Unknown"], findings);
                if let Some(message) = device.find(ResourceHealth::MESSAGE) {
                    message.require("must be non-empty if specified", findings);
                    message.max_bytes(HEALTH_MESSAGE_BYTES_MAX, findings);
                }
            }
        }
    }
}

/// What the containers have from claims: pairs of a container's name and `claim` or
/// `claim/request`.
fn claimed_resources<'a>(
    containers: &BTreeMap<&'a str, &'a Container>,
    extended: &Extended,
) -> BTreeSet<(&'a str, String)> {
    let joined = |claim: &str, request: &str| {
        if request.is_empty() { claim.to_owned() } else { format!("{claim}/{request}") }
    };
    let mut claimed = BTreeSet::new();
    for (name, container) in containers {
        claimed.extend(
            container
                .resources()
                .claims()
                .iter()
                .map(|claim| (*name, joined(claim.name(), claim.request()))),
        );
    }

    // An invalid name has a finding already, and a long one would be copied for each mapping.
    if names::dns1123_subdomain(extended.resource_claim_name()).is_empty() {
        let named_mappings =
            extended.request_mappings().iter().filter(|mapping| !mapping.request_name().is_empty());
        for mapping in named_mappings {
            let Some((name, container)) = containers.get_key_value(mapping.container_name()) else {
                continue;
            };
            let wanted = container.resources().requests().at(mapping.resource_name()).quantity();
            if wanted.is_some_and(|wanted| wanted.sign().is_ne()) {
                claimed.insert((
                    *name,
                    joined(extended.resource_claim_name(), mapping.request_name()),
                ));
            }
        }
    }
    claimed
}
