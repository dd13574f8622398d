//! Validation of `NodeSelector`, which pods and persistent volumes have.

use api_json::Value;

use crate::findings::Findings;
use crate::names;
use crate::path::{Path, items, text};

/// Findings about a node selector, of a pod or of a volume.
pub(crate) fn validate(selector: &Value, at: Path<'_>, findings: &mut Findings) {
    let list = at.field("nodeSelectorTerms");
    let terms = items(selector, "nodeSelectorTerms");
    if terms.is_empty() {
        findings.required(list, "must have at least one node selector term");
    }
    for (index, term) in terms.iter().enumerate() {
        validate_term(term, list.index(index), findings);
    }
}

/// Findings about one of its terms, or about a preferred one.
pub(crate) fn validate_term(term: &Value, at: Path<'_>, findings: &mut Findings) {
    let list = at.field("matchExpressions");
    for (index, requirement) in items(term, "matchExpressions").iter().enumerate() {
        validate_requirement(requirement, list.index(index), findings);
    }
    let list = at.field("matchFields");
    for (index, requirement) in items(term, "matchFields").iter().enumerate() {
        let at = list.index(index);
        let values = items(requirement, "values");
        match text(requirement, "operator") {
            "In" | "NotIn" if values.len() == 1 => {}
            "In" | "NotIn" => {
                let message = "must be only one value when `operator` is 'In' or 'NotIn' for node field selector";
                findings.required(at.field("values"), message);
            }
            other => findings.invalid(at.field("operator"), other, "not a valid selector operator"),
        }
        let key = text(requirement, "key");
        if key != "metadata.name" {
            findings.invalid(at.field("key"), key, "not a valid field selector key");
            continue;
        }
        for (index, name) in values.iter().filter_map(Value::as_str).enumerate() {
            findings.names(at.field("values").index(index), name, names::dns1123_subdomain(name));
        }
    }
}

fn validate_requirement(requirement: &Value, at: Path<'_>, findings: &mut Findings) {
    let values = items(requirement, "values");
    match text(requirement, "operator") {
        "In" | "NotIn" if values.is_empty() => {
            findings.required(at.field("values"), "must be specified when `operator` is 'In' or 'NotIn'");
        }
        "Exists" | "DoesNotExist" if !values.is_empty() => {
            let message = "may not be specified when `operator` is 'Exists' or 'DoesNotExist'";
            findings.forbidden(at.field("values"), message);
        }
        "Gt" | "Lt" if values.len() != 1 => {
            findings.required(at.field("values"), "must be specified single value when `operator` is 'Lt' or 'Gt'");
        }
        "In" | "NotIn" | "Exists" | "DoesNotExist" | "Gt" | "Lt" => {}
        other => findings.invalid(at.field("operator"), other, "not a valid selector operator"),
    }
    let key = text(requirement, "key");
    findings.names(at.field("key"), key, names::qualified_name(key));
    for (index, value) in values.iter().filter_map(Value::as_str).enumerate() {
        findings.names(at.field("values").index(index), value, names::label_value(value));
    }
}
