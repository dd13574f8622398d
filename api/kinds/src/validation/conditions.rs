//! Conditions of a status (`metav1.Condition`).

use api_json::Value;

use super::field::Field;
use crate::findings::{Findings, NEGATIVE};
use crate::names;
use crate::path::items;

/// What the status of a condition may be.
pub(crate) const STATUSES: &[&str] = &["False", "True", "Unknown"];
/// Kubernetes' limits.
const REASON_BYTES_MAX: usize = 1024;
const MESSAGE_BYTES_MAX: usize = 32 * 1024;

/// The condition of a type in an object's status.
pub(crate) fn find<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    items(&object["status"], "conditions").iter().find(|condition| condition["type"] == kind)
}

/// Whether the condition of a type is there, and true.
pub(crate) fn holds(object: &Value, kind: &str) -> bool {
    find(object, kind).is_some_and(|condition| condition["status"] == "True")
}

/// Findings about a list of conditions.
pub(crate) fn validate(conditions: Field<'_>, findings: &mut Findings) {
    conditions.unique_field("type", findings);
    conditions.items().for_each(|condition| validate_one(condition, findings));
}

pub(crate) fn validate_one(condition: Field<'_>, findings: &mut Findings) {
    condition.get("type").required_name(names::qualified_name, findings);
    condition.get("status").required_one_of(STATUSES, findings);
    condition.get("observedGeneration").within(0.., NEGATIVE, findings);
    condition.get("lastTransitionTime").require("", findings);
    condition.get("reason").required_name(reason, findings);
    condition.get("reason").max_bytes(REASON_BYTES_MAX, findings);
    condition.get("message").max_bytes(MESSAGE_BYTES_MAX, findings);
}

fn reason(reason: &str) -> Vec<String> {
    let is_valid = reason.starts_with(|c: char| c.is_ascii_alphabetic())
        && reason.chars().all(|c| c.is_ascii_alphanumeric() || "_,:".contains(c))
        && !reason.ends_with([',', ':']);
    let message = "a condition reason must start with alphabetic character, optionally followed by a string of alphanumeric characters or '_,:', and must end with an alphanumeric character or '_'";
    if is_valid { Vec::new() } else { vec![message.to_owned()] }
}
