//! Webhooks, policies, aggregated APIs and proxies. Every server that is dialled is a router in
//! this process.

mod aggregation;
mod connections;
mod policies;
mod webhooks;

use std::sync::Arc;

use api_json::{Value, json};
use api_rest::outbound::{InProcess, Peer};
use axum::extract::Request;
use axum::{Json, Router};

use crate::server::{Answer, Server};

const REGISTRATION: &str = "/apis/admissionregistration.k8s.io/v1";
const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";
const MERGE: &str = "application/merge-patch+json";

async fn dialling(peers: Router) -> Server {
    let first = Server::new().await;
    first.member(first.store.clone(), |config| config.dialer = Arc::new(InProcess(peers))).await
}

/// Runs the controllers for the rest of the test, and returns the API of their member.
async fn run_controllers(server: &Server) -> Arc<api_rest::Api> {
    let leader =
        server.member(server.store.clone(), |config| config.access.stores_defaults = true).await;
    let api = leader.api.clone();
    tokio::spawn(async move { leader.api.run_extension_controllers(None).await });
    api
}

/// Waits until an object of a collection meets a condition.
async fn until(
    server: &Server,
    collection: &str,
    name: &str,
    holds: impl Fn(&Value) -> bool,
) -> Value {
    let mut watch =
        server.watch(&format!("{collection}?watch=1&fieldSelector=metadata.name={name}")).await;
    loop {
        let event = watch.next().await.unwrap();
        if holds(&event["object"]) {
            return event["object"].clone();
        }
    }
}

/// Answers with the request.
async fn echo(request: Request) -> Json<Value> {
    let (peer, headers) = (request.extensions().get::<Peer>().unwrap(), request.headers());
    let values = |name| {
        headers
            .get_all(name)
            .iter()
            .map(|value| value.to_str().unwrap())
            .collect::<Vec<_>>()
            .join(",")
    };
    let headers: Value = headers.keys().map(|name| (name.as_str(), values(name))).collect();
    let certificate = peer.tls.as_ref().map(|tls| format!("{:?}", tls.certificate));
    let url = format!("{}{}", peer.authority(), request.uri());
    Json(
        json!({"url": url, "node": peer.node, "certificate": certificate, "headers": headers, "isClaimed": peer.is_claimed}),
    )
}

/// A Service whose port 443 is port 8443 of one endpoint, which claims to be the pod `web`.
async fn service(server: &Server, name: &str, address: &str) {
    let service =
        json!({"metadata": {"name": name}, "spec": {"ports": [{"name": "main", "port": 443}]}});
    server.post("/api/v1/namespaces/default/services", &service).await.ok();
    let slice = json!({
        "metadata": {"name": name, "labels": {"kubernetes.io/service-name": name}},
        "addressType": "IPv4", "ports": [{"name": "main", "port": 8443}],
        "endpoints": [{"addresses": [address], "nodeName": "n1", "targetRef": {"kind": "Pod", "name": "web"}}],
    });
    server.post("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", &slice).await.ok();
}

fn merged(mut object: Value, patch: &Value) -> Value {
    api_schema::patch::merge::apply(&mut object, patch).unwrap();
    object
}

fn rules(resource: &str) -> Value {
    json!([{"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": [resource]}])
}

async fn create_config_map(server: &Server) -> Answer {
    server
        .post(
            CONFIG_MAPS,
            &json!({"metadata": {"name": "c", "labels": {"app": "a"}}, "data": {"log": ""}}),
        )
        .await
}

#[track_caller]
fn assert_answer(answer: &Answer, code: u16, part: &str) {
    let body = String::from_utf8_lossy(&answer.body);
    assert!(
        answer.code == code && body.contains(part),
        "{} {body}, not {code} with {part}",
        answer.code
    );
}
