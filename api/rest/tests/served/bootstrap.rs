//! Bootstrap objects: created again after a manager ended half-way, and corrected when they are
//! changed.

use std::time::{Duration, Instant};

use api_json::json;
use bytes::Bytes;
use http::{Method, StatusCode};
use raft_state::store::Store;
use raft_state::{Action, Command, Expect, ObjectCommand, Outcome};

use crate::server::Server;

const SERVICE: &str = "/api/v1/namespaces/default/services/kubernetes";
const CLAIM: &str = "/apis/networking.k8s.io/v1/ipaddresses/10.96.0.1";

/// Deletes an object in the store, past the API: what was allocated for it stays.
async fn remove(server: &Server, key: &'static str) {
    let key = Bytes::from_static(key.as_bytes());
    let command = ObjectCommand { key, epoch: None, expect: Expect::Any, action: Action::Delete };
    let deadline = Instant::now() + Duration::from_secs(5);
    let outcomes = server.store.propose(vec![Command::Object(command)], deadline).await;
    assert!(matches!(outcomes.as_deref(), Ok([Outcome::Done { .. }])), "{outcomes:?}");
}

#[tokio::test]
async fn an_address_without_its_service_is_released_by_the_next_manager() {
    let server = Server::new().await;
    remove(&server, "/registry/core/services/default/kubernetes").await;
    assert_eq!(server.get(SERVICE).await.code, StatusCode::NOT_FOUND);
    let before = server.get(CLAIM).await.ok();

    let next = Server::over(server.store.clone(), server.store).await;
    assert_eq!(next.get(SERVICE).await.ok()["spec"]["clusterIP"], "10.96.0.1");
    assert_ne!(
        next.get(CLAIM).await.ok()["metadata"]["uid"],
        before["metadata"]["uid"],
        "the claim is its own"
    );
}

#[tokio::test]
async fn bootstrap_objects_are_corrected_once() {
    let server = Server::new().await;
    let merge = "application/merge-patch+json";
    let changed = json!({
        "metadata": {"labels": {"component": null}},
        "spec": {"selector": {"app": "mine"}, "type": "NodePort", "ports": [{"name": "other", "port": 444}]},
    });
    assert_eq!(server.patch(SERVICE, merge, &changed).await.code, StatusCode::OK);
    let class = "/apis/scheduling.k8s.io/v1/priorityclasses/system-node-critical";
    remove(&server, "/registry/scheduling.k8s.io/priorityclasses/system-node-critical").await;

    server.keep().await.expect("nothing is in the way");
    let service = server.get(SERVICE).await.ok();
    assert_eq!(
        service["metadata"]["labels"],
        json!({"component": "apiserver", "provider": "kubernetes"})
    );
    assert_eq!(
        (&service["spec"]["type"], &service["spec"]["selector"]),
        (&json!("ClusterIP"), &json!(null))
    );
    assert_eq!(
        service["spec"]["ports"],
        json!([{"name": "https", "port": 443, "protocol": "TCP", "targetPort": 6443}])
    );
    assert_eq!(server.get(class).await.ok()["value"], 2_000_001_000);

    let revision = server.store.snapshot().revision();
    server.keep().await.expect("nothing is in the way");
    assert_eq!(
        server.store.snapshot().revision(),
        revision,
        "a write without a change calls for the next"
    );
}

#[tokio::test]
async fn system_priority_classes_cannot_be_deleted() {
    let server = Server::new().await;
    let classes = "/apis/scheduling.k8s.io/v1/priorityclasses";
    for name in ["system-node-critical", "system-cluster-critical"] {
        let path = format!("{classes}/{name}");
        let expected = format!(
            "priorityclasses.scheduling.k8s.io \"{name}\" is forbidden: this is a system priority class and cannot be deleted"
        );
        let refusal = server.send(Method::DELETE, &path, &[], "").await.refusal();
        assert_eq!(refusal, (403, "Forbidden".to_owned(), expected));
        server.get(&path).await.ok();
    }
    server.post(classes, &json!({"metadata": {"name": "mine"}, "value": 5})).await.ok();
    server.send(Method::DELETE, &format!("{classes}/mine"), &[], "").await.ok();
}
