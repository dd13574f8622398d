//! `namespaces/finalize`: sets the finalizers of a namespace's spec. A namespace that is being deleted goes with the last one.

use api_json::Value;
use axum::response::Response;
use http::{Method, StatusCode};

use crate::handlers::decode;
use crate::handlers::update::{self, Change};
use crate::request::{Context, RequestBody};
use crate::response::json;
use crate::storage::write::Written;
use crate::{Api, Status};

pub(super) async fn serve(
    api: &Api,
    context: &Context,
    method: &Method,
    name: &str,
    body: &RequestBody,
) -> Result<Response, Status> {
    if *method != Method::PUT {
        return Err(Status::method_not_allowed());
    }
    let sent = decode::of_type("io.k8s.api.core.v1.Namespace", body)?;
    let written = finalize(api, context, name, sent["spec"]["finalizers"].clone()).await?;
    Ok(json(StatusCode::OK, written.bytes, &[]))
}

/// Sets the finalizers of a namespace's spec.
pub(crate) async fn finalize(api: &Api, context: &Context, name: &str, finalizers: Value) -> Result<Written, Status> {
    let make = |old: &Value| {
        let mut new = old.clone();
        new["spec"]["finalizers"] = if finalizers.is_array() { finalizers.clone() } else { Value::Array(Vec::new()) };
        Ok(new)
    };
    update::run(api, context, name, Change { subresource: "finalize", make: &make, tracked: false, is_patch: false })
        .await
}
