//! Concurrent writers of one object: an update without a revision is repeated, without asking a
//! quorum again.

use std::sync::atomic::Ordering;

use api_json::json;
use http::StatusCode;
use tests_solo::{FollowerStore, Solo};

use crate::server::Server;

const MAP: &str = "/api/v1/namespaces/default/configmaps/wanted";

#[tokio::test(start_paused = true)]
async fn an_update_is_repeated_after_a_conflict_without_a_quorum() {
    let store = Solo::new();
    let contended = FollowerStore::of(store.clone());
    let server = Server::over(contended.clone(), store).await;
    let object = |data: &str| json!({"metadata": {"name": "wanted"}, "data": {"v": data}});
    server.post(&MAP.replace("/wanted", ""), &object("0")).await.ok();
    for (rivals, expected) in
        [(0, StatusCode::OK), (3, StatusCode::OK), (19, StatusCode::OK), (20, StatusCode::CONFLICT)]
    {
        contended.competing_writes.store(rivals, Ordering::SeqCst);
        contended.linearizable_reads.store(0, Ordering::SeqCst);
        let answer = server.put(MAP, &object(&format!("after {rivals}"))).await;
        assert_eq!(answer.code, expected, "{rivals} rivals");
        assert_eq!(contended.linearizable_reads.load(Ordering::SeqCst), 0, "{rivals} rivals");
    }
}
