//! The node's traffic with the API beside pods and its Node: events, and caches of what pods read.
//!
//! The caches let containers restart while no master answers.

pub mod events;
pub mod services;
pub mod sources;

use api_json::{Value, json};
use api_kinds::path::text;

/// The path of a core resource in the namespace of `object`, such as `pods/web`.
pub fn path_beside(object: &Value, resource: &str) -> String {
    format!("/api/v1/namespaces/{}/{resource}", text(&object["metadata"], "namespace"))
}

pub fn pod_path(pod: &Value) -> String {
    path_beside(pod, &format!("pods/{}", text(&pod["metadata"], "name")))
}

/// Removes a pod from the API at once, but no successor of the same name.
pub async fn delete_pod(client: &api_kube::Client, pod: &Value) -> Result<Value, api_kube::Error> {
    client.delete(&pod_path(pod), &json!({"gracePeriodSeconds": 0, "preconditions": {"uid": uid(pod)}})).await
}

pub fn uid(object: &Value) -> &str {
    text(&object["metadata"], "uid")
}

/// The object that a change of a collection of one leaves; null when there is none.
pub fn single(change: api_kube::Change) -> Value {
    match change {
        api_kube::Change::Replaced(mut all) => all.pop().unwrap_or_default(),
        api_kube::Change::Applied(object) => object,
        api_kube::Change::Deleted(_) => Value::Null,
    }
}

/// The path of a pod's ServiceAccount.
pub fn account_path(pod: &Value) -> String {
    path_beside(pod, &format!("serviceaccounts/{}", text(&pod["spec"], "serviceAccountName")))
}

pub fn pod_reference(pod: &Value) -> Value {
    json!({"apiVersion": "v1", "kind": "Pod", "name": pod["metadata"]["name"], "uid": uid(pod)})
}

/// The answered TokenRequest for a token that is bound to a pod. The empty audience is the API's.
pub async fn request_token(
    client: &api_kube::Client,
    pod: &Value,
    audience: &str,
    expiration_seconds: &Value,
) -> Result<Value, api_kube::Error> {
    let audiences: Vec<_> = [audience].into_iter().filter(|name| !name.is_empty()).collect();
    let spec =
        json!({"audiences": audiences, "expirationSeconds": expiration_seconds, "boundObjectRef": pod_reference(pod)});
    let request = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec});
    client.create(&format!("{}/token", account_path(pod)), &request).await
}
