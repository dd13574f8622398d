//! The node's traffic with the API beside pods and its Node: events, and caches of what pods read.
//!
//! The caches let containers restart while no master answers.

use api_json::Value;
use api_types::authentication::TokenRequest;
use api_types::core::Pod;
use api_types::meta::DeleteOptions;
use api_types::{MapOf, View, typed};

pub mod events;
pub mod services;
pub mod sources;

/// The path of a core resource in the namespace of a pod, such as `pods/web`.
pub fn path_beside(pod: &Pod, resource: &str) -> String {
    format!("/api/v1/namespaces/{}/{resource}", pod.metadata().namespace())
}

pub fn pod_path(pod: &Pod) -> String {
    path_beside(pod, &format!("pods/{}", pod.metadata().name()))
}

/// Removes a pod from the API at once, but no successor of the same name.
pub async fn delete_pod(client: &api_kube::Client, pod: &Pod) -> Result<Value, api_kube::Error> {
    let options =
        typed!(DeleteOptions { grace_period_seconds: 0, preconditions: { uid: uid(pod) } });
    client.delete(&pod_path(pod), options.json()).await
}

pub fn uid(pod: &Pod) -> &str {
    pod.metadata().uid()
}

/// Copies of a map's keys and values.
pub fn owned_entries(map: &MapOf<String>) -> impl Iterator<Item = (String, String)> {
    map.iter().map(|(key, value)| (key.to_owned(), value.to_owned()))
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
pub fn account_path(pod: &Pod) -> String {
    path_beside(pod, &format!("serviceaccounts/{}", pod.spec().service_account_name()))
}

/// The answered TokenRequest for a token that is bound to a pod. The empty audience is the API's.
pub async fn request_token(
    client: &api_kube::Client,
    pod: &Pod,
    audience: &str,
    expiration_seconds: Option<i64>,
) -> Result<TokenRequest, api_kube::Error> {
    let audiences: Vec<_> = [audience].into_iter().filter(|name| !name.is_empty()).collect();
    let request = typed!(TokenRequest {
        api_version: "authentication.k8s.io/v1",
        kind: "TokenRequest",
        spec: {
            audiences,
            expiration_seconds,
            bound_object_ref: { api_version: "v1", kind: "Pod", name: pod.metadata().name(), uid: uid(pod) },
        },
    });
    client
        .create(&format!("{}/token", account_path(pod)), request.json())
        .await
        .map(TokenRequest::from_json)
}
