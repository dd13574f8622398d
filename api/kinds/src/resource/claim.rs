//! ResourceClaim and ResourceClaimTemplate: requests for devices.

use api_json::Value;
use api_types::meta::ObjectMeta;
use api_types::resource::{
    AllocatedDeviceStatus, AllocationResult, CapacityRequirements, DeviceAllocationMode,
    DeviceAllocationResult, DeviceClaim, DeviceClaimConfiguration as Configuration,
    DeviceConstraint, DeviceRequest, DeviceRequestAllocationResult as Allocated, DeviceSubRequest,
    ExactDeviceRequest as Exact, ResourceClaim, ResourceClaimSpec, ResourceClaimStatus as Status,
    ResourceClaimTemplate as Template, ResourceClaimTemplateSpec as TemplateSpec,
};
use api_types::{MapOf, View};

use super::fields::{self, ITEMS_MAX};
use super::{BASE, claim_status};
use crate::defaults::{Defaults, canonicalize};
use crate::features::Gate;
use crate::features::fields::{Fields, GatedFields, drop_gated, drop_unused, fields};
use crate::findings::Findings;
use crate::kind::{age, column, status};
use crate::validation::{Cursor, findings_at, findings_of, immutable_fields};
use crate::{Cell, Kind, Strategy, meta, names, strategy};

const ALTERNATIVES_MAX: usize = 8;

/// The pattern of some fields of every request, and of every alternative.
macro_rules! of_requests {
    ($($steps:tt)+) => {
        fields![
            ResourceClaim::SPEC,
            ResourceClaimSpec::DEVICES,
            DeviceClaim::REQUESTS,
            DeviceRequest::EXACTLY | DeviceRequest::FIRST_AVAILABLE,
            $($steps)+
        ]
    };
}

/// The pattern of some fields of every allocated device.
macro_rules! of_results {
    ($($steps:tt)+) => {
        fields![ResourceClaim::STATUS, Status::ALLOCATION, AllocationResult::DEVICES, DeviceAllocationResult::RESULTS, $($steps)+]
    };
}

/// The spec of a template has the `spec` of a claim.
const GATED: GatedFields = &[
    (
        Gate::DRAConsumableCapacity,
        &[
            of_requests![Exact::CAPACITY],
            fields![
                ResourceClaim::SPEC,
                ResourceClaimSpec::DEVICES,
                DeviceClaim::CONSTRAINTS,
                DeviceConstraint::DISTINCT_ATTRIBUTE
            ],
            of_results![Allocated::SHARE_ID | Allocated::CONSUMED_CAPACITY],
            fields![ResourceClaim::STATUS, Status::DEVICES, AllocatedDeviceStatus::SHARE_ID],
        ],
    ),
    (Gate::DRADerivedAttributes, &[of_requests![Exact::DERIVED_ATTRIBUTES]]),
    (Gate::DRAOptionalNodeOperations, &[of_results![Allocated::SKIP_NODE_OPERATIONS]]),
];

/// The fields of DRASharedConsumableCapacity, which Trireme lacks.
const UNSUPPORTED: &[Fields] = &[of_results![Allocated::CONSUMED_COUNTERS]];

pub static RESOURCE_CLAIM: Kind = Kind {
    kind: "ResourceClaim",
    plural: "resourceclaims",
    singular: "resourceclaim",
    schema: "io.k8s.api.resource.v1.ResourceClaim",
    subresources: &[status("ResourceClaim")],
    strategy: Strategy {
        default: |object| {
            let claim = ResourceClaim::of_mut(object);
            default_spec(claim.spec_mut());
            claim_status::set_defaults(claim);
        },
        drop_disabled: |new, old, gates| {
            drop_gated(new, old, gates, GATED);
            drop_unused(new, None, UNSUPPORTED);
        },
        prepare_status: claim_status::prepare,
        validate_create: |claim| findings_at(claim, ResourceClaim::SPEC, validate_spec),
        validate_update: |new, old| {
            findings_of::<ResourceClaim>(new, |claim, findings| {
                claim.immutable_unshown(ResourceClaim::SPEC, ResourceClaim::of(old), findings)
            })
        },
        validate_status: claim_status::validate,
        ..strategy::STATUS_ONLY
    },
    columns: &[column("State"), column("Age")],
    cells,
    ..BASE
};

pub static RESOURCE_CLAIM_TEMPLATE: Kind = Kind {
    kind: "ResourceClaimTemplate",
    plural: "resourceclaimtemplates",
    singular: "resourceclaimtemplate",
    schema: "io.k8s.api.resource.v1.ResourceClaimTemplate",
    strategy: Strategy {
        default: |template| default_spec(Template::of_mut(template).spec_mut().spec_mut()),
        drop_disabled: |new, old, gates| {
            let old = old.map(|old| Template::of(old).spec().json());
            drop_gated(Template::of_mut(new).spec_mut().json_mut(), old, gates, GATED);
        },
        validate: |template| findings_at(template, Template::SPEC, validate_template),
        validate_update: |new, old| immutable_fields(new, old, &[Template::SPEC]),
        ..Strategy::PLAIN
    },
    ..BASE
};

fn default_spec(spec: &mut ResourceClaimSpec) {
    for request in spec.devices_mut().each_mut(DeviceClaim::REQUESTS) {
        if let Some(exactly) = request.get_mut(DeviceRequest::EXACTLY) {
            default_exact_request(exactly);
        }
        // An alternative has the fields of an exact request, and a name.
        for alternative in request.each_mut(DeviceRequest::FIRST_AVAILABLE) {
            default_exact_request(Exact::of_mut(alternative.json_mut()));
        }
    }
}

fn default_exact_request(request: &mut Exact) {
    request.default_text(Exact::ALLOCATION_MODE, DeviceAllocationMode::ExactCount);
    if request.allocation_mode() == Some(DeviceAllocationMode::ExactCount) {
        request.default_number(Exact::COUNT, 1);
    }
    request.each_mut(Exact::TOLERATIONS).for_each(fields::default_toleration);
    if let Some(amounts) =
        request.get_mut(Exact::CAPACITY).and_then(|all| all.get_mut(CapacityRequirements::REQUESTS))
    {
        amounts.values_mut().map(Some).for_each(canonicalize);
    }
}

fn validate_template(template: Cursor<'_, TemplateSpec>, findings: &mut Findings) {
    let metadata = template.field(TemplateSpec::METADATA);
    meta::validate_annotations(metadata.field(ObjectMeta::ANNOTATIONS), findings);
    meta::validate_labels(metadata.field(ObjectMeta::LABELS), findings);
    for (name, field) in metadata.cast::<MapOf<Value>>().entries() {
        if ![ObjectMeta::ANNOTATIONS.name(), ObjectMeta::LABELS.name()].contains(&name)
            && !field.is_blank()
        {
            // Kubernetes derives the path from the name of its Go field.
            let shown = if name == ObjectMeta::UID.name() { "uID" } else { name };
            findings.forbidden(metadata.at.field(shown), "cannot be set");
        }
    }
    validate_spec(template.field(TemplateSpec::SPEC), findings);
}

fn validate_spec(spec: Cursor<'_, ResourceClaimSpec>, findings: &mut Findings) {
    let devices = spec.field(ResourceClaimSpec::DEVICES);
    let requests = devices.field(DeviceClaim::REQUESTS);
    requests.each_distinct(ITEMS_MAX, DeviceRequest::NAME, findings, &validate_request);

    devices.field(DeviceClaim::CONSTRAINTS).each(ITEMS_MAX, findings, &|constraint, findings| {
        fields::request_references(constraint.field(DeviceConstraint::REQUESTS), &devices, findings);
        let attributes = [DeviceConstraint::MATCH_ATTRIBUTE, DeviceConstraint::DISTINCT_ATTRIBUTE]
            .map(|name| constraint.field(name));
        if !attributes.iter().any(Cursor::is_set) {
            let message =
                r#"exactly one of "matchAttribute" or "distinctAttribute" is required, but multiple fields are set"#;
            findings.required(constraint.at, message);
        }
        for attribute in attributes.into_iter().filter(Cursor::is_set) {
            fields::attribute_name(attribute.text(), attribute.at, findings);
            if !attribute.text().contains('/') {
                attribute.invalid("a fully qualified name must be a domain and a name separated by a slash", findings);
            }
        }
    });

    devices.field(DeviceClaim::CONFIG).each(ITEMS_MAX, findings, &|config, findings| {
        fields::request_references(config.field(Configuration::REQUESTS), &devices, findings);
        fields::configuration(config.field(Configuration::OPAQUE), findings);
    });
}

fn validate_request(request: Cursor<'_, DeviceRequest>, findings: &mut Findings) {
    request.field(DeviceRequest::NAME).name(names::dns1123_label, findings);

    let exactly = request.field(DeviceRequest::EXACTLY);
    let alternatives = request.field(DeviceRequest::FIRST_AVAILABLE);
    let message = "exactly one of `exactly` or `firstAvailable` is required";
    match (exactly.is_set(), !alternatives.is_empty()) {
        (false, false) => findings.required(request.at, message),
        (true, true) => findings.invalid(
            request.at,
            &Value::Null,
            &format!("{message}, but multiple fields are set"),
        ),
        (true, false) => validate_exact_request(exactly, findings),
        (false, true) => {
            alternatives.each_distinct(
                ALTERNATIVES_MAX,
                DeviceSubRequest::NAME,
                findings,
                &|alternative, findings| {
                    alternative.field(DeviceSubRequest::NAME).name(names::dns1123_label, findings);
                    validate_exact_request(alternative.cast(), findings);
                },
            );
        }
    }
}

fn validate_exact_request(request: Cursor<'_, Exact>, findings: &mut Findings) {
    request.field(Exact::DEVICE_CLASS_NAME).required_name(names::dns1123_subdomain, findings);
    fields::selectors(request.field(Exact::SELECTORS), findings);
    let mode = request.field(Exact::ALLOCATION_MODE);
    let count = request.field(Exact::COUNT);
    match mode.read() {
        Some(DeviceAllocationMode::All) => {
            count.within(0..=0, "must not be specified when allocationMode is 'All'", findings)
        }
        Some(DeviceAllocationMode::ExactCount) => {
            count.within(1.., "must be greater than zero", findings)
        }
        None => mode.known(findings),
    }
    fields::tolerations(request.field(Exact::TOLERATIONS), findings);
    fields::capacities(
        request.field(Exact::CAPACITY).field(CapacityRequirements::REQUESTS),
        findings,
    );
}

fn cells(object: &Value, now_us: i64) -> Vec<Cell> {
    let claim = ResourceClaim::of(object);
    let deleted = claim.metadata().deletion_timestamp().is_present();
    let allocated = claim.status().allocation().is_present();
    let reserved = !claim.status().reserved_for().is_empty();
    let states = [
        ("deleted", deleted),
        ("pending", !deleted && !allocated),
        ("allocated", allocated),
        ("reserved", reserved),
    ];
    let states: Vec<&str> =
        states.into_iter().filter_map(|(state, holds)| holds.then_some(state)).collect();
    vec![states.join(",").into(), age(object, now_us)]
}
