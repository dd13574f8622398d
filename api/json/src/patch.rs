//! JSON patch (RFC 6902), by the crate json-patch, which works on serde_json's own values.

use serde::Deserialize;
use serde::de::Error;

use crate::value::Value;

/// The target after a list of operations.
///
/// # Errors
/// When an operation is none, a path is missing or a test fails.
pub fn patched(target: &Value, operations: &Value) -> serde_json::Result<Value> {
    let patch = json_patch::Patch::deserialize(operations)?;
    let mut copy = serde_json::to_value(target)?;
    // Without an undo log: the copy is dropped on an error.
    json_patch::patch_unsafe(&mut copy, &patch).map_err(Error::custom)?;
    Value::deserialize(copy)
}
