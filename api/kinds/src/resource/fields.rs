//! Validation of the fields that several kinds of dynamic resource allocation have.

use api_json::Value;

use crate::findings::Findings;
use crate::names;
use crate::path::{default_text, each_mut, items};
use crate::validation::{Field, driver_name};

/// Items of most lists: requests, selectors, constraints, configurations, results.
pub(super) const ITEMS_MAX: usize = 32;
/// Bytes of an expression, and of a driver's own JSON.
const OPAQUE_BYTES_MAX: usize = 10 * 1024;
const POOL_NAME_BYTES_MAX: usize = 253;
const IDENTIFIER_BYTES_MAX: usize = 32;
const TOLERATIONS_MAX: usize = 16;
const BINDING_CONDITIONS_MAX: usize = 4;
const EFFECTS: &[&str] = &["NoExecute", "NoSchedule", "None"];

pub(super) fn pool_name(name: Field<'_>, findings: &mut Findings) {
    if name.text().len() > POOL_NAME_BYTES_MAX {
        return findings.too_long(name.at, POOL_NAME_BYTES_MAX);
    }
    name.required_name(|name| name.split('/').flat_map(names::dns1123_subdomain).collect(), findings);
}

/// The name of an attribute or a capacity: an identifier, with or without a domain.
pub(super) fn attribute_name(name: &str) -> Vec<String> {
    let (mut messages, identifier) = match name.split_once('/') {
        Some((domain, identifier)) => (names::dns1123_subdomain(&domain.to_lowercase()), identifier),
        None => (Vec::new(), name),
    };
    if identifier.len() > IDENTIFIER_BYTES_MAX {
        messages.push(format!("may not be more than {IDENTIFIER_BYTES_MAX} bytes"));
    }
    messages.extend(names::c_identifier(identifier));
    messages
}

pub(super) fn selectors(list: Field<'_>, findings: &mut Findings) {
    list.each(ITEMS_MAX, findings, &|selector, findings| {
        if selector.get("cel").require("", findings) {
            selector.get("cel.expression").require("", findings);
            selector.get("cel.expression").max_bytes(OPAQUE_BYTES_MAX, findings);
        }
    });
}

pub(super) fn configuration(config: Field<'_>, findings: &mut Findings) {
    let opaque = config.get("opaque");
    if opaque.require("", findings) {
        driver_name(opaque.get("driver"), findings);
        opaque.get("parameters").require("", findings);
        driver_data(opaque.get("parameters"), findings);
    }
}

/// JSON that only a driver understands.
pub(super) fn driver_data(data: Field<'_>, findings: &mut Findings) {
    if data.value.to_string().len() > OPAQUE_BYTES_MAX {
        findings.too_long(data.at, OPAQUE_BYTES_MAX);
    } else if data.is_set() && !data.value.is_object() {
        findings.invalid(data.at, "<value omitted>", "must be a valid JSON object");
    }
}

/// A name of one of the requests in `devices`, the spec of a claim.
pub(super) fn request_reference(name: Field<'_>, devices: &Value, findings: &mut Findings) {
    let (parent, child) =
        name.text().split_once('/').map_or((name.text(), None), |(parent, child)| (parent, Some(child)));
    let has_child = |request: &Value| {
        child.is_none_or(|child| items(request, "firstAvailable").iter().any(|sub| sub["name"] == child))
    };
    if !items(devices, "requests").iter().any(|request| request["name"] == parent && has_child(request)) {
        let message =
            "must be the name of a request in the claim or the name of a request and a subrequest separated by '/'";
        name.invalid(message, findings);
    }
}

pub(super) fn request_references(list: Field<'_>, devices: &Value, findings: &mut Findings) {
    list.each(ITEMS_MAX, findings, &|name, findings| request_reference(name, devices, findings));
    list.unique(findings);
}

pub(super) fn taint(taint: Field<'_>, findings: &mut Findings) {
    taint.get("key").name(names::qualified_name, findings);
    taint.get("value").optional_name(names::label_value, findings);
    taint.get("effect").required_one_of(EFFECTS, findings);
}

pub(super) fn default_tolerations(owner: &mut Value) {
    each_mut(owner, "tolerations").for_each(|toleration| default_text(toleration, "operator", "Equal"));
}

pub(super) fn tolerations(list: Field<'_>, findings: &mut Findings) {
    list.each(TOLERATIONS_MAX, findings, &|toleration, findings| {
        toleration.get("key").optional_name(names::qualified_name, findings);
        let (operator, value) = (toleration.get("operator"), toleration.get("value"));
        operator.required_one_of(&["Equal", "Exists"], findings);
        if operator.text() == "Exists" && !value.is_empty() {
            value.invalid("must be empty for operator `Exists`", findings);
        }
        value.optional_name(names::label_value, findings);
        toleration.get("effect").one_of(EFFECTS, findings);
    });
}

/// The conditions that a pod waits for, and those that end its wait: both or none.
pub(super) fn binding_conditions(device: Field<'_>, findings: &mut Findings) {
    let (success, failure) = ("bindingConditions", "bindingFailureConditions");
    for (name, other) in [(success, failure), (failure, success)] {
        let list = device.get(name);
        list.each(BINDING_CONDITIONS_MAX, findings, &|condition, findings| {
            condition.name(names::qualified_name, findings);
            if name == failure && device.get(success).contains(condition.text()) {
                condition.invalid(&format!("{failure} must not overlap with {success}"), findings);
            }
        });
        list.unique(findings);
        if list.is_empty() && !device.get(other).is_empty() {
            list.invalid(&format!("{name} are required to use {other}"), findings);
        }
    }
}
