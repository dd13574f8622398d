//! Whose request ids match, across accounts and keys.

use std::sync::Arc;

use api_json::json;
use api_rest::{Identity, request_id};
use axum::body::{Body, Bytes};
use http::{HeaderMap, HeaderValue, Request};
use raft_state::{Keyring, Payload, RequestId};
use tests_solo::TestKeyring;

use crate::server::{Answer, Server};

/// Digests by these keys, the active one first.
struct DigestKeys(&'static [u8]);

impl Keyring for DigestKeys {
    fn open(&self, key: &[u8], key_id: u32, nonce: &[u8; 12], ciphertext: &[u8]) -> Option<Bytes> {
        TestKeyring.open(key, key_id, nonce, ciphertext)
    }

    fn seal(&self, key: &[u8], json: &[u8], splice_at: u32) -> Payload {
        TestKeyring.seal(key, json, splice_at)
    }

    fn keyed_digests(&self, message: &[u8]) -> Vec<[u8; 16]> {
        let digest = |key: &u8| {
            aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, &[&[*key], message].concat())
        };
        self.0.iter().map(|key| digest(key).as_ref()[..16].try_into().unwrap()).collect()
    }
}

async fn master(cluster: &Server, keys: &'static [u8]) -> Server {
    let configure = |config: &mut api_rest::Config| {
        config.keyring = Arc::new(DigestKeys(keys));
    };
    cluster.member(cluster.store.clone(), configure).await
}

fn account(name: &str, uid: &str) -> Identity {
    Identity {
        uid: uid.to_owned(),
        ..Identity::new(format!("system:serviceaccount:{name}"), vec!["system:masters".to_owned()])
    }
}

async fn create_secret(master: &Server, uid: &str, id: &str, password: &str) -> Answer {
    let secret = json!({"metadata": {"generateName": "db-"}, "stringData": {"password": password}});
    let request = Request::post("/api/v1/namespaces/default/secrets")
        .header("content-type", "application/json");
    let request = request.header("idempotency-key", id).extension(account("shop:app", uid));
    master.call(request.body(Body::from(secret.to_string())).unwrap()).await
}

fn recorded_form(name: &str, id: &'static str, keys: &'static [u8]) -> RequestId {
    let headers =
        HeaderMap::from_iter([(request_id::HEADER.clone(), HeaderValue::from_static(id))]);
    request_id::parse(&headers, &account(name, "1"), &[b"request"], &DigestKeys(keys))
        .unwrap()
        .to_record()
}

#[tokio::test]
async fn retries_match_across_keys() {
    let cluster = Server::new().await;
    let masters = [master(&cluster, &[1, 2]).await, master(&cluster, &[2, 1]).await];
    for (first, id) in masters.iter().zip(["a", "b"]) {
        let created = create_secret(first, "1", id, "winter").await.ok();
        for next in &masters {
            assert_eq!(create_secret(next, "1", id, "winter").await.ok(), created);
            assert_eq!(create_secret(next, "1", id, "summer").await.code, 422);
        }
    }
}

#[tokio::test]
async fn a_retry_matches_a_stored_record_without_a_key() {
    let cluster = Server::new().await;
    let created = create_secret(&master(&cluster, &[]).await, "1", "a", "winter").await.ok();
    let keyed = master(&cluster, &[1]).await;
    assert_eq!(create_secret(&keyed, "1", "a", "winter").await.ok(), created);
    assert_eq!(create_secret(&keyed, "1", "a", "summer").await.code, 422);
}

#[tokio::test]
async fn a_recreated_account_gets_no_former_response() {
    let master = master(&Server::new().await, &[1]).await;
    create_secret(&master, "former", "a", "winter").await.ok();
    assert_eq!(create_secret(&master, "recreated", "a", "winter").await.code, 422);
}

#[test]
fn accounts_of_a_namespace_have_one_share_and_their_own_ids() {
    let [one, sibling, stranger] =
        ["shop:a", "shop:b", "bank:a"].map(|name| recorded_form(name, "a", &[1]));
    assert_eq!(one.user, sibling.user);
    assert_ne!(one.key, sibling.key);
    assert_ne!(one.user, stranger.user);
}

#[test]
fn the_recorded_digest_depends_on_the_key_and_the_id() {
    let digest = |id, keys| recorded_form("shop:a", id, keys).content;
    assert_ne!(digest("a", &[1]), digest("a", &[2]));
    assert_ne!(digest("a", &[1]), digest("b", &[1]));
}
