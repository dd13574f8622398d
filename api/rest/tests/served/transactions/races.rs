//! What changes between a transaction's checks and its commit.

use std::pin::pin;

use api_json::json;
use api_rest::transaction::{Expectation, Transaction};
use futures::poll;
use http::Method;
use tests_solo::{FollowerStore, Solo};

use super::{
    Ended, JSON, MAPS, SECRETS, admin, condition, create, delete_keys, guard, named, of, put, set,
    write,
};
use crate::server::Server;

/// Two masters of one store, which has the ConfigMap `a`.
struct Masters {
    slow: Server,
    follower: std::sync::Arc<FollowerStore>,
    other: Server,
}

impl Masters {
    async fn new() -> Self {
        let store = Solo::new();
        let follower = FollowerStore::of(store.clone());
        let slow = Server::over(follower.clone(), store.clone()).await;
        let other = slow.member(store, |_| {}).await;
        other.post(MAPS, &json!({"metadata": {"name": "a"}, "data": {"k": "0"}})).await.ok();
        Self { slow, follower, other }
    }

    /// Runs `meanwhile` after the transaction has been checked, and before it is applied.
    async fn race<T>(
        &self,
        id: Option<&str>,
        transaction: Transaction,
        meanwhile: impl Future<Output = T>,
    ) -> (Ended, T) {
        let gate = self.follower.gate.lock().await;
        let mut running = pin!(self.slow.transact_as(admin(), id, transaction));
        // Nothing but the gate and a few yields make it wait.
        for _ in 0..10 {
            assert!(poll!(&mut running).is_pending());
        }
        let other = meanwhile.await;
        drop(gate);
        (running.await, other)
    }
}

#[tokio::test]
async fn a_patch_is_made_again_on_a_newer_object() {
    let masters = Masters::new().await;
    let writes = of(vec![create(MAPS, "b"), set("a", "mine", "1")]);
    let theirs = masters.other.transact(of(vec![set("a", "theirs", "1")]));
    let results = masters.race(None, writes, theirs).await.0.results();
    assert_eq!(results[1]["data"], json!({"k": "0", "mine": "1", "theirs": "1"}));
    assert_eq!(results[0], masters.other.get(&format!("{MAPS}/b")).await.ok());
}

#[tokio::test]
async fn a_write_that_changed_nothing_is_made_again_too() {
    let masters = Masters::new().await;
    let writes = of(vec![set("a", "k", "0"), put("/a", 0)]);
    let theirs = masters.other.transact(of(vec![set("a", "k", "1")]));
    masters.race(None, writes, theirs).await.0.results();
    assert_eq!(masters.other.get(&format!("{MAPS}/a")).await.ok()["data"]["k"], "0");
}

#[tokio::test]
async fn a_name_that_is_taken_meanwhile_fails_its_write() {
    let masters = Masters::new().await;
    let writes = of(vec![create(MAPS, "b"), create(MAPS, "c")]);
    let theirs = async { masters.other.post(MAPS, &named("c")).await.ok() };
    masters.race(None, writes, theirs).await.0.assert_fails(Some(1), 409, "already exists");
    assert_eq!(masters.other.get(&format!("{MAPS}/b")).await.code, 404);
}

#[tokio::test]
async fn no_object_is_created_in_a_namespace_that_is_deleted_meanwhile() {
    let masters = Masters::new().await;
    masters.other.post("/api/v1/namespaces", &named("n")).await.ok();
    let writes = of(vec![create("/api/v1/namespaces/n/configmaps", "b")]);
    let delete = async { masters.other.delete("/api/v1/namespaces/n", &json!({})).await.ok() };
    masters.race(None, writes, delete).await.0.assert_fails(Some(0), 403, "being terminated");
}

#[tokio::test]
async fn a_deposed_leader_writes_nothing() {
    let masters = Masters::new().await;
    masters.other.transact(of(vec![put("/lock", 0)])).await.results();
    let compares = vec![guard(masters.other.revision())];
    let delete = write(Method::DELETE, &format!("{MAPS}/a"), JSON, &json!({}));
    let writes = Transaction { compares, ..of(vec![create(MAPS, "b"), delete]) };
    let depose = async {
        masters.other.transact(of(vec![delete_keys("/lock")])).await.results();
        masters.other.revision()
    };
    assert_eq!(masters.race(None, writes, depose).await, (Ended::Unmet, masters.other.revision()));
}

#[tokio::test]
async fn a_uid_does_not_hold_for_a_successor() {
    let masters = Masters::new().await;
    let path = format!("{MAPS}/a");
    let uid = masters.other.get(&path).await.ok()["metadata"]["uid"].as_str().unwrap().to_owned();
    let conditions = vec![condition(&path, Expectation::Uid(uid))];
    let writes = Transaction { conditions, ..of(vec![put("/a", 0)]) };
    let replace = async {
        masters.other.delete(&path, &json!({})).await.ok();
        masters.other.post(MAPS, &named("a")).await.ok();
    };
    assert_eq!(masters.race(None, writes, replace).await.0, Ended::Unmet);
}

#[tokio::test]
async fn two_writes_do_not_take_the_same_room() {
    let masters = Masters::new().await;
    masters.other.limit_secrets(json!({"secrets": "0"})).await;
    let secrets = |names: [&str; 2]| of(names.map(|name| create(SECRETS, name)).into());
    let theirs = masters.other.transact(secrets(["c", "d"]));
    masters.race(None, secrets(["a", "b"]), theirs).await.0.assert_fails(Some(1), 403, "exceeded");
    assert_eq!(masters.other.used_secrets().await, "2");
}

#[tokio::test]
async fn two_attempts_at_once_are_applied_once() {
    let masters = Masters::new().await;
    let generated = json!({"metadata": {"generateName": "once-"}});
    let writes = || of(vec![write(Method::POST, MAPS, JSON, &generated)]);
    let before = masters.other.revision();
    let second = masters.other.transact_as(admin(), Some("id"), writes());
    let (first, second) = masters.race(Some("id"), writes(), second).await;
    assert_eq!((first, masters.other.revision()), (second, before + 1));
}

#[tokio::test]
async fn a_delayed_attempt_is_not_applied_after_an_unmet_one() {
    let masters = Masters::new().await;
    let path = format!("{MAPS}/b");
    let writes = || Transaction {
        conditions: vec![condition(&path, Expectation::Absent)],
        ..of(vec![create(MAPS, "c")])
    };
    let second = async {
        masters.other.post(MAPS, &named("b")).await.ok();
        let ended = masters.other.transact_as(admin(), Some("id"), writes()).await;
        masters.other.delete(&path, &json!({})).await.ok();
        ended
    };
    assert_eq!(masters.race(Some("id"), writes(), second).await, (Ended::Unmet, Ended::Unmet));
    assert_eq!(masters.other.get(&format!("{MAPS}/c")).await.code, 404);
}
