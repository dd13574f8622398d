//! Charges of quotas, without the controller that would correct them.

use std::sync::Arc;

use api_json::{Value, json};
use raft_state::store::Store;
use tests_solo::{FollowerStore, Solo};

use crate::server::Server;

const QUOTAS: &str = "/api/v1/namespaces/default/resourcequotas";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";

async fn limit(server: &Server, name: &str, secrets: &str) {
    let status = json!({"hard": {"secrets": secrets}, "used": {"secrets": "0"}});
    let quota = json!({"metadata": {"name": name}, "spec": {"hard": status["hard"]}, "status": status});
    server.post(QUOTAS, &quota).await.ok();
    server.put(&format!("{QUOTAS}/{name}/status"), &quota).await.ok();
}

async fn used(server: &Server) -> Value {
    let quotas = server.get(QUOTAS).await.ok();
    quotas["items"].as_array().unwrap().iter().map(|quota| quota["status"]["used"]["secrets"].clone()).collect()
}

async fn create(server: &Server, name: &str, query: &str) -> u16 {
    server.post(&format!("{SECRETS}?{query}"), &json!({"metadata": {"name": name}})).await.code.as_u16()
}

#[tokio::test]
async fn only_a_stored_object_is_charged() {
    let server = Server::new().await;
    limit(&server, "large", "9").await;
    limit(&server, "small", "2").await;
    for (name, query, code, expected) in [
        ("a", "", 201, "1"),
        ("a", "", 409, "1"),
        ("b", "dryRun=All", 201, "1"),
        ("b", "", 201, "2"),
        ("c", "dryRun=All", 403, "2"),
        ("c", "", 403, "2"),
    ] {
        assert_eq!(
            (create(&server, name, query).await, used(&server).await),
            (code, json!([expected, expected])),
            "{name} {query}"
        );
    }
}

#[tokio::test]
async fn a_lagging_master_cannot_take_room_that_is_gone() {
    for is_atomic in [true, false] {
        let store = Solo::new();
        let follower = FollowerStore::of(store.clone());
        let server = Server::over(store.clone(), store.clone()).await;
        let lagging =
            server.member(follower.clone(), |config| config.all_know_atomic_writes = Arc::new(move || is_atomic)).await;
        limit(&server, "small", "2").await;
        assert_eq!(create(&lagging, "a", "").await, 201);
        follower.lag_at(store.snapshot());
        assert_eq!(create(&server, "b", "").await, 201);
        assert_eq!(create(&lagging, "c", "").await, 403);
        assert_eq!((server.get(&format!("{SECRETS}/c")).await.code.as_u16(), used(&server).await), (404, json!(["2"])));
        let quota = server.get("/api/v1/namespaces/default/resourcequotas/small").await.ok();
        assert!(quota["metadata"]["annotations"].is_null(), "no charge is left pending");
    }
}
