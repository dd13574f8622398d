//! Charges of quotas, without the controller that would correct them.

use std::sync::atomic::Ordering;
use std::time::Duration;

use api_json::{Value, json};
use futures::future::join_all;
use futures::poll;
use raft_state::store::Store;
use tests_solo::{FollowerStore, Solo};
use tokio::time::Instant;

use crate::server::Server;

const QUOTAS: &str = "/api/v1/namespaces/default/resourcequotas";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";

async fn limit(server: &Server, name: &str, secrets: &str) {
    let status = json!({"hard": {"secrets": secrets}, "used": {"secrets": "0"}});
    let quota =
        json!({"metadata": {"name": name}, "spec": {"hard": status["hard"]}, "status": status});
    server.post(QUOTAS, &quota).await.ok();
    server.put(&format!("{QUOTAS}/{name}/status"), &quota).await.ok();
}

/// The forms of a quota: the state machine adds to the usage of the first. The second has an amount
/// that it cannot add, so that the quota is written whole.
const IS_WRITTEN_WHOLE: [bool; 2] = [false, true];

async fn limit_in_form(server: &Server, secrets: &str, is_written_whole: bool) {
    limit(server, "small", secrets).await;
    if is_written_whole {
        let path = format!("{QUOTAS}/small");
        let mut quota = server.get(&path).await.ok();
        quota["status"]["used"]["requests.cpu"] = "1e30".into();
        server.put(&format!("{path}/status"), &quota).await.ok();
    }
}

async fn used(server: &Server) -> Value {
    let quotas = server.get(QUOTAS).await.ok();
    quotas["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|quota| quota["status"]["used"]["secrets"].clone())
        .collect()
}

async fn create(server: &Server, name: &str, query: &str) -> u16 {
    server
        .post(&format!("{SECRETS}?{query}"), &json!({"metadata": {"name": name}}))
        .await
        .code
        .as_u16()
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
    for is_written_whole in IS_WRITTEN_WHOLE {
        let store = Solo::new();
        let follower = FollowerStore::of(store.clone());
        let server = Server::over(store.clone(), store.clone()).await;
        let lagging = server.member(follower.clone(), |_| {}).await;
        limit_in_form(&server, "2", is_written_whole).await;
        assert_eq!(create(&lagging, "a", "").await, 201);
        follower.lag_at(store.snapshot());
        assert_eq!(create(&server, "b", "").await, 201);
        assert_eq!(create(&lagging, "c", "").await, 403);
        assert_eq!(
            (server.get(&format!("{SECRETS}/c")).await.code.as_u16(), used(&server).await),
            (404, json!(["2"]))
        );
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

#[tokio::test]
async fn concurrent_writes_keep_their_own_answers() {
    for is_written_whole in IS_WRITTEN_WHOLE {
        for (names, codes, expected) in [
            (["a", "b", "c", "d", "e", "f"], [201, 201, 201, 201, 201, 403], "5"),
            (["a", "b", "a", "c", "c", "d"], [201, 201, 409, 201, 409, 201], "4"),
        ] {
            let store = Solo::new();
            let follower = FollowerStore::of(store.clone());
            let server = Server::over(store.clone(), store).await;
            let server = server.member(follower.clone(), |_| {}).await;
            limit_in_form(&server, "5", is_written_whole).await;
            let gate = follower.gate.lock().await;
            let mut writes = join_all(names.map(|name| create(&server, name, "")));
            assert!(poll!(&mut writes).is_pending());
            drop(gate);
            assert_eq!(
                (writes.await, used(&server).await),
                (codes.into(), json!([expected])),
                "{is_written_whole}"
            );
        }
    }
}

#[tokio::test]
async fn a_quota_that_counts_quotas_exists_when_created_again() {
    let server = Server::new().await;
    let status = json!({"hard": {"resourcequotas": "9"}, "used": {"resourcequotas": "1"}});
    let quota =
        json!({"metadata": {"name": "q"}, "spec": {"hard": status["hard"]}, "status": status});
    server.post(QUOTAS, &quota).await.ok();
    server.put(&format!("{QUOTAS}/q/status"), &quota).await.ok();
    assert_eq!(server.post(QUOTAS, &quota).await.json()["reason"], "AlreadyExists");
    assert_eq!(server.get(&format!("{QUOTAS}/q")).await.ok()["status"], status);
}

#[tokio::test]
async fn a_usage_that_is_not_canonical_is_charged_too() {
    let server = Server::new().await;
    limit(&server, "small", "3").await;
    let quota = json!({"metadata": {"name": "small"}, "status": {"hard": {"secrets": "3"}, "used": {"secrets": "+1"}}});
    assert_eq!(
        server.put(&format!("{QUOTAS}/small/status"), &quota).await.ok()["status"]["used"]["secrets"],
        "+1"
    );
    for (name, code, expected) in [("a", 201, "2"), ("b", 201, "3"), ("c", 403, "3")] {
        assert_eq!(
            (create(&server, name, "").await, used(&server).await),
            (code, json!([expected]))
        );
    }
}

#[tokio::test(start_paused = true)]
async fn charges_wait_for_an_update_that_keeps_losing() {
    for (is_repeated, code, waited_ms) in [(true, 403, 0), (false, 201, 150)] {
        let store = Solo::new();
        let follower = FollowerStore::of(store.clone());
        let server = Server::over(store.clone(), store.clone()).await;
        let administrator = server.member(follower.clone(), |_| {}).await;
        limit(&administrator, "small", "9").await;
        let path = format!("{QUOTAS}/small/status");
        let lower = async || {
            let mut quota = server.get(&path).await.ok();
            quota["status"]["hard"]["secrets"] = "1".into();
            quota
        };
        let outdated = lower().await;
        let before = store.snapshot();
        assert_eq!(create(&server, "a", "").await, 201);
        for _ in 0..3 {
            follower.lag_at(before.clone());
            assert_eq!(administrator.put(&path, &outdated).await.code, 409);
        }
        let begun = Instant::now();
        let mut next = Box::pin(create(&server, "b", ""));
        assert!(poll!(&mut next).is_pending());
        if is_repeated {
            administrator.put(&path, &lower().await).await.ok();
        }
        assert_eq!(next.await, code);
        assert_eq!(
            (create(&server, "c", "").await, begun.elapsed()),
            (code, Duration::from_millis(waited_ms))
        );
    }
}
