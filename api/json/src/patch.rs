//! JSON patch (RFC 6902), by the crate json-patch, which works on serde_json's own values.

use json_patch::{AddOperation, CopyOperation, MoveOperation, Patch, PatchOperation, ReplaceOperation};
use serde::Deserialize;
use serde::de::Error;

use crate::value::Value;

/// What one patch may copy, as in kube-apiserver: each copy of an object into itself doubles it.
const COPIED_BYTES_MAX: usize = 3 << 20;
/// The deepest nesting that serde_json reads back.
const DEPTH_MAX: usize = 127;

/// The target after a list of operations.
///
/// # Errors
/// When an operation is none, a path is missing, a test fails, or the target would grow too large or too deep.
pub fn patched(target: &Value, operations: &Value) -> serde_json::Result<Value> {
    let (mut result, mut copied) = (serde_json::to_value(target)?, 0);
    for (position, operation) in Patch::deserialize(operations)?.iter().enumerate() {
        check_growth(&result, operation, &mut copied)?;
        // Without an undo log: the result is dropped on an error.
        json_patch::patch_unsafe(&mut result, std::slice::from_ref(operation)).map_err(|mut error| {
            error.operation = position;
            serde_json::Error::custom(error)
        })?;
    }
    Value::deserialize(result)
}

/// A move to a deeper place counts as a copy, for its depth is found by reading all of it.
fn check_growth(target: &serde_json::Value, operation: &PatchOperation, copied: &mut usize) -> serde_json::Result<()> {
    let (path, value) = match operation {
        PatchOperation::Remove(_) | PatchOperation::Test(_) => return Ok(()),
        PatchOperation::Move(MoveOperation { from, path }) if path.count() <= from.count() => return Ok(()),
        PatchOperation::Add(AddOperation { path, value })
        | PatchOperation::Replace(ReplaceOperation { path, value }) => (path, value),
        PatchOperation::Copy(CopyOperation { from, path }) | PatchOperation::Move(MoveOperation { from, path }) => {
            let Some(value) = target.pointer(from.as_str()) else { return Ok(()) };
            *copied += serde_json::to_vec(value)?.len();
            (path, value)
        }
    };
    if *copied > COPIED_BYTES_MAX {
        let why = format!("the accumulated size increase of copy is {copied}, exceeding the limit {COPIED_BYTES_MAX}");
        return Err(Error::custom(why));
    }
    if path.count() + depth(value) > DEPTH_MAX { Err(Error::custom("exceeded max depth")) } else { Ok(()) }
}

fn depth(value: &serde_json::Value) -> usize {
    match value {
        serde_json::Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        serde_json::Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json;

    #[test]
    fn a_patch_cannot_grow_an_object_without_bounds() {
        let refusal =
            |operations: Value| patched(&json!({"a": ["x".repeat(100)]}), &operations).unwrap_err().to_string();
        let doubling = vec![json!({"op": "copy", "from": "/a", "path": "/a/-"}); 40];
        assert!(refusal(doubling.into()).ends_with("exceeding the limit 3145728"));
        let nesting = (1..200).map(|depth| json!({"op": "add", "path": "/a".repeat(depth), "value": {}}));
        assert_eq!(refusal(nesting.collect()), "exceeded max depth");
    }
}
