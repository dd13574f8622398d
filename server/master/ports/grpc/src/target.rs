//! Mistakes in the target of a call of `Objects`.
//!
//! REST answers a wrong path with 404 or 405. As NOT_FOUND that would tell a program that its
//! object is gone. So after such a failure, the target is compared with the resources that are
//! served.

use api_json::Value;
use api_proto::v1;
use axum::Router;
use axum::response::Response;
use http::Method;
use tonic::{Code, Status};

use crate::rest_call::{RestCall, failure, invalid, parse, read};
use crate::status::is_wrong_path;

/// Whether a call on a namespaced resource may leave out the namespace.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Namespace {
    Required,
    /// Without one, it reads all namespaces.
    Optional,
}

/// Sends a call to its target.
pub(super) async fn send(
    api: &Router,
    call: RestCall,
    method: Method,
    target: &v1::ObjectRef,
    namespace: Namespace,
) -> Result<Response, Status> {
    let discovery = call.with_same_credentials();
    match call.send(api, method, target).await {
        Err(refusal) => Err(Box::pin(explain(api, discovery, target, namespace, refusal)).await),
        sent => sent,
    }
}

/// The mistake in the target that has caused a refusal, or else that refusal.
pub(super) async fn explain(
    api: &Router,
    discovery: RestCall,
    target: &v1::ObjectRef,
    namespace: Namespace,
    refusal: Status,
) -> Status {
    let lacks_namespace = namespace == Namespace::Required && target.namespace.is_empty();
    let is_wrong_path = is_wrong_path(&refusal);
    // A user with rights in one namespace has none without it.
    let may_follow =
        matches!(refusal.code(), Code::NotFound | Code::Unimplemented | Code::PermissionDenied);
    if !(is_wrong_path || (lacks_namespace && may_follow)) {
        return refusal;
    }

    let v1::ObjectRef { api_version, resource, .. } = target;
    match is_namespaced(api, discovery, target).await {
        Ok(Some(true)) if lacks_namespace => {
            invalid(format!("target.namespace is required, because {resource} are namespaced"))
        }
        Ok(Some(false)) if !target.namespace.is_empty() => invalid(format!(
            "target.namespace must be empty, because {resource} are not namespaced"
        )),
        Ok(None) if is_wrong_path => {
            let message = format!(
                "the resource {resource:?} is not served in {api_version:?}; Discover lists those \
                 that are"
            );
            failure(404, &api_json::json!({"reason": "NotFound", "message": message}))
        }
        _ => refusal,
    }
}

/// `None` if the resource is not served.
async fn is_namespaced(
    api: &Router,
    discovery: RestCall,
    target: &v1::ObjectRef,
) -> Result<Option<bool>, Status> {
    let root = if target.api_version.contains('/') { "apis" } else { "api" };
    let path = format!("/{root}/{}", target.api_version);
    let document: Value = match discovery.send_to(api, Method::GET, &path).await {
        Err(refusal) if refusal.code() == Code::NotFound => return Ok(None),
        response => parse(&read(response?).await?)?,
    };
    let mut resources = document["resources"].as_array().into_iter().flatten();
    let found = resources.find(|resource| resource["name"] == target.resource.as_str());
    Ok(found.map(|resource| resource["namespaced"] == true))
}
