//! Conditions of a status (`metav1.Condition`).

use api_json::Value;
use api_types::ListOf;
use api_types::meta::Condition;

use super::Cursor;
use crate::findings::Findings;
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
pub(crate) fn validate<'a>(conditions: impl Into<Cursor<'a, ListOf<Condition>>>, findings: &mut Findings) {
    let conditions = conditions.into();
    conditions.unique_field(Condition::TYPE, findings);
    conditions.items().for_each(|condition| validate_condition(condition, findings));
}

pub(crate) fn validate_one(condition: super::Field<'_>, findings: &mut Findings) {
    validate_condition(condition.into(), findings);
}

pub(crate) fn validate_condition(condition: Cursor<'_, Condition>, findings: &mut Findings) {
    condition.field(Condition::TYPE).required_name(names::qualified_name, findings);
    condition.field(Condition::STATUS).required_one_of(STATUSES, findings);
    condition.field(Condition::OBSERVED_GENERATION).non_negative(findings);
    condition.field(Condition::LAST_TRANSITION_TIME).require("", findings);
    condition.field(Condition::REASON).required_name(reason, findings);
    condition.field(Condition::REASON).max_bytes(REASON_BYTES_MAX, findings);
    condition.field(Condition::MESSAGE).max_bytes(MESSAGE_BYTES_MAX, findings);
}

fn reason(reason: &str) -> Vec<String> {
    let is_valid = reason.starts_with(|c: char| c.is_ascii_alphabetic())
        && reason.chars().all(|c| c.is_ascii_alphanumeric() || "_,:".contains(c))
        && !reason.ends_with([',', ':']);
    let message = "a condition reason must start with alphabetic character, optionally followed by a string of alphanumeric characters or '_,:', and must end with an alphanumeric character or '_'";
    if is_valid { Vec::new() } else { vec![message.to_owned()] }
}
