//! A custom resource whose objects are shaped like the benchmark's pods.

use anyhow::Result;
use serde_json::{Map, Value, json};
use tests_e2e::Client;

use super::binding::pod_spec;

pub(super) const OBJECTS: &str = "/apis/bench.example/v1/namespaces/default/widgets";
pub(super) const TYPE: &str = r#""apiVersion":"bench.example/v1","kind":"Widget""#;

/// Creates its definition.
pub(super) async fn define(client: &Client) -> Result<()> {
    let schema = json!({"openAPIV3Schema": schema_of(&json!({"spec": pod_spec("")}))});
    let spec = json!({
        "group": "bench.example", "scope": "Namespaced", "names": {"kind": "Widget", "plural": "widgets"},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
    });
    let definition = json!({"metadata": {"name": "widgets.bench.example"}, "spec": spec});
    client.post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", &definition).await?.ok()
}

fn schema_of(example: &Value) -> Value {
    match example {
        Value::Object(fields) => {
            let properties: Map<_, _> = fields.iter().map(|(name, value)| (name.clone(), schema_of(value))).collect();
            json!({"type": "object", "properties": properties})
        }
        Value::Array(items) => json!({"type": "array", "items": schema_of(&items[0])}),
        Value::Number(_) => json!({"type": "integer"}),
        _ => json!({"type": "string"}),
    }
}
