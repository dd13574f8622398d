//! Calls of the webhooks for authentication, authorization and audit.

use std::time::{Duration, Instant};

use api_json::Value;
use api_types::{Field, View};
use bytes::Bytes;

use super::options::{ReviewWebhook, Webhook};
use super::ttl_cache::fingerprint;
use crate::Api;
use crate::dialer::DialError;
use crate::outbound::Endpoint;

/// The longest call, as that of an admission webhook by default.
const CALL_LIMIT: Duration = Duration::from_secs(10);
/// Before the second and the third attempt: enough for a connection that was closed, or a replica that restarts.
const PAUSES: [Duration; 2] = [Duration::from_millis(100), Duration::from_millis(500)];

/// Posts JSON, again after a failure that may pass.
pub(crate) async fn post(api: &Api, webhook: &Webhook, body: &[u8]) -> Result<Bytes, DialError> {
    let endpoint = Endpoint::from_url(&webhook.url)?.with_clean_path().with_trust(webhook.trust.clone());
    let endpoint = endpoint.with_certificate(webhook.certificate.clone());
    let endpoint = webhook.server_name.as_deref().into_iter().fold(endpoint, Endpoint::with_server_name);
    let endpoint = webhook.authorization.as_deref().into_iter().fold(endpoint, Endpoint::with_authorization);
    let mut pauses = PAUSES.into_iter();
    loop {
        match (endpoint.post_json(api, body.to_vec(), CALL_LIMIT).await, pauses.next()) {
            (Err(error), Some(pause)) if may_pass(&error) => tokio::time::sleep(pause).await,
            (answer, _) => return answer,
        }
    }
}

fn may_pass(error: &DialError) -> bool {
    match error {
        DialError::Status(code) => code.is_server_error() || *code == http::StatusCode::TOO_MANY_REQUESTS,
        other => matches!(other, DialError::Transport(_)),
    }
}

/// The status that a webhook gives a review; the field `verdict` of the status says yes or no. Failures are not cached.
pub(crate) async fn review<R: View, S: View>(
    api: &Api,
    asked: &ReviewWebhook,
    review: &R,
    (status, verdict): (Field<R, S>, Field<S, bool>),
    deadline: Instant,
) -> Result<S, DialError> {
    let body = review.json().to_string().into_bytes();
    let key = fingerprint(&body);
    if let Some(status) = api.authentication.reviews.get(&key) {
        return Ok(S::from_json(status));
    }
    let answer = tokio::time::timeout_at(deadline.into(), post(api, &asked.webhook, &body)).await;
    let answer = api_json::from_slice::<Value>(&answer.map_err(|_| DialError::Timeout)??).unwrap_or_default();
    let status = answer
        .get(status.name())
        .map(S::of)
        .ok_or_else(|| DialError::Transport("the answer is no review".to_owned()))?;
    let ttl = if status.get(verdict) == Some(true) { asked.granted_ttl } else { asked.refused_ttl };
    api.authentication.reviews.insert(key, status.json().clone(), ttl);
    Ok(status.clone())
}
