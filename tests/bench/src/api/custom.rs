//! Custom resources whose objects are shaped like the benchmark's pods.

use std::time::Instant;

use anyhow::Result;
use serde_json::{Map, Value, json};
use tests_e2e::Client;

use super::binding::pod_spec;
use super::load::{load, wait_for};

pub(crate) const OBJECTS: &str = "/apis/bench.example/v1/namespaces/default/widgets";
pub(crate) const TYPE: &str = r#""apiVersion":"bench.example/v1","kind":"Widget""#;

/// Creates the definition of [`OBJECTS`].
pub(crate) async fn define(client: &Client) -> Result<()> {
    define_kind(client, "bench.example", "Widget").await
}

/// Creates many definitions. Measures until discovery lists them all, and the first OpenAPI
/// documents after that.
pub(super) async fn define_many(
    clients: &[Client],
    servers: &[i32],
    count: usize,
) -> Result<Value> {
    let (begun, groups) = (Instant::now(), count.div_ceil(10));
    let mut measured = load(clients, servers, 10, groups * 10, |client, number| async move {
        define_kind(&client, &format!("g{}.example", number / 10), &format!("Kind{}", number % 10))
            .await
    })
    .await?;
    for group in 0..groups {
        wait_for(&clients[0], &format!("/apis/g{group}.example/v1"), |list| {
            list["resources"][9].is_object()
        })
        .await?;
    }
    measured["served_s"] = begun.elapsed().as_secs_f64().into();
    for (name, path) in [("apis_ms", "/apis"), ("v3_ms", "/openapi/v3"), ("v2_ms", "/openapi/v2")] {
        let sent = Instant::now();
        clients[0].get(path).await?.ok()?;
        measured[name] = (sent.elapsed().as_secs_f64() * 1e3).into();
    }
    Ok(measured)
}

async fn define_kind(client: &Client, group: &str, kind: &str) -> Result<()> {
    let plural = kind.to_lowercase() + "s";
    let schema = json!({"openAPIV3Schema": schema_of(&json!({"spec": pod_spec("")}))});
    let spec = json!({
        "group": group, "scope": "Namespaced", "names": {"kind": kind, "plural": plural},
        "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
    });
    let definition = json!({"metadata": {"name": format!("{plural}.{group}")}, "spec": spec});
    client.post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", &definition).await?.ok()
}

fn schema_of(example: &Value) -> Value {
    match example {
        Value::Object(fields) => {
            let properties: Map<_, _> =
                fields.iter().map(|(name, value)| (name.clone(), schema_of(value))).collect();
            json!({"type": "object", "properties": properties})
        }
        Value::Array(items) => json!({"type": "array", "items": schema_of(&items[0])}),
        Value::Number(_) => json!({"type": "integer"}),
        _ => json!({"type": "string"}),
    }
}
