//! Charges of quotas, without the controller that would correct them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use api_json::{Value, json};
use futures::future::join_all;
use futures::{FutureExt, poll};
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

#[tokio::test(start_paused = true)]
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

#[tokio::test(start_paused = true)]
async fn the_loser_of_the_last_place_is_refused_without_another_round() {
    let store = Solo::new();
    let follower = FollowerStore::of(store.clone());
    let server = Server::over(store.clone(), store.clone()).await;
    let loser = server.member(follower.clone(), |_| {}).await;
    limit(&loser, "small", "1").await;
    follower.lag_at(store.snapshot());
    assert_eq!(create(&server, "a", "").await, 201);
    let reads = follower.linearizable_reads.load(Ordering::SeqCst);
    assert_eq!(create(&loser, "b", "").await, 403);
    assert_eq!(follower.linearizable_reads.load(Ordering::SeqCst), reads);
}

/// A master whose proposals can be held up, with room for so many Secrets.
async fn gated(secrets: &str) -> (Server, Arc<FollowerStore>) {
    let store = Solo::new();
    let follower = FollowerStore::of(store.clone());
    let server = Server::over(follower.clone(), store).await;
    limit(&server, "small", secrets).await;
    (server, follower)
}

#[tokio::test]
async fn waiting_writes_share_a_charge_and_keep_their_own_answers() {
    // The first write holds up the others. Revisions: one for each Secret, and one for each charge.
    for (names, codes, revisions) in [
        (["a", "b", "c", "d", "e", "f"], [201, 201, 201, 201, 201, 403], 7),
        (["a", "b", "a", "c", "c", "d"], [201, 201, 409, 201, 409, 201], 6),
        (["a", "a", "b", "c", "d", "e"], [201, 409, 201, 201, 201, 201], 7),
    ] {
        let (server, follower) = gated("5").await;
        let (before, gate) = (follower.snapshot().revision(), follower.gate.lock().await);
        let secrets = names.map(|name| json!({"metadata": {"name": name}}));
        let mut writes = join_all(secrets.iter().map(|secret| server.post(SECRETS, secret)));
        assert!(poll!(&mut writes).is_pending());
        drop(gate);
        let answers = writes.await;
        assert_eq!(answers.iter().map(|answer| answer.code.as_u16()).collect::<Vec<_>>(), codes);
        let created =
            answers.iter().filter(|answer| answer.code == 201).map(|answer| answer.json()["metadata"].clone());
        let listed = server.get(SECRETS).await.ok();
        assert!(
            listed["items"].as_array().unwrap().iter().map(|item| item["metadata"].clone()).eq(created),
            "{listed}"
        );
        assert_eq!(follower.snapshot().revision() - before, revisions, "{names:?}");
        assert_eq!(used(&server).await, json!([(revisions - 2).to_string()]));
    }
}

#[tokio::test]
async fn a_write_outlives_the_request_that_took_it_along() {
    let (server, follower) = gated("9").await;
    let gate = follower.gate.lock().await;
    let [mut first, mut carrier, mut gone, mut last] =
        ["a", "b", "c", "d"].map(|name| create(&server, name, "").boxed_local());
    for write in [&mut first, &mut carrier, &mut gone, &mut last] {
        assert!(poll!(write).is_pending());
    }
    drop((gone, gate));
    assert_eq!(first.await, 201);
    let gate = follower.gate.lock().await;
    assert!(poll!(&mut carrier).is_pending());
    drop((carrier, gate));
    assert_eq!((last.await, used(&server).await), (201, json!(["3"])));
    assert_eq!(server.get(&format!("{SECRETS}/c")).await.code, 404);
}
