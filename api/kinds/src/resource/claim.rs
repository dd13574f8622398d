//! ResourceClaim and ResourceClaimTemplate: requests for devices.

use api_json::{Value, json};

use super::fields::{self, ITEMS_MAX};
use super::{BASE, claim_status};
use crate::findings::Findings;
use crate::kind::{age, column, status};
use crate::path::{count, default, default_text, each_mut, has, integer, part, set};
use crate::quantity::canonicalize_list;
use crate::validation::{Field, check, immutable};
use crate::{Cell, Kind, Strategy, meta, names, strategy};

const ALTERNATIVES_MAX: usize = 8;

/// ResourceClaim.
pub static RESOURCE_CLAIM: Kind = Kind {
    kind: "ResourceClaim",
    plural: "resourceclaims",
    singular: "resourceclaim",
    schema: "io.k8s.api.resource.v1.ResourceClaim",
    subresources: &[status("ResourceClaim")],
    strategy: Strategy {
        default: |claim| {
            default_spec(claim);
            claim_status::set_defaults(claim);
        },
        validate_create: |claim| check(claim, "spec.devices", validate_devices),
        validate_update: |new, old| immutable(new, old, &["spec"]),
        validate_status: claim_status::validate,
        ..strategy::STATUS_ONLY
    },
    columns: &[column("State"), column("Age")],
    cells,
    ..BASE
};

/// ResourceClaimTemplate.
pub static RESOURCE_CLAIM_TEMPLATE: Kind = Kind {
    kind: "ResourceClaimTemplate",
    plural: "resourceclaimtemplates",
    singular: "resourceclaimtemplate",
    schema: "io.k8s.api.resource.v1.ResourceClaimTemplate",
    strategy: Strategy {
        default: |template| {
            default(template, "spec", || json!({}));
            default_spec(&mut template["spec"]);
        },
        validate_create: |template| check(template, "spec", validate_template),
        validate_update: |new, old| immutable(new, old, &["spec"]),
        ..Strategy::PLAIN
    },
    ..BASE
};

fn default_spec(owner: &mut Value) {
    default(owner, "spec", || json!({}));
    default(&mut owner["spec"], "devices", || json!({}));
    for request in each_mut(&mut owner["spec"]["devices"], "requests") {
        part(request, "exactly").into_iter().for_each(default_exact_request);
        each_mut(request, "firstAvailable").for_each(default_exact_request);
    }
}

fn default_exact_request(request: &mut Value) {
    default_text(request, "allocationMode", "ExactCount");
    if request["allocationMode"] == "ExactCount" && integer(request, "count") == 0 {
        set(request, "count", 1.into());
    }
    fields::default_tolerations(request);
    part(request, "capacity").and_then(|capacity| part(capacity, "requests")).into_iter().for_each(canonicalize_list);
}

fn validate_template(spec: Field<'_>, findings: &mut Findings) {
    let metadata = spec.get("metadata");
    meta::annotations(metadata.value, metadata.at, "annotations", findings);
    meta::labels(metadata.value, metadata.at, "labels", findings);
    for (name, field) in metadata.entries() {
        if !matches!(name, "annotations" | "labels") && !field.is_empty() {
            findings.forbidden(metadata.at.field(name), "cannot be set");
        }
    }
    validate_devices(spec.get("spec.devices"), findings);
}

fn validate_devices(devices: Field<'_>, findings: &mut Findings) {
    devices.get("requests").each(ITEMS_MAX, findings, &validate_request);
    devices.get("requests").unique_by("name", findings);
    devices.get("constraints").each(ITEMS_MAX, findings, &|constraint, findings| {
        fields::request_references(constraint.get("requests"), devices.value, findings);
        let Some(attribute) = constraint.find("matchAttribute").or(constraint.find("distinctAttribute")) else {
            return findings
                .required(constraint.at, r#"exactly one of "matchAttribute" or "distinctAttribute" is required"#);
        };
        attribute.name(fields::attribute_name, findings);
        if !attribute.text().contains('/') {
            attribute.invalid("a fully qualified name must be a domain and a name separated by a slash", findings);
        }
    });
    devices.get("config").each(ITEMS_MAX, findings, &|config, findings| {
        fields::request_references(config.get("requests"), devices.value, findings);
        fields::configuration(config, findings);
    });
}

fn validate_request(request: Field<'_>, findings: &mut Findings) {
    request.get("name").name(names::dns1123_label, findings);
    let (exactly, alternatives) = (request.get("exactly"), request.get("firstAvailable"));
    let message = "exactly one of `exactly` or `firstAvailable` is required";
    match (exactly.is_set(), !alternatives.is_empty()) {
        (false, false) => findings.required(request.at, message),
        (true, true) => findings.invalid(request.at, &Value::Null, &format!("{message}, but multiple fields are set")),
        (true, false) => validate_exact_request(exactly, findings),
        (false, true) => {
            alternatives.each(ALTERNATIVES_MAX, findings, &|alternative, findings| {
                alternative.get("name").name(names::dns1123_label, findings);
                validate_exact_request(alternative, findings);
            });
            alternatives.unique_by("name", findings);
        }
    }
}

fn validate_exact_request(request: Field<'_>, findings: &mut Findings) {
    request.get("deviceClassName").required_name(names::dns1123_subdomain, findings);
    fields::selectors(request.get("selectors"), findings);
    let (mode, count) = (request.get("allocationMode"), request.get("count"));
    match mode.text() {
        "All" => count.within(0..=0, "must not be specified when allocationMode is 'All'", findings),
        "ExactCount" => count.within(1.., "must be greater than zero", findings),
        _ => mode.one_of(&["All", "ExactCount"], findings),
    }
    fields::tolerations(request.get("tolerations"), findings);
}

fn cells(claim: &Value, now_us: i64) -> Vec<Cell> {
    let (deleted, allocated) = (has(&claim["metadata"], "deletionTimestamp"), has(&claim["status"], "allocation"));
    let reserved = count(&claim["status"], "reservedFor") > 0;
    let states =
        [("deleted", deleted), ("pending", !deleted && !allocated), ("allocated", allocated), ("reserved", reserved)];
    let states: Vec<&str> = states.into_iter().filter_map(|(state, holds)| holds.then_some(state)).collect();
    vec![states.join(",").into(), age(claim, now_us)]
}
