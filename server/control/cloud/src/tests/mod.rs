//! The controllers over the real API, on tokio's paused clock: a sleep ends when all work is done.

mod local;
mod provider;

use std::sync::Arc;
use std::time::{Duration, Instant};

use api_json::{Value, json};
use api_kinds::registry;
use api_rest::loopback::{Address, Caller, Verb};
use api_rest::token::{PublicKey, TokenKeys};
use api_rest::{Api, Config, Identity};
use raft_state::store::Store;
use tests_solo::{Solo, TestKeyring};

/// Several passes of every controller.
const SETTLING: Duration = Duration::from_secs(2);

struct NoTokens;

impl TokenKeys for NoTokens {
    fn sign(&self, _key_id: &str, _message: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    fn verify(&self, _key_id: &str, _message: &[u8], _signature: &[u8]) -> bool {
        false
    }

    fn public(&self) -> &[PublicKey] {
        &[]
    }
}

/// Objects are named `plural/name`, and live in the namespace `test`, or `plural/namespace/name`.
struct TestCluster {
    store: Arc<dyn Store>,
    api: Arc<Api>,
}

impl TestCluster {
    async fn new() -> Self {
        let store: Arc<dyn Store> = Solo::new();
        let api = Api::new(
            store.clone(),
            Config::new(Arc::new(TestKeyring), Arc::new(NoTokens), String::new()),
        );
        let cluster = Self { store, api };
        cluster.create("namespaces/test", json!({})).await;
        // Events about nodes are in this one.
        cluster.create("namespaces/default", json!({})).await;
        cluster.create("serviceaccounts/default", json!({})).await;
        cluster
    }

    /// Sends a request, and lets the controllers act on it.
    async fn call(&self, path: &str, verb: Verb) {
        let caller = Caller {
            identity: Identity::new("admin", vec!["system:masters".to_owned()]),
            manager: "test".to_owned(),
            epoch: None,
            // Of the real clock, and the paused one runs ahead of that.
            deadline: Instant::now() + Duration::from_secs(3600),
            trusted: false,
        };
        let answer = self.api.call(&caller, &address(path), verb).await;
        assert_eq!(answer.map(drop).map_err(|status| status.message), Ok(()), "{path}");
        tokio::time::sleep(SETTLING).await;
    }

    async fn create(&self, path: &str, mut object: Value) {
        object["metadata"]["name"] = address(path).name.into();
        self.call(path, Verb::Create(object)).await;
    }

    async fn patch(&self, path: &str, patch: Value) {
        let subresource = if patch["status"].is_object() { "status" } else { "" };
        self.call(path, Verb::Merge { subresource, patch, at: None }).await;
    }

    async fn delete(&self, path: &str) {
        self.call(
            path,
            Verb::Delete { uid: None, at: None, grace_period_s: Some(0), propagation: None },
        )
        .await;
    }

    fn list(&self, plural: &str) -> Vec<Value> {
        let (snapshot, prefix) = (self.store.snapshot(), format!("/registry/core/{plural}/"));
        snapshot
            .range(prefix.as_bytes(), None)
            .map(|entry| api_json::from_slice(&entry.value()).unwrap())
            .collect()
    }

    /// An object; null when it does not exist.
    fn get(&self, path: &str) -> Value {
        let Address { plural, name, .. } = address(path);
        self.list(plural)
            .into_iter()
            .find(|object| object["metadata"]["name"] == *name)
            .unwrap_or_default()
    }

    /// Creates the ready node `n<number>`, at 192.0.2.`number`.
    async fn add_node(&self, number: u8, mut spec: Value) {
        spec["podCIDR"] = format!("10.42.{number}.0/24").into();
        let status = json!({
            "addresses": [{"type": "InternalIP", "address": format!("192.0.2.{number}")}],
            "conditions": [{"type": "Ready", "status": "True"}],
        });
        self.create(&format!("nodes/n{number}"), json!({"spec": spec, "status": status})).await;
    }

    async fn set_ready(&self, node: &str, status: &str) {
        let patch = json!({"status": {"conditions": [{"type": "Ready", "status": status}]}});
        self.patch(&format!("nodes/{node}"), patch).await;
    }

    async fn add_balancer(&self, name: &str, port: u16, mut spec: Value) {
        spec["type"] = "LoadBalancer".into();
        spec["ports"] = json!([{"port": port}]);
        self.create(&format!("services/{name}"), json!({"spec": spec})).await;
    }

    /// The addresses in a Service's status.
    fn ips(&self, name: &str) -> Vec<String> {
        let service = self.get(&format!("services/{name}"));
        let ingress = service["status"]["loadBalancer"]["ingress"].as_array().into_iter().flatten();
        ingress.map(|point| point["ip"].as_str().unwrap().to_owned()).collect()
    }

    /// The messages of the events about an object.
    fn warnings(&self, name: &str) -> Vec<String> {
        let events =
            self.list("events").into_iter().filter(|event| event["involvedObject"]["name"] == name);
        events.map(|event| event["message"].as_str().unwrap().to_owned()).collect()
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        assert!(
            std::thread::panicking() || panic_boundary::on_this_thread() == 0,
            "a panic was contained"
        );
    }
}

fn address(path: &str) -> Address {
    let (plural, name) = path.split_once('/').unwrap();
    let kind = registry::KINDS.iter().find(|kind| kind.plural == plural).unwrap();
    let default = if kind.namespaced() { "test" } else { "" };
    let (namespace, name) = name.split_once('/').unwrap_or((default, name));
    Address {
        group: kind.group,
        plural: kind.plural,
        namespace: namespace.to_owned(),
        name: name.to_owned(),
    }
}
