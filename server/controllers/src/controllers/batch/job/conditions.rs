//! The conditions of a Job.

use api_json::{Value, json};
use api_kinds::path::{items, text};
use api_kinds::time;

/// The condition of a type, if its status is True.
pub(super) fn find<'a>(conditions: &'a [Value], kind: &str) -> Option<&'a Value> {
    conditions.iter().find(|one| text(one, "type") == kind && text(one, "status") == "True")
}

/// The condition `Complete` or `Failed` of a finished Job; `None` for another one.
pub(crate) fn finished(job: &Value) -> Option<&Value> {
    let conditions = items(&job["status"], "conditions");
    find(conditions, "Complete").or_else(|| find(conditions, "Failed"))
}

/// Sets a condition, and returns whether it changed. An absent condition is not added with the status False.
pub(super) fn set(
    conditions: &mut Vec<Value>,
    kind: &str,
    is_true: bool,
    reason: &str,
    message: &str,
    now_us: i64,
) -> bool {
    let (status, now) = (if is_true { "True" } else { "False" }, time::rfc3339(now_us));
    let place = conditions.iter().position(|one| text(one, "type") == kind);
    let is_same =
        |one: &Value| [text(one, "status"), text(one, "reason"), text(one, "message")] == [status, reason, message];
    let condition = || {
        json!({
            "type": kind, "status": status, "lastProbeTime": now, "lastTransitionTime": now, "reason": reason,
            "message": message,
        })
    };
    match place {
        Some(place) if is_same(&conditions[place]) => return false,
        Some(place) => conditions[place] = condition(),
        None if !is_true => return false,
        None => conditions.push(condition()),
    }
    true
}
