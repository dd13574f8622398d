//! The webhooks for tokens, authorization and audit, served in process.

use std::sync::Arc;
use std::time::Duration;

use api_json::{Value, json};
use api_rest::access::{
    AccessOptions, Audit, Authorizer, Authorizers, ReviewWebhook, WebhookAuthorizer,
};
use api_rest::outbound::InProcess;
use axum::{Json, Router};
use parking_lot::Mutex;

use super::watch_tokens::elapsed_s;
use super::{DEFAULT, audit, server};
use crate::server::Server;

/// A server with a webhook that answers a spec, and all that was posted to it.
async fn with_webhook(
    answer: fn(&Value) -> Value,
    place: fn(&mut AccessOptions, ReviewWebhook),
) -> (Server, Arc<Mutex<Vec<Value>>>) {
    let posted = Arc::<Mutex<Vec<Value>>>::default();
    let recorded = posted.clone();
    let routes = Router::new().fallback(move |Json(body): Json<Value>| {
        recorded.lock().push(body.clone());
        std::future::ready(Json(answer(&body["spec"])))
    });
    let webhook = super::webhook();
    let webhook = ReviewWebhook {
        webhook,
        granted_ttl: Duration::from_secs(600),
        refused_ttl: Duration::ZERO,
    };
    let first = server(|access| place(access, webhook)).await;
    (
        first
            .member(first.store.clone(), |config| config.dialer = Arc::new(InProcess(routes)))
            .await,
        posted,
    )
}

#[tokio::test]
async fn the_token_webhook_names_users_of_unknown_tokens() {
    let answer = |spec: &Value| {
        let audiences = (spec["token"] == "for-vault").then_some(["vault"]);
        let is_known = spec["token"] != "bad";
        json!({"status": {"authenticated": is_known, "user": {"username": "ann"}, "audiences": audiences}})
    };
    let (server, posted) =
        with_webhook(answer, |access, webhook| access.token_webhook = Some(webhook)).await;
    for (token, user, calls) in [
        ("jane", Some("jane"), 0),
        ("good", Some("ann"), 1),
        ("good", Some("ann"), 1),
        ("bad", None, 2),
        ("for-vault", None, 3),
    ] {
        assert_eq!(server.whoami(token).await["username"].as_str(), user, "{token}");
        assert_eq!(posted.lock().len(), calls, "{token}");
    }
}

#[tokio::test]
async fn the_authorization_webhook_decides_what_rbac_leaves() {
    let answer = |spec: &Value| match spec["resourceAttributes"]["resource"].as_str() {
        Some("pods") => json!({"status": {"allowed": true}}),
        Some("secrets") => json!({"status": {"allowed": true, "denied": true}}),
        _ => json!("no review"),
    };
    let place = |access: &mut AccessOptions, webhook: ReviewWebhook| {
        let webhook = Authorizer::Webhook(Arc::new(WebhookAuthorizer::new(webhook, false)));
        access.authorizers = Authorizers::new(vec![Authorizer::Node, Authorizer::Rbac, webhook]);
    };
    let (server, posted) = with_webhook(answer, place).await;
    for (rest, expected) in
        [("", 200), ("/pods?labelSelector=a%3Db", 200), ("/secrets", 403), ("/nodes", 403)]
    {
        assert_eq!(server.code("jane", &format!("/api/v1{rest}")).await, expected, "{rest}");
    }
    let first = &posted.lock()[0]["spec"];
    assert_eq!(
        [&first["user"], &first["resourceAttributes"]["labelSelector"]["requirements"][0]["key"]],
        ["jane", "a"]
    );
}

#[tokio::test]
async fn a_short_timeout_gets_no_client_past_the_webhook() {
    let asked = ReviewWebhook {
        webhook: super::webhook(),
        granted_ttl: Duration::ZERO,
        refused_ttl: Duration::ZERO,
    };
    let webhook = Authorizer::Webhook(Arc::new(WebhookAuthorizer::new(asked, false)));
    let first = server(|access| {
        access.authorizers = Authorizers::new(vec![webhook, Authorizer::AlwaysAllow])
    })
    .await;
    let silent = Router::new().fallback(std::future::pending::<()>);
    let server = first
        .member(first.store.clone(), |config| config.dialer = Arc::new(InProcess(silent)))
        .await;
    let code = server.code("jane", "/api/v1/secrets?timeout=20ms").await;
    assert!(matches!(code, 403 | 504), "{code}");
}

#[tokio::test(start_paused = true)]
async fn audit_events_reach_the_webhook_in_one_batch() {
    let place = |access: &mut AccessOptions, target: ReviewWebhook| {
        let policy = Arc::new(audit::POLICY.parse().unwrap());
        access.audit = Some(Audit { policy, log: None, webhook: Some(target.webhook) });
    };
    let (server, posted) = with_webhook(Value::clone, place).await;
    server.get(DEFAULT).await.ok();
    server.get("/api/v1/pods").await.ok();
    tokio::time::sleep(Duration::from_secs(2)).await;
    let events = &posted.lock()[0]["items"];
    assert_eq!([&events[0]["verb"], &events[1]["verb"]], ["get", "list"]);
}

#[tokio::test(start_paused = true)]
async fn a_watch_outlasts_a_failing_token_webhook_and_ends_with_its_refusal() {
    let answer = |_: &Value| match elapsed_s() {
        ..100 => json!({"status": {"authenticated": true, "user": {"username": "ann"}}}),
        100..900 => json!("no review"),
        _ => json!({"status": {"authenticated": false}}),
    };
    let (server, _) =
        with_webhook(answer, |access, webhook| access.token_webhook = Some(webhook)).await;
    let end_s = server.for_watches().await.end_of_watch("good").await;
    assert!((900..=930).contains(&end_s), "{end_s}");
}
