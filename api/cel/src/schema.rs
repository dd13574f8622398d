//! The types of OpenAPI schemas, with the bounds that Kubernetes assumes.

use std::collections::BTreeMap;

use api_json::{Text, Value};

use crate::types::Type;

/// The largest request without two brackets: it bounds what names no maximum.
const CONTENT_BYTES_MAX: u64 = (3 << 20) - 2;
/// `maxLength` counts characters, of up to four bytes.
const CHARACTER_BYTES_MAX: u64 = 4;

impl Type {
    /// The type of a structural schema's values. A resource also has `apiVersion`, `kind`, and the names in `metadata`.
    pub fn from_schema(schema: &Value, is_resource: bool) -> Self {
        declare(schema, is_resource).0
    }
}

/// The type, and the bytes of its shortest value as JSON.
fn declare(schema: &Value, is_resource: bool) -> (Type, u64) {
    let bound = |keyword: &str, item_bytes: u64| schema[keyword].as_u64().unwrap_or(CONTENT_BYTES_MAX / item_bytes);
    match (schema["type"].as_str().unwrap_or_default(), schema["format"].as_str().unwrap_or_default()) {
        ("boolean", _) => (Type::Bool, 4),
        ("integer", _) => (Type::Int, 1),
        ("number", _) => (Type::Double, 1),
        ("string", "byte") => (Type::Bytes.bounded(bound("maxLength", 1)), 2),
        ("string", "duration") => (Type::Duration, 3),
        ("string", "date") => (Type::Timestamp, 12),
        ("string", "date-time") => (Type::Timestamp, 21),
        ("string", _) => (Type::String.bounded(string_bytes_max(schema)), 2),
        ("array", _) => {
            let (item, bytes) = declare(&schema["items"], false);
            let is_unordered = matches!(schema["x-kubernetes-list-type"].as_str(), Some("set" | "map"));
            let keys = is_unordered.then(|| strings(&schema["x-kubernetes-list-map-keys"]).map(Text::from).collect());
            (Type::List(item.into(), keys).bounded(bound("maxItems", bytes + 1)), 2)
        }
        ("object", _) if schema["additionalProperties"].is_object() => {
            let (value, bytes) = declare(&schema["additionalProperties"], false);
            (Type::map(Type::String, value).bounded(bound("maxProperties", bytes + 6)), 2)
        }
        ("object", _) => object(schema, is_resource || schema["x-kubernetes-embedded-resource"] == true),
        _ => (Type::Dyn.bounded(string_bytes_max(schema)), 1),
    }
}

fn strings(list: &Value) -> impl Iterator<Item = &str> {
    list.as_array().into_iter().flatten().filter_map(Value::as_str)
}

fn string_bytes_max(schema: &Value) -> u64 {
    let declared = schema["maxLength"].as_u64().map(|length| length.saturating_mul(CHARACTER_BYTES_MAX));
    declared.or_else(|| strings(&schema["enum"]).map(|text| text.len() as u64).max()).unwrap_or(CONTENT_BYTES_MAX)
}

fn object(schema: &Value, is_resource: bool) -> (Type, u64) {
    let properties = &schema["properties"];
    let declared =
        properties.as_object().into_iter().flatten().map(|(name, schema)| (name.as_str(), declare(schema, false)));
    let declared: BTreeMap<_, _> = declared.collect();
    let required = strings(&schema["required"]).filter(|name| properties[*name].get("default").is_none());
    // Two quotes, a colon and a comma for each field.
    let bytes = required.filter_map(|name| Some(name.len() as u64 + 4 + declared.get(name)?.1)).sum::<u64>();
    let mut fields: BTreeMap<_, _> = declared.into_iter().map(|(name, (ty, _))| (name, ty)).collect();
    if is_resource {
        let string = |among: &Value, name: &'static str| (name, Type::String.bounded(string_bytes_max(&among[name])));
        let names = ["name", "generateName"].map(|name| string(&properties["metadata"]["properties"], name));
        fields.extend([
            string(properties, "apiVersion"),
            string(properties, "kind"),
            ("metadata", Type::object("object", names)),
        ]);
    }
    (Type::object("object", fields), 2 + bytes.min(CONTENT_BYTES_MAX))
}
