//! Lenient access to fields: a missing or null field is empty.

use api_json::Value;

/// A scalar as a string. YAML reads an unquoted name like `1` or `y` as a number or a boolean.
pub(crate) fn text(value: &Value) -> String {
    match value {
        Value::Number(_) | Value::Bool(_) => value.to_string(),
        _ => value.as_str().unwrap_or_default().to_owned(),
    }
}

pub(crate) fn optional_text(value: &Value) -> Option<String> {
    Some(text(value)).filter(|text| !text.is_empty())
}

pub(crate) fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}
