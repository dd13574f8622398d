//! The Kubernetes API over a store with a few objects. Nothing in it depends on time or chance, so
//! an input fails again.

use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use api_json::json;
use api_rest::loopback::Caller;
use api_rest::token::{Algorithm, PublicKey, TokenKeys};
use api_rest::{Api, Config, Identity, bootstrap};
use axum::Router;
use axum::body::Body;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{Request, StatusCode};
use http_body_util::BodyExt;
use tests_solo::{Solo, TestKeyring};
use tower::ServiceExt;

use crate::runtime;

/// The one signature that is good for every message, so that mutated claims are read.
const SIGNATURE: &[u8] = b"signed";

struct Keys([PublicKey; 1]);

impl TokenKeys for Keys {
    fn sign(&self, _key_id: &str, _message: &[u8]) -> Vec<u8> {
        SIGNATURE.to_vec()
    }

    fn verify(&self, _key_id: &str, _message: &[u8], signature: &[u8]) -> bool {
        signature == SIGNATURE
    }

    fn public(&self) -> &[PublicKey] {
        &self.0
    }
}

static ROUTER: LazyLock<Router> = LazyLock::new(|| runtime::run(router()).expect("an API"));

async fn router() -> Router {
    let keys =
        Keys([PublicKey { id: "key".to_owned(), algorithm: Algorithm::Es256, bytes: vec![1; 64] }]);
    let mut config = Config::new(Arc::new(TestKeyring), Arc::new(keys), String::new());
    config.now_us = || 1_000_000_000;
    config.random = || 0;
    config.access.bootstrap_tokens = true;
    let api = Api::new(Solo::new(), config);
    let deadline = Instant::now() + Duration::from_secs(60);
    let caller = Caller {
        identity: admin(),
        manager: "fuzz".to_owned(),
        epoch: None,
        deadline,
        trusted: true,
    };
    bootstrap::ensure(&api, &caller, &[]).await.expect("what every cluster has");
    let router = api.router();
    let bootstrap_token = json!({
        "metadata": {"name": "bootstrap-token-abcdef"}, "type": "bootstrap.kubernetes.io/token",
        "stringData": {"token-id": "abcdef", "token-secret": "0123456789abcdef", "usage-bootstrap-authentication": "true"},
    });
    for (path, object) in [
        ("default/configmaps", json!({"metadata": {"name": "a", "labels": {"app": "web"}}})),
        ("default/configmaps", json!({"metadata": {"name": "b"}})),
        ("default/serviceaccounts", json!({"metadata": {"name": "default"}})),
        (
            "default/pods",
            json!({"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "i"}]}}),
        ),
        ("kube-system/secrets", bootstrap_token),
    ] {
        let request = Request::post(format!("/api/v1/namespaces/{path}"))
            .header("content-type", "application/json");
        let request =
            request.extension(admin()).body(Body::from(object.to_string())).expect("a request");
        let Ok(response) = router.clone().oneshot(request).await;
        assert_eq!(response.status(), StatusCode::CREATED, "{path}");
    }
    router
}

pub(crate) fn admin() -> Identity {
    Identity::new("admin", vec!["system:masters".to_owned()])
}

/// Sends a request, and reads the beginning of the answer. `None` when it is refused; it must not
/// be the server's fault.
pub(crate) fn send(request: Request<Body>) -> Option<()> {
    let router = ROUTER.clone();
    let (code, first) = runtime::run(async {
        let Ok(response) = router.oneshot(request).await;
        (response.status(), response.into_body().frame().await)
    })?;
    assert_ne!(code, StatusCode::INTERNAL_SERVER_ERROR, "{first:?}");
    code.is_success().then_some(())
}

/// Encodes what stands between backticks in base64, so that mutations reach the inside of tokens.
pub(crate) fn with_base64(input: &[u8]) -> String {
    let parts = input.split(|byte| *byte == b'`').enumerate();
    parts
        .map(|(at, part)| {
            if at % 2 == 1 {
                URL_SAFE_NO_PAD.encode(part)
            } else {
                String::from_utf8_lossy(part).into()
            }
        })
        .collect()
}
