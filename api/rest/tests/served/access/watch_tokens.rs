//! Open watches end with their token, and without an error.

use std::time::Duration;

use api_json::{Value, json};
use axum::body::Body;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::StreamExt;
use http::Request;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::Instant;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tower::ServiceExt;

use super::{DEFAULT, RBAC, server};
use crate::server::{Server, Watch};

const WATCH: &str = "/api/v1/namespaces/default/configmaps?watch=1&timeoutSeconds=31536000";
/// 2027-01-15T08:00:00Z
pub(super) const START_S: i64 = 1_800_000_000;

/// A wall clock that follows tokio's, also while that is paused.
fn clock_us() -> i64 {
    thread_local!(static START: Instant = Instant::now());
    START_S * 1_000_000 + START.with(|start| start.elapsed().as_micros() as i64)
}

pub(super) fn elapsed_s() -> i64 {
    clock_us() / 1_000_000 - START_S
}

impl Server {
    /// With the clock of these tests, and every user a `cluster-admin`.
    pub(super) async fn for_watches(&self) -> Self {
        let binding = json!({
            "metadata": {"name": "all"}, "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
            "subjects": [{"kind": "Group", "name": "system:authenticated"}],
        });
        self.post(&format!("{RBAC}/clusterrolebindings"), &binding).await.ok();
        self.member(self.store.clone(), |config| config.now_us = clock_us).await
    }

    async fn watch_with(&self, token: &str, headers: &[(&str, &str)], patience_s: u64) -> Watch {
        let mut request = Request::get(WATCH).header("authorization", format!("Bearer {token}"));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Body::empty()).unwrap();
        let response = self.api.clone().router().oneshot(request).await.unwrap();
        assert_eq!(response.status(), 200);
        Watch::of(response.into_body(), Duration::from_secs(patience_s))
    }

    /// The second at which an idle watch ends. The clock must be paused.
    pub(super) async fn end_of_watch(&self, token: &str) -> i64 {
        assert_eq!(self.watch_with(token, &[], 3600).await.next().await, None);
        elapsed_s()
    }

    async fn create(&self, plural: &str, name: &str) -> Value {
        let mut object = json!({"metadata": {"name": name}});
        if plural == "pods" {
            let containers = json!([{"name": "c", "image": "i"}]);
            object["spec"] = json!({"serviceAccountName": "ci", "containers": containers});
        }
        self.post(&collection(plural), &object).await.ok()
    }

    /// Creates the account `ci`, and returns a token that also needs the object `ci` of a kind.
    async fn token_bound_to(&self, kind: &str) -> String {
        let account = self.create("serviceaccounts", "ci").await;
        if kind == "legacy" {
            let uid = account["metadata"]["uid"].as_str().unwrap();
            let encoded = self.api.token_for_secret("default", "ci", "ci", uid);
            let secret = json!({"metadata": {"name": "ci"}, "data": {"token": encoded}});
            self.post(&collection("secrets"), &secret).await.ok();
            return String::from_utf8(STANDARD.decode(encoded).unwrap()).unwrap();
        }

        let mut spec = json!({"expirationSeconds": 600});
        if !kind.is_empty() {
            self.create(&format!("{}s", kind.to_lowercase()), "ci").await;
            spec["boundObjectRef"] = json!({"kind": kind, "apiVersion": "v1", "name": "ci"});
        }
        let path = format!("{DEFAULT}/serviceaccounts/ci/token");
        let issued = self.post(&path, &json!({"spec": spec})).await.ok();
        issued["status"]["token"].as_str().unwrap().to_owned()
    }
}

fn collection(plural: &str) -> String {
    if plural == "nodes" { "/api/v1/nodes".to_owned() } else { format!("{DEFAULT}/{plural}") }
}

#[tokio::test]
async fn a_watch_delivers_nothing_after_its_tokens_object_is_deleted() {
    for (kind, deleted) in [
        ("", "serviceaccounts"),
        ("Pod", "serviceaccounts"),
        ("Pod", "pods"),
        ("Secret", "secrets"),
        ("Node", "nodes"),
        ("legacy", "secrets"),
        ("legacy", "serviceaccounts"),
    ] {
        let server = server(|_| {}).await.for_watches().await;
        let token = server.token_bound_to(kind).await;
        let as_administrator =
            [("impersonate-user", "root"), ("impersonate-group", "system:masters")];
        let mut watches = [
            server.watch_with(&token, &[], 10).await,
            server.watch_with(&token, &as_administrator, 10).await,
        ];
        let mut idle = server.watch_with(&token, &[], 10).await;

        // A change that leaves the token valid ends nothing.
        let path = format!("{}/ci", collection(deleted));
        let labels = json!({"metadata": {"labels": {"a": "b"}}});
        server.patch(&path, "application/merge-patch+json", &labels).await.ok();
        server.create("configmaps", "before").await;
        for watch in watches.iter_mut().chain([&mut idle]) {
            assert_eq!(watch.names(1).await, ["ADDED before"], "{kind} {deleted}");
        }

        let options = json!({"gracePeriodSeconds": 0});
        let (end, deletion) = tokio::join!(biased; idle.next(), server.delete(&path, &options));
        deletion.ok();
        assert_eq!(end, None, "{kind} {deleted}");

        // These are read only when the change is there, and the name is in use again.
        server.create(deleted, "ci").await;
        server.create("configmaps", "after").await;
        for watch in &mut watches {
            assert_eq!(watch.next().await, None, "{kind} {deleted}");
        }
        assert_eq!(server.code(&token, WATCH).await, 401, "{kind} {deleted}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_watch_ends_when_new_requests_are_refused_as_expired() {
    let server = server(|_| {}).await.for_watches().await;
    let token = server.token_bound_to("").await;
    let issued_s = elapsed_s();
    // Ten minutes, and the leeway.
    assert_eq!(server.end_of_watch(&token).await - issued_s, 661);
    assert_eq!(server.code(&token, WATCH).await, 401);
}

#[tokio::test(start_paused = true)]
async fn a_watch_ends_a_minute_after_its_account_began_to_terminate() {
    let server = server(|_| {}).await.for_watches().await;
    let token = server.token_bound_to("").await;
    let path = format!("{DEFAULT}/serviceaccounts/ci");
    let held = json!({"metadata": {"finalizers": ["a.test/hold"]}});
    server.patch(&path, "application/merge-patch+json", &held).await.ok();
    let options = json!({});
    let deleted_s = elapsed_s();
    let (end_s, _) =
        tokio::join!(biased; server.end_of_watch(&token), server.delete(&path, &options));
    assert_eq!(end_s - deleted_s, 61);
}

#[tokio::test(start_paused = true)]
async fn a_watch_ends_with_its_bootstrap_token() {
    const TOKEN: &str = "abcdef.0123456789abcdef";
    const SECRETS: &str = "/api/v1/namespaces/kube-system/secrets";
    let server = server(|_| {}).await.for_watches().await;
    let data = json!({
        "token-id": "abcdef", "token-secret": "0123456789abcdef",
        "usage-bootstrap-authentication": "true", "expiration": "2027-01-15T08:05:00Z",
    });
    let metadata = json!({"name": "bootstrap-token-abcdef"});
    let secret =
        json!({"metadata": metadata, "type": "bootstrap.kubernetes.io/token", "stringData": data});

    server.post(SECRETS, &secret).await.ok();
    let mut watch = server.watch_with(TOKEN, &[], 10).await;
    server.delete(&format!("{SECRETS}/bootstrap-token-abcdef"), &json!({})).await.ok();
    assert_eq!(watch.next().await, None);

    server.post(SECRETS, &secret).await.ok();
    assert_eq!(server.end_of_watch(TOKEN).await, 300);
}

#[tokio::test]
async fn a_websocket_is_closed_when_its_account_is_deleted() {
    let server = server(|_| {}).await.for_watches().await;
    let token = server.token_bound_to("").await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let router = server.api.clone().router();
    tokio::spawn(async move { axum::serve(listener, router).await });

    let mut request = format!("ws://{address}{WATCH}").into_client_request().unwrap();
    request.headers_mut().insert("authorization", format!("Bearer {token}").parse().unwrap());
    let stream = TcpStream::connect(address).await.unwrap();
    let (mut socket, _) = tokio_tungstenite::client_async(request, stream).await.unwrap();
    let mut next = async || {
        tokio::time::timeout(Duration::from_secs(10), socket.next())
            .await
            .unwrap()
            .unwrap()
            .unwrap()
    };

    server.create("configmaps", "before").await;
    assert!(next().await.to_text().unwrap().contains("before"));
    server.delete(&format!("{DEFAULT}/serviceaccounts/ci"), &json!({})).await.ok();
    server.create("configmaps", "after").await;
    assert_eq!(next().await, Message::Close(None));
}
