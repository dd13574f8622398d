//! Requests to a member whose snapshot is old. The clock stands still, so that a member's last
//! confirmation stays recent.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use api_json::{Value, json};
use http::StatusCode;
use raft_state::store::Store;
use tests_solo::{FollowerStore, Solo};

use crate::server::Server;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const MAP: &str = "/api/v1/namespaces/default/configmaps/wanted";
const MERGE: &str = "application/merge-patch+json";

struct Scene {
    store: Arc<Solo>,
    follower: Arc<FollowerStore>,
    server: Server,
}

impl Scene {
    async fn new() -> Self {
        let store = Solo::new();
        let follower = FollowerStore::of(store.clone());
        let server = Server::over(follower.clone(), store.clone()).await;
        Self { store, follower, server }
    }

    async fn create(&self, metadata: Value, data: &str) {
        let mut object = json!({"metadata": metadata, "data": {"v": data}});
        object["metadata"]["name"] = "wanted".into();
        self.server.post(MAPS, &object).await.ok();
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_back_is_written_when_the_snapshot_is_old() {
    let scene = Scene::new().await;
    scene.create(json!({}), "before").await;
    let old = scene.store.snapshot();
    scene.server.patch(MAP, MERGE, &json!({"data": {"v": "after"}})).await.ok();
    scene.follower.lag_at(old);
    let done = scene.server.patch(MAP, MERGE, &json!({"data": {"v": "before"}})).await.ok();
    let now = scene.server.get(MAP).await.ok();
    assert_eq!(now["data"]["v"], "before", "{done}");
    assert_eq!(now["metadata"]["resourceVersion"], done["metadata"]["resourceVersion"]);
}

#[tokio::test(start_paused = true)]
async fn a_recreated_object_is_deleted_when_the_snapshot_is_old() {
    let scene = Scene::new().await;
    scene.create(json!({"finalizers": ["example.com/x"]}), "first").await;
    scene.server.delete(MAP, &json!({})).await.ok();
    let old = scene.store.snapshot();
    scene.server.patch(MAP, MERGE, &json!({"metadata": {"finalizers": null}})).await.ok();
    scene.create(json!({}), "second").await;
    scene.follower.lag_at(old);
    scene.server.delete(MAP, &json!({})).await.ok();
    assert_eq!(scene.server.get(MAP).await.code, StatusCode::NOT_FOUND);
}

#[tokio::test(start_paused = true)]
async fn a_change_is_judged_by_the_object_that_there_is() {
    let scene = Scene::new().await;
    scene.create(json!({}), "first").await;
    scene.server.patch(MAP, MERGE, &json!({"immutable": true})).await.ok();
    let old = scene.store.snapshot();
    scene.server.delete(MAP, &json!({})).await.ok();
    scene.create(json!({}), "second").await;
    scene.follower.lag_at(old);
    scene.server.patch(MAP, MERGE, &json!({"data": {"v": "third"}})).await.ok();
    assert_eq!(scene.server.get(MAP).await.ok()["data"]["v"], "third");
    let tested = json!([{"op": "test", "path": "/data/v", "value": "third"}, {"op": "replace", "path": "/data/v", "value": "4"}]);
    scene.server.patch(MAP, "application/json-patch+json", &tested).await.ok();
}

#[tokio::test(start_paused = true)]
async fn a_released_address_is_free_when_the_snapshot_is_old() {
    let scene = Scene::new().await;
    let services = "/api/v1/namespaces/default/services";
    let service = |name: &str, address: &str| json!({"metadata": {"name": name}, "spec": {"clusterIP": address, "ports": [{"port": 80}]}});
    let first = scene.server.post(services, &service("first", "")).await.ok();
    let address = first["spec"]["clusterIP"].as_str().expect("an address").to_owned();
    let old = scene.store.snapshot();
    scene.server.delete(&format!("{services}/first"), &json!({})).await.ok();
    scene.follower.lag_at(old);
    let second = scene.server.post(services, &service("second", &address)).await.ok();
    assert_eq!(second["spec"]["clusterIP"], address.as_str());
}

#[tokio::test(start_paused = true)]
async fn a_quorum_confirms_only_answers_without_a_write() {
    let scene = Scene::new().await;
    scene.create(json!({}), "1").await;
    let asked = || scene.follower.linearizable_reads.swap(0, Ordering::SeqCst);
    asked();
    scene.server.patch(MAP, MERGE, &json!({"data": {"v": "2"}})).await.ok();
    assert_eq!(asked(), 0, "a write");
    scene.server.patch(MAP, MERGE, &json!({"data": {"v": "2"}})).await.ok();
    assert_eq!(asked(), 1, "nothing to change");
    scene.server.patch(MAP, MERGE, &json!({"data": {"v": 3}})).await.refusal();
    assert_eq!(asked(), 1, "what the object as it was seen speaks against");
    scene.server.delete(MAP, &json!({})).await.ok();
    assert_eq!(asked(), 0, "a deletion");
    scene.server.delete(MAP, &json!({})).await.refusal();
    assert_eq!(asked(), 1, "nothing to delete");
}

#[tokio::test(start_paused = true)]
async fn an_administrators_write_is_not_admitted_by_an_old_state() {
    let namespace = "/api/v1/namespaces/default";
    let quota = json!({"metadata": {"name": "q"}, "status": {"hard": {"pods": "0"}, "used": {"pods": "0"}}});
    let label =
        json!({"metadata": {"labels": {"pod-security.kubernetes.io/enforce": "restricted"}}});
    let pod =
        json!({"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
    for (path, patch, refusal) in
        [("/resourcequotas/q/status", quota, "exceeded quota"), ("", label, "violates PodSecurity")]
    {
        for has_just_started in [true, false] {
            let store = Solo::new();
            let (server, follower) = (
                Server::over(store.clone(), store.clone()).await,
                FollowerStore::of(store.clone()),
            );
            let lagging = server.member(follower.clone(), |_| {}).await;
            server
                .post(
                    &format!("{namespace}/serviceaccounts"),
                    &json!({"metadata": {"name": "default"}}),
                )
                .await
                .ok();
            if !has_just_started {
                lagging.post(MAPS, &json!({"metadata": {"name": "earlier"}})).await.ok();
                tokio::time::advance(Duration::from_millis(500)).await;
            }
            follower.lag_at(store.snapshot());
            server
                .post(&format!("{namespace}/resourcequotas"), &json!({"metadata": {"name": "q"}}))
                .await
                .ok();
            server.patch(&format!("{namespace}{path}"), MERGE, &patch).await.ok();
            let (code, _, message) =
                lagging.post(&format!("{namespace}/pods"), &pod).await.refusal();
            assert!(code == 403 && message.contains(refusal), "{code} {message}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn without_a_quorum_an_administrator_gets_reviews_and_no_writes() {
    let scene = Scene::new().await;
    tokio::time::advance(Duration::from_millis(500)).await;
    scene.follower.is_cut_off.store(true, Ordering::SeqCst);
    scene.server.post("/apis/authentication.k8s.io/v1/selfsubjectreviews", &json!({})).await.ok();
    assert_eq!(scene.server.post(MAPS, &json!({"metadata": {"name": "wanted"}})).await.code, 504);
}
