//! `pods/binding`: sets the node of a pod, once.

use api_json::{Value, json};
use api_kinds::path::{count, entries, remove, text};
use axum::response::Response;
use http::{Method, StatusCode};
use planted_bugs::planted;

use crate::admission::{self, Operation, Request};
use crate::handlers::decode;
use crate::handlers::update::{self, Change};
use crate::request::{Context, RequestBody};
use crate::response::json as respond;
use crate::storage::write::Written;
use crate::{Api, Status};

pub(super) async fn serve(
    api: &Api,
    context: &Context,
    method: &Method,
    name: &str,
    body: &RequestBody,
) -> Result<Response, Status> {
    if *method != Method::POST {
        return Err(Status::method_not_allowed());
    }
    let binding = decode::of_type("io.k8s.api.core.v1.Binding", body)?;
    if binding["metadata"]["name"].as_str().unwrap_or_default() != name {
        return Err(Status::bad_request("name in URL does not match name in Binding object"));
    }
    let node = binding["target"]["name"].as_str().unwrap_or_default();
    if node.is_empty() {
        return Err(Status::unprocessable(format!("Binding {name:?} is invalid: target.name: Required value")));
    }
    carry_out(api, context, name, binding).await?;
    let status = json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": 201});
    Ok(respond(StatusCode::CREATED, status.to_string(), &[]))
}

/// Binds a pod to a node. Refused when it is bound already, is being deleted, or has another uid.
pub(crate) async fn bind(api: &Api, context: &Context, name: &str, uid: &str, node: &str) -> Result<Written, Status> {
    let metadata = json!({"name": name, "namespace": context.namespace, "uid": uid});
    let binding =
        json!({"apiVersion": "v1", "kind": "Binding", "metadata": metadata, "target": {"kind": "Node", "name": node}});
    carry_out(api, context, name, binding).await
}

/// Gives the pod the node, the labels and the annotations of a Binding.
async fn carry_out(api: &Api, context: &Context, name: &str, mut binding: Value) -> Result<Written, Status> {
    admission::admit(api, &Request::subresource(context, Operation::Create, name, "binding"), &mut binding).await?;
    let (uid, node) = (text(&binding["metadata"], "uid"), text(&binding["target"], "name"));
    let now = api_kinds::time::rfc3339(api.now_us());
    let make = |old: &Value| {
        let refuse = |why: &str| Err(Status::conflict_of("pods/binding", name, why));
        if !uid.is_empty() && old["metadata"]["uid"] != uid {
            return refuse(&format!(
                "Precondition failed: UID in precondition: {uid}, UID in object meta: {}",
                old["metadata"]["uid"].as_str().unwrap_or_default()
            ));
        }
        if old["metadata"]["deletionTimestamp"].is_string() {
            return refuse(&format!("pod {name} is being deleted, cannot be assigned to a host"));
        }
        match old["spec"]["nodeName"].as_str() {
            Some(bound) if !bound.is_empty() && !planted!(BindingTwice) => {
                return refuse(&format!("pod {name} is already assigned to node {bound:?}"));
            }
            _ => {}
        }
        if count(&old["spec"], "schedulingGates") > 0 {
            return refuse(&format!("pod {name} has non-empty .spec.schedulingGates"));
        }
        let mut new = old.clone();
        new["spec"]["nodeName"] = node.into();
        for field in ["labels", "annotations"] {
            entries(&binding["metadata"], field).for_each(|(key, value)| new["metadata"][field][key] = value.clone());
        }
        remove(&mut new["status"], "nominatedNodeName");
        let conditions = new["status"]["conditions"].as_array().cloned().unwrap_or_default();
        let mut conditions: Vec<Value> = conditions.into_iter().filter(|c| c["type"] != "PodScheduled").collect();
        conditions
            .push(json!({"type": "PodScheduled", "status": "True", "lastProbeTime": null, "lastTransitionTime": now}));
        new["status"]["conditions"] = conditions.into();
        Ok(new)
    };
    update::run(api, context, name, Change { subresource: "binding", make: &make, tracked: true, is_patch: false })
        .await
}
