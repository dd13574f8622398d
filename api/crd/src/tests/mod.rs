//! Tests of the crate as a whole: tables of Kubernetes' messages, and laws over random schemas.

mod messages;
mod properties;

use api_json::{Value, json};

/// The schema of a resource with one field, `f`.
fn with_field(schema: &Value) -> Value {
    json!({"type": "object", "properties": {"f": schema}})
}

/// Findings about a definition with this schema.
fn schema_findings(schema: &Value) -> Vec<String> {
    crate::validate_schemas(&definition(schema), None).iter().map(ToString::to_string).collect()
}

fn definition(schema: &Value) -> Value {
    json!({"spec": {"versions": [{"name": "v1", "schema": {"openAPIV3Schema": schema}}]}})
}
