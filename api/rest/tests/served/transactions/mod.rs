//! Transactions over objects and keys.

mod access;
mod beside_rest;
mod races;

use std::time::{Duration, Instant};

use api_json::{Value, json};
use api_rest::Identity;
use api_rest::transaction::{Call, Condition, Expectation, Transaction, Write};
use bytes::Bytes;
use http::{Extensions, HeaderMap, Method, Request};
use raft_state::KeyRange;
use raft_state::store::Store;
use raft_state::txn::{Compare, Delete, Operand, Put, Relation};

use crate::server::Server;

const MAPS: &str = "/api/v1/namespaces/default/configmaps";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const JSON: &str = "application/json";
const MERGE: &str = "application/merge-patch+json";

/// How a transaction has ended.
#[derive(Debug, PartialEq)]
enum Ended {
    Done(Vec<Value>),
    Unmet,
    /// The index of the write, the code and the message.
    Failed(Option<usize>, u64, String),
}

impl Ended {
    #[track_caller]
    fn results(self) -> Vec<Value> {
        let Self::Done(results) = self else { panic!("{self:?}") };
        results
    }

    #[track_caller]
    fn assert_fails(self, write: Option<usize>, code: u64, words: &str) {
        let is_expected = matches!(&self, Self::Failed(at, found, message)
            if (*at, *found) == (write, code) && message.contains(words));
        assert!(is_expected, "{self:?}");
    }
}

fn request(method: Method, path: &str, media_type: &str, body: &Value) -> Request<Bytes> {
    let request = Request::builder().method(method).uri(path).header("content-type", media_type);
    request.body(body.to_string().into()).unwrap()
}

fn write(method: Method, path: &str, media_type: &str, body: &Value) -> Write {
    Write::Object(Box::new(request(method, path, media_type, body)))
}

fn named(name: &str) -> Value {
    json!({"metadata": {"name": name}})
}

fn create(collection: &str, name: &str) -> Write {
    write(Method::POST, collection, JSON, &named(name))
}

fn set(name: &str, key: &str, value: &str) -> Write {
    write(Method::PATCH, &format!("{MAPS}/{name}"), MERGE, &json!({"data": {key: value}}))
}

fn put(key: &'static str, lease: i64) -> Write {
    let value = Some("v".into());
    Write::Put(Put { key: key.into(), value, lease: Some(lease), want_previous: false })
}

fn delete_keys(prefix: &'static str) -> Write {
    Write::Delete(Delete { keys: KeyRange::prefix(prefix.into()), want_previous: false })
}

fn condition(path: &str, expectation: Expectation) -> Condition {
    Condition { request: Request::get(path).body(Bytes::new()).unwrap(), expectation }
}

/// As the guard of a lock whose key was created at this revision.
fn guard(revision: u64) -> Compare {
    let operand = Operand::CreateRevision(revision.cast_signed());
    Compare { keys: KeyRange::one("/lock".into()), relation: Relation::Equal, operand }
}

fn of(writes: Vec<Write>) -> Transaction {
    Transaction { writes, ..Transaction::default() }
}

fn admin() -> Identity {
    Identity::new("admin", vec!["system:masters".to_owned()])
}

impl Server {
    async fn transact(&self, transaction: Transaction) -> Ended {
        self.transact_as(admin(), None, transaction).await
    }

    async fn transact_as(
        &self,
        user: Identity,
        id: Option<&str>,
        transaction: Transaction,
    ) -> Ended {
        let mut headers = HeaderMap::new();
        if let Some(id) = id {
            headers.insert("idempotency-key", id.parse().unwrap());
        }
        let mut extensions = Extensions::new();
        extensions.insert(user);
        let deadline = Instant::now() + Duration::from_secs(60);
        let call = Call::begin(self.api.clone(), &headers, &extensions, b"", deadline).await;

        let done = match call.unwrap().run(transaction).await {
            Ok(done) if done.succeeded => done,
            Ok(_) => return Ended::Unmet,
            Err(failure) => {
                let message = failure.status["message"].as_str().unwrap().to_owned();
                let code = failure.status["code"].as_u64().unwrap();
                return Ended::Failed(failure.write, code, message);
            }
        };
        let mut results = Vec::new();
        for response in done.results.expect("results") {
            let body = axum::body::to_bytes(response.into_body(), usize::MAX).await.unwrap();
            results.push(api_json::from_slice(&body).unwrap());
        }
        Ended::Done(results)
    }

    fn revision(&self) -> u64 {
        self.store.snapshot().revision()
    }

    async fn limit_secrets(&self, used: Value) {
        let path = "/api/v1/namespaces/default/resourcequotas";
        let hard = json!({"secrets": "3"});
        let status = json!({"hard": hard, "used": used});
        let quota = json!({"metadata": {"name": "q"}, "spec": {"hard": hard}, "status": status});
        self.post(path, &quota).await.ok();
        self.put(&format!("{path}/q/status"), &quota).await.ok();
    }

    async fn used_secrets(&self) -> Value {
        let quota = self.get("/api/v1/namespaces/default/resourcequotas/q").await.ok();
        quota["status"]["used"]["secrets"].clone()
    }
}

#[tokio::test]
async fn conditions_decide_before_any_write_is_checked() {
    let server = Server::new().await;
    let a = server.post(MAPS, &named("a")).await.ok();
    let text = |field: &str| a["metadata"][field].as_str().unwrap().to_owned();
    let version = |text: &str| Expectation::ResourceVersion(text.to_owned());
    for (name, expectation, holds) in [
        ("a", version(&text("resourceVersion")), true),
        ("a", version("1"), false),
        ("b", version("1"), false),
        ("a", Expectation::Uid(text("uid")), true),
        ("a", Expectation::Uid("other".to_owned()), false),
        ("b", Expectation::Uid(text("uid")), false),
        ("a", Expectation::Absent, false),
        ("b", Expectation::Absent, true),
    ] {
        let conditions = vec![condition(&format!("{MAPS}/{name}"), expectation)];
        let ended =
            server.transact(Transaction { conditions, ..of(vec![create(MAPS, "a")]) }).await;
        assert_eq!(ended != Ended::Unmet, holds, "{name}: {ended:?}");
    }

    // Version 0 must not stand for an absent object.
    let conditions = vec![condition(&format!("{MAPS}/b"), version("0"))];
    let ended = server.transact(Transaction { conditions, ..of(Vec::new()) }).await;
    ended.assert_fails(None, 400, "invalid resourceVersion");
}

#[tokio::test]
async fn what_cannot_be_atomic_is_refused_by_name() {
    let server = Server::new().await;
    let before = server.revision();
    let default = "/api/v1/namespaces/default";
    let post = |path: &str| create(&format!("{default}/{path}"), "b");
    for (second, code, words) in [
        (post("services"), 400, "cannot write services: they allocate"),
        (post("resourcequotas"), 400, "cannot write resourcequotas"),
        (create("/api/v1/namespaces", "b"), 400, "cannot write namespaces"),
        (post("pods/b/eviction"), 400, "cannot write pods/eviction"),
        (post("serviceaccounts/b/token"), 400, "cannot write serviceaccounts/token"),
        (post("bindings"), 400, "cannot use bindings"),
        (
            create("/apis/authentication.k8s.io/v1/tokenreviews", "b"),
            400,
            "cannot use tokenreviews",
        ),
        (write(Method::DELETE, MAPS, JSON, &json!({})), 405, "does not allow"),
        (create(MAPS, "a"), 400, "write 0 has the same object"),
        (put("/registry/core/configmaps/default/b", 0), 403, "must be written as objects"),
        (delete_keys("/"), 403, "must be written as objects"),
        (put("/a", 7), 404, "the lease does not exist"),
    ] {
        let ended = server.transact(of(vec![create(MAPS, "a"), second])).await;
        ended.assert_fails(Some(1), code, words);
    }

    let many = (0..101).map(|number| create(MAPS, &format!("m{number}"))).collect();
    server.transact(of(many)).await.assert_fails(None, 400, "at most 100 writes");
    let large = |name: &str| {
        let map = json!({"metadata": {"name": name}, "data": {"a": "x".repeat(1_000_000)}});
        write(Method::POST, MAPS, JSON, &map)
    };
    let ended = server.transact(of(["a", "b", "c", "d"].map(large).into())).await;
    ended.assert_fails(Some(3), 413, "too large");
    assert_eq!(server.revision(), before);
}

#[tokio::test]
async fn the_last_write_of_a_key_counts() {
    let server = Server::new().await;
    for (writes, expected) in [
        (vec![delete_keys("/a/"), put("/a/2", 0), put("/a/", 0)], &["/a/", "/a/2", "/b"][..]),
        (vec![put("/a/4", 0), delete_keys("/a/")], &["/b"]),
        (vec![delete_keys("/a"), delete_keys("/a/2"), put("/a/2", 0)], &["/a/2", "/b"]),
        (vec![delete_keys("/a"), put("/a/2", 0), delete_keys("/a/2")], &["/b"]),
        (vec![put("/a/1", 7), put("/a/1", 0)], &["/a/1", "/a/2", "/a/3", "/b"]),
    ] {
        let old = ["/a/1", "/a/2", "/a/3", "/b"].map(|key| put(key, 0));
        server.transact(of(old.into())).await.results();
        server.transact(of(writes)).await.results();
        let snapshot = server.store.snapshot();
        let keys = snapshot.range(b"/", None).filter(|entry| !entry.key.starts_with(b"/registry/"));
        assert_eq!(Vec::from_iter(keys.map(|entry| entry.key_bytes())), expected);
    }
}

#[tokio::test]
async fn quotas_count_the_sum() {
    // The state machine cannot add to the second usage, so that quota is written whole.
    for used in [json!({"secrets": "0"}), json!({"secrets": "0", "requests.cpu": "1e30"})] {
        let server = Server::new().await;
        server.limit_secrets(used).await;
        let secrets = |names: &[&str], dry_run| {
            let path = format!("{SECRETS}{}", if dry_run { "?dryRun=All" } else { "" });
            Transaction { dry_run, ..of(names.iter().map(|name| create(&path, name)).collect()) }
        };

        for dry_run in [true, false] {
            let ended = server.transact(secrets(&["a", "b", "c", "d"], dry_run)).await;
            ended.assert_fails(Some(3), 403, "requested: secrets=1, used: secrets=3");
        }
        assert_eq!(server.transact(secrets(&["a", "b", "c"], true)).await.results().len(), 3);
        assert_eq!(server.used_secrets().await, "0");
        server.transact(secrets(&["a", "b"], false)).await.results();
        assert_eq!(server.used_secrets().await, "2");
        server.transact(secrets(&["c", "d"], false)).await.assert_fails(Some(1), 403, "exceeded");
        assert_eq!(server.used_secrets().await, "2");
    }
}

#[tokio::test]
async fn a_retry_gets_the_first_answer() {
    let server = Server::new().await;
    server.post(MAPS, &named("old")).await.ok();
    server.post(MAPS, &named("doomed")).await.ok();
    let writes = || {
        let generated = json!({"metadata": {"generateName": "once-"}});
        let delete = write(Method::DELETE, &format!("{MAPS}/doomed"), JSON, &json!({}));
        of(vec![
            write(Method::POST, MAPS, JSON, &generated),
            put("/a", 0),
            set("old", "a", "1"),
            delete,
        ])
    };
    let guarded = || Transaction {
        conditions: vec![condition(&format!("{MAPS}/old"), Expectation::Absent)],
        ..of(vec![put("/b", 0)])
    };
    let refused = || of(vec![put("/c", 0), create(MAPS, "old")]);
    let all = async || {
        [
            server.transact_as(admin(), Some("done"), writes()).await,
            server.transact_as(admin(), Some("unmet"), guarded()).await,
            server.transact_as(admin(), Some("refused"), refused()).await,
        ]
    };

    let first = all().await;
    assert!(matches!(first, [Ended::Done(_), Ended::Unmet, Ended::Failed(Some(1), 409, _)]));
    server.delete(&format!("{MAPS}/old"), &json!({})).await.ok();
    let before = server.revision();
    assert_eq!(all().await, first);
    assert_eq!(server.revision(), before);
}
