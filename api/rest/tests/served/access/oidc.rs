//! ID tokens of an issuer that is served in process.

use std::sync::Arc;
use std::time::Duration;

use api_json::{Value, json};
use api_rest::access::{ActiveAuthentication, AuthenticationConfiguration, ReviewWebhook};
use api_rest::outbound::{DialError, Dialer, InProcess, Peer};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair};
use axum::body::Body;
use axum::response::Redirect;
use axum::routing::get;
use axum::{Json, Router};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::{Request, Response};
use parking_lot::Mutex;

use super::server;
use super::watch_tokens::START_S;

const CONFIGURATION: &str = r#"
apiVersion: apiserver.config.k8s.io/v1
kind: AuthenticationConfiguration
jwt:
- issuer: {url: "https://idp.test", audiences: [cluster]}
  claimValidationRules: [{claim: hd, requiredValue: a}, {expression: "!has(claims.banned)"}]
  claimMappings:
    username: {claim: email, prefix: "idp:"}
    groups: {expression: "claims.roles.split(',')"}
    extra: [{key: a.test/hd, valueExpression: claims.hd}]
  userValidationRules: [{expression: "user.groups.all(g, !g.startsWith('system:'))"}]"#;

fn key() -> EcdsaKeyPair {
    EcdsaKeyPair::generate(&ES256).unwrap()
}

/// The discovery document and the key set in one.
fn documents(key: &EcdsaKeyPair) -> Value {
    let (x, y) = key.public_key().as_ref()[1..].split_at(32);
    let key = json!({"kty": "EC", "kid": "a", "x": BASE64.encode(x), "y": BASE64.encode(y)});
    json!({"issuer": "https://idp.test", "jwks_uri": "https://idp.test/keys", "keys": [key]})
}

fn token(key: &EcdsaKeyPair, algorithm: &str, claims: &Value) -> String {
    let message = [&json!({"alg": algorithm, "kid": ""}), claims]
        .map(|part| BASE64.encode(part.to_string()))
        .join(".");
    format!(
        "{message}.{}",
        BASE64.encode(key.sign(&SystemRandom::new(), message.as_bytes()).unwrap())
    )
}

#[tokio::test(start_paused = true)]
async fn an_id_token_is_checked_and_mapped_to_a_user() {
    let (old, new) = (key(), key());
    let published = Arc::new(Mutex::new(documents(&old)));
    let served = published.clone();
    let issuer = Router::new().fallback(move || std::future::ready(Json(served.lock().clone())));
    let first = server(|access| {
        access.authentication = ActiveAuthentication::new(CONFIGURATION.parse().unwrap())
    })
    .await;
    let server = first
        .member(first.store.clone(), |config| config.dialer = Arc::new(InProcess(issuer)))
        .await;
    let user =
        async |key, algorithm, claims: &Value| server.whoami(&token(key, algorithm, claims)).await;

    let claims = json!({"iss": "https://idp.test", "aud": "cluster", "exp": 1e11, "hd": "a", "email": "e", "roles": "x,y"});
    let expected = json!({"username": "idp:e", "groups": ["x", "y", "system:authenticated"], "extra": {"a.test/hd": ["a"]}});
    assert_eq!(user(&old, "ES256", &claims).await, expected);
    for (claim, value) in [
        ("iss", json!("https://other.test")),
        ("aud", json!(["other"])),
        ("exp", json!(1)),
        ("exp", Value::Null),
        ("exp", json!("NaN")),
        ("nbf", json!(1e11)),
        ("hd", json!("b")),
        ("banned", json!(true)),
        ("email", json!("")),
        ("email_verified", json!(false)),
        ("roles", json!("system:masters")),
    ] {
        let mut claims = claims.clone();
        claims[claim] = value;
        assert_eq!(user(&old, "ES256", &claims).await, Value::Null, "{claims}");
    }
    assert_eq!(user(&old, "none", &claims).await, Value::Null);

    *published.lock() = documents(&new);
    assert_eq!(
        user(&new, "ES256", &claims).await,
        Value::Null,
        "keys are not fetched for every unknown signature"
    );
    tokio::time::advance(Duration::from_secs(10)).await;
    assert_eq!(
        [user(&new, "ES256", &claims).await, user(&old, "ES256", &claims).await],
        [expected, Value::Null]
    );
}

#[tokio::test(start_paused = true)]
async fn a_watch_ends_when_its_id_token_expires() {
    let key = key();
    let published = documents(&key);
    let issuer = Router::new().fallback(move || std::future::ready(Json(published.clone())));
    let first = server(|access| {
        access.authentication = ActiveAuthentication::new(CONFIGURATION.parse().unwrap())
    })
    .await;
    let server = first
        .member(first.store.clone(), |config| config.dialer = Arc::new(InProcess(issuer)))
        .await;

    let claims = json!({"iss": "https://idp.test", "aud": "cluster", "exp": START_S + 100, "hd": "a", "email": "e", "roles": "x"});
    let token = token(&key, "ES256", &claims);
    assert_eq!(server.for_watches().await.end_of_watch(&token).await, 100);
}

/// A network in which `cdn.test`, and no other host, is behind a proxy.
struct Proxied(InProcess);

impl Dialer for Proxied {
    fn send(
        &self,
        peer: Peer,
        request: Request<Body>,
    ) -> BoxFuture<'static, Result<Response<Body>, DialError>> {
        assert_eq!(peer.proxy.is_some(), peer.host == "cdn.test");
        self.0.send(peer, request)
    }

    fn environment_proxy(&self, url: &str) -> Option<String> {
        url.starts_with("https://cdn.test").then(|| "http://proxy.test".to_owned())
    }
}

#[tokio::test(start_paused = true)]
async fn keys_may_be_slow_and_behind_redirects_and_a_proxy() {
    let key = key();
    let published = documents(&key);
    let issuer = Router::new()
        .route("/keys", get(async || Redirect::permanent("https://cdn.test/old/keys")))
        .route("/old/keys", get(async || Redirect::temporary("new")))
        .fallback(move || tokio::time::sleep(Duration::from_secs(6)).map(|()| Json(published)));
    let first = server(|access| {
        access.authentication = ActiveAuthentication::new(CONFIGURATION.parse().unwrap())
    })
    .await;
    let server = first
        .member(first.store.clone(), |config| config.dialer = Arc::new(Proxied(InProcess(issuer))))
        .await;
    let claims = json!({
        "iss": "https://idp.test", "aud": "cluster", "exp": "100000000000", "hd": "a", "email": "e", "roles": "x",
    });
    assert_eq!(server.whoami(&token(&key, "ES256", &claims)).await["username"], "idp:e");
}

#[tokio::test]
async fn the_webhook_is_asked_about_a_token_that_the_issuers_rules_refuse() {
    let key = key();
    let mut answer = documents(&key);
    answer["status"] = json!({"authenticated": true, "user": {"username": "by-webhook"}});
    let peers = Router::new().fallback(async move || Json(answer));
    let first = server(|access| {
        access.authentication = ActiveAuthentication::new(CONFIGURATION.parse().unwrap());
        let webhook = super::webhook();
        access.token_webhook = Some(ReviewWebhook {
            webhook,
            granted_ttl: Duration::ZERO,
            refused_ttl: Duration::ZERO,
        });
    });
    let first = first.await;
    let server = first
        .member(first.store.clone(), |config| config.dialer = Arc::new(InProcess(peers)))
        .await;
    let claims = json!({"iss": "https://idp.test", "aud": "other", "exp": 1e11});
    assert_eq!(server.whoami(&token(&key, "ES256", &claims)).await["username"], "by-webhook");
}

#[tokio::test]
async fn a_reload_applies_at_once_and_keeps_the_issuers_keys() {
    let key = key();
    let published = Arc::new(Mutex::new(documents(&key)));
    let served = published.clone();
    let issuer = Router::new().fallback(move || std::future::ready(Json(served.lock().clone())));
    let active = ActiveAuthentication::new(CONFIGURATION.parse().unwrap());
    let first = server(|access| access.authentication = active.clone()).await;
    let server = first
        .member(first.store.clone(), |config| config.dialer = Arc::new(InProcess(issuer)))
        .await;
    let claims = json!({"iss": "https://idp.test", "aud": "cluster", "exp": 1e11, "hd": "a", "email": "e", "roles": "x"});
    let token = token(&key, "ES256", &claims);
    assert_eq!(server.whoami(&token).await["username"], "idp:e");
    *published.lock() = Value::Null;
    active.replace(CONFIGURATION.replace("idp:", "new:").parse().unwrap()).unwrap();
    let closed = "{apiVersion: apiserver.config.k8s.io/v1, kind: AuthenticationConfiguration, anonymous: {enabled: false}}";
    assert!(active.replace(closed.parse().unwrap()).is_err());
    assert_eq!(server.whoami(&token).await["username"], "new:e");
}

#[test]
fn a_mistake_in_the_configuration_is_named() {
    for (right, wrong, expected) in [
        ("https:", "http:", "jwt[0].issuer"),
        ("[cluster]", "[]", "jwt[0].issuer.audiences"),
        (r#", prefix: "idp:""#, "", "prefix is required"),
        ("a.test/", "authentication.kubernetes.io/", "jwt[0].claimMappings.extra"),
        ("claims.hd", "token.hd", "undeclared reference"),
    ] {
        let error = CONFIGURATION
            .replace(right, wrong)
            .parse::<AuthenticationConfiguration>()
            .err()
            .unwrap()
            .to_string();
        assert!(error.contains(expected), "{error}");
    }
}
