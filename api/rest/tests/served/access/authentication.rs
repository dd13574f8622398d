//! Static tokens, bootstrap tokens, tokens in Secrets, front proxies, and clients without
//! credentials.

use api_json::{Value, json};
use api_rest::access::FrontProxy;
use axum::body::Body;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::{Method, Request};
use tower::ServiceExt;

use super::{DEFAULT, server};

#[tokio::test]
async fn unknown_credentials_get_401() {
    for anonymous in [true, false] {
        let server = server(|access| access.anonymous = anonymous).await;
        let jane = json!({"username": "jane", "uid": "7", "groups": ["dev", "ops", "system:authenticated"]});
        assert_eq!(server.whoami("jane").await, jane);
        assert_eq!(server.code("john", "/version").await, 401);
        assert_eq!(server.as_user(None, Method::GET, "/api").await.code, 401);
        assert_eq!(
            server.as_user(None, Method::GET, "/version").await.code.is_success(),
            anonymous
        );
    }
}

#[tokio::test]
async fn a_bootstrap_token_is_as_valid_as_its_secret() {
    let (server, secrets) = (server(|_| {}).await, "/api/v1/namespaces/kube-system/secrets");
    for (field, value, is_valid) in [
        ("auth-extra-groups", "system:bootstrappers:a", true),
        ("auth-extra-groups", "system:masters", false),
        ("expiration", "2999-01-01T00:00:00Z", true),
        ("expiration", "2001-01-01T00:00:00Z", false),
        ("expiration", "soon", false),
        ("token-secret", "ffffffffffffffff", false),
        ("usage-bootstrap-authentication", "false", false),
    ] {
        let mut data = json!({"token-id": "abcdef", "token-secret": "0123456789abcdef", "usage-bootstrap-authentication": "true"});
        data[field] = value.into();
        let metadata = json!({"name": "bootstrap-token-abcdef"});
        server
            .post(secrets, &json!({"metadata": metadata, "type": "bootstrap.kubernetes.io/token", "stringData": data}))
            .await
            .ok();
        let user = server.whoami("abcdef.0123456789abcdef").await;
        assert_eq!(user["username"] == "system:bootstrap:abcdef", is_valid, "{field}: {value}");
        server.delete(&format!("{secrets}/bootstrap-token-abcdef"), &json!({})).await.ok();
    }
}

#[tokio::test]
async fn a_token_in_a_secret_ends_with_the_secret() {
    let server = server(|_| {}).await;
    let account = server
        .post(&format!("{DEFAULT}/serviceaccounts"), &json!({"metadata": {"name": "a"}}))
        .await
        .ok();
    let encoded = server.api.token_for_secret(
        "default",
        "s",
        "a",
        account["metadata"]["uid"].as_str().unwrap(),
    );
    let token = String::from_utf8(STANDARD.decode(&encoded).unwrap()).unwrap();
    server
        .post(
            &format!("{DEFAULT}/secrets"),
            &json!({"metadata": {"name": "s"}, "data": {"token": encoded}}),
        )
        .await
        .ok();
    assert_eq!(server.whoami(&token).await["username"], "system:serviceaccount:default:a");
    server.delete(&format!("{DEFAULT}/secrets/s"), &json!({})).await.ok();
    assert_eq!(server.whoami(&token).await, Value::Null);
}

#[tokio::test]
async fn only_a_front_proxy_names_users() {
    let server =
        server(|access| access.request_headers.username = vec!["x-user".parse().unwrap()]).await;
    let request = || Request::get("/api").header("x-user", "jane");
    for (request, expected) in [(request(), 401), (request().extension(FrontProxy), 200)] {
        let response = server
            .api
            .clone()
            .router()
            .oneshot(request.body(Body::empty()).unwrap())
            .await
            .unwrap();
        assert_eq!(response.status(), expected);
    }
}
