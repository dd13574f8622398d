//! The list `status.conditions` of an object.

use api_json::Value;
use api_kinds::path::items;
use api_kinds::time;

/// All conditions of an object.
pub fn of(object: &Value) -> &[Value] {
    items(&object["status"], "conditions")
}

/// An object's condition of a type.
pub fn find<'a>(object: &'a Value, kind: &str) -> Option<&'a Value> {
    of(object).iter().find(|condition| condition["type"] == kind)
}

/// Whether an object's condition of a type has a status.
pub fn is(object: &Value, kind: &str, status: &str) -> bool {
    find(object, kind).is_some_and(|condition| condition["status"] == status)
}

/// Replaces the condition of the same type, or appends it. `lastTransitionTime` changes only with the status.
pub fn set(all: &mut Vec<Value>, mut condition: Value, now_us: i64) {
    let place = all.iter().position(|earlier| earlier["type"] == condition["type"]);
    let same = place.map(|place| &all[place]).filter(|earlier| earlier["status"] == condition["status"]);
    let since = same.and_then(|earlier| earlier["lastTransitionTime"].as_str());
    condition["lastTransitionTime"] = since.map_or_else(|| time::rfc3339(now_us), str::to_owned).into();
    match place {
        Some(place) => all[place] = condition,
        None => all.push(condition),
    }
}

/// The conditions of an object with one of them [`set`].
pub fn with(object: &Value, condition: Value, now_us: i64) -> Vec<Value> {
    let mut all = of(object).to_vec();
    set(&mut all, condition, now_us);
    all
}
