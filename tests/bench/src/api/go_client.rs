//! Creates and gets by a client of Go's `net/http`, which takes more of the shared processors than ours.

use std::path::Path;

use anyhow::{Context, Result};
use serde_json::{Value, json};

use super::load::Meter;
use super::measured_api::{MeasuredApi, POD_TYPE, PODS, object};
use crate::programs::output;

/// Measures half as many requests as our own client sends; `Null` without Go.
pub(super) async fn measure(api: &MeasuredApi<'_>) -> Result<Value> {
    let folder = tempfile::tempdir()?;
    let program = folder.path().join("load");
    if !tests_e2e::go::build(&Path::new(env!("CARGO_MANIFEST_DIR")).join("go"), ".", &program) {
        return Ok(Value::Null);
    }
    let (program, pods) = (program.to_str().context("a path that is no UTF-8")?, api.args.pods.div_ceil(2));
    let run = async |count: usize, request: String, body: String| {
        let mut args = vec![format!("-count={count}"), format!("-path={request}"), format!("-body={body}")];
        args.extend([format!("-objects={pods}"), format!("-workers={}", api.args.workers)]);
        args.extend(api.go_credentials.iter().cloned());
        args.extend(api.clients.iter().map(|client| client.address().to_string()));
        let meter = Meter::start(&api.pids())?;
        let printed = output(program, &args.iter().map(String::as_str).collect::<Vec<_>>()).await?;
        let mut measured: Value = serde_json::from_str(&printed)?;
        measured["cpu_us"] = meter.stop(count)?["cpu_us"].take();
        anyhow::Ok(measured)
    };
    let spec = super::binding::pod_spec("nobody").to_string();
    let create = run(pods, PODS.to_owned(), object(POD_TYPE, "go-{n}", 0, &spec)).await?;
    let get = run(api.args.gets.div_ceil(2), format!("{PODS}/go-{{n}}"), String::new()).await?;
    Ok(json!({"create": create, "get": get}))
}
