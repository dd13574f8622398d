//! One call of a webhook: the AdmissionReview, and what its answer means.

use std::time::Instant;

use api_json::{Value, json};
use api_kinds::path::{entries, has, is_true, items, text};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::attempt::{Attempt, Phase};
use super::evaluation::Variables;
use super::review::{Review, operation_name};
use super::webhook::Webhook;
use crate::Status;
use crate::audit::annotate;

const V1: &str = "admission.k8s.io/v1";
const V1_BETA: &str = "admission.k8s.io/v1beta1";

pub(super) async fn validate(attempt: &Attempt<'_>, webhook: &Webhook, object: &Value) -> Result<(), Status> {
    let Some(review) = review_for(attempt, webhook, object).await? else { return Ok(()) };
    call(webhook, &review).await.map(drop)
}

/// Returns whether the object changed; `None` when the webhook does not apply. `turn` names the call in the audit log.
pub(super) async fn mutate(
    attempt: &Attempt<'_>,
    webhook: &Webhook,
    object: &mut Value,
    turn: &str,
) -> Result<Option<bool>, Status> {
    let Some(mut review) = review_for(attempt, webhook, object).await? else { return Ok(None) };
    let patch = call(webhook, &review).await?;
    let is_changed = apply(&patch, &mut review)
        .map_err(|why| Status::internal(format!("admission webhook {:?} {why}", webhook.name)))?;
    let outcome = json!({"configuration": webhook.configuration, "webhook": webhook.name, "mutated": is_changed});
    annotate(&format!("mutation.webhook.admission.k8s.io/{turn}"), &outcome.to_string());
    if is_changed {
        review.write_back(object).await?;
    }
    Ok(Some(is_changed))
}

fn apply(patch: &Value, review: &mut Review<'_>) -> Result<bool, String> {
    if patch.as_array().is_none_or(Vec::is_empty) {
        return Ok(false);
    }
    if review.object.is_null() {
        return Err("attempted to modify the object, which is not supported for this operation".to_owned());
    }
    let mut patched = review.object.clone();
    let applied = api_schema::patch::json::apply(&mut patched, patch)
        .map_err(|error| crate::redaction::quote(review.attempt.request.context.kind, error));
    applied
        .and_then(|()| review.mutate(patched))
        .map_err(|why| format!("returned a patch that cannot be applied: {why}"))
}

/// `None` when selectors or match conditions exclude the request.
async fn review_for<'a>(
    attempt: &'a Attempt<'_>,
    webhook: &Webhook,
    object: &Value,
) -> Result<Option<Review<'a>>, Status> {
    let request = attempt.request;
    let Some(version) = webhook.matcher.version(request).filter(|_| webhook.matcher.selects(attempt, object)) else {
        return Ok(None);
    };
    let review = Review::new(attempt, version, object).await?;
    let verdict = Variables::new(&review, &Value::Null).meet(&webhook.conditions);
    match verdict {
        Ok(is_met) => Ok(is_met.then_some(review)),
        Err(_) if webhook.ignores_failure => Ok(None),
        Err(why) => Err(Status::forbidden(request.context.kind, request.name, &why)),
    }
}

/// The patch of a webhook that allows the request; null without one.
async fn call(webhook: &Webhook, review: &Review<'_>) -> Result<Value, Status> {
    let (Attempt { api, request, phase, .. }, began) = (review.attempt, Instant::now());
    let verdict = decide(webhook, review).await;
    let phase = if *phase == Phase::Mutating { "admit" } else { "validating" };
    api.metrics.admission.webhook_called(
        &webhook.name,
        phase,
        operation_name(request.operation),
        verdict.is_err(),
        began.elapsed(),
    );
    verdict
}

async fn decide(webhook: &Webhook, review: &Review<'_>) -> Result<Value, Status> {
    let (name, attempt) = (&webhook.name, review.attempt);
    let answer = exchange(webhook, review).await.and_then(|response| Ok((decode_patch(&response)?, response)));
    let (patch, response) = match answer {
        Ok(answer) => answer,
        // A client must not get around a webhook by asking for a short timeout.
        Err(_) if Instant::now() >= attempt.request.context.deadline => {
            return Err(Status::timeout(format!(
                "request did not complete within requested timeout: waiting for webhook {name:?}"
            )));
        }
        Err(why) if webhook.ignores_failure => {
            tracing::warn!(webhook = name.as_str(), why, "a webhook failed, and is ignored");
            return Ok(Value::Null);
        }
        Err(why) => return Err(Status::internal(format!("failed calling webhook {name:?}: {why}"))),
    };
    for (key, value) in entries(&response, "auditAnnotations") {
        annotate(&format!("{name}/{key}"), value.as_str().unwrap_or_default());
    }
    items(&response, "warnings").iter().filter_map(Value::as_str).for_each(|warning| attempt.warn(warning.to_owned()));
    if is_true(&response, "allowed") { Ok(patch) } else { Err(denial(name, &response["status"])) }
}

/// The AdmissionResponse.
async fn exchange(webhook: &Webhook, review: &Review<'_>) -> Result<Value, String> {
    let Attempt { api, request, phase, .. } = *review.attempt;
    let endpoint = webhook.endpoint.as_ref().map_err(|error| format!("could not get REST client: {error}"))?;
    let (uid, mut asked) = (api.config.uid(), review.attributes.clone());
    asked["uid"] = uid.as_str().into();
    asked["object"] = review.object.clone();
    asked["oldObject"] = review.old.clone();
    let version = if webhook.is_beta { V1_BETA } else { V1 };
    let body = json!({"kind": "AdmissionReview", "apiVersion": version, "request": asked}).to_string();
    let timeout = webhook.timeout.min(request.context.deadline.saturating_duration_since(Instant::now()));
    let answer = endpoint
        .post_json(api, body.into(), timeout)
        .await
        .map_err(|error| format!("failed to call webhook: Post \"{endpoint}\": {error}"))?;
    let answer: Value =
        api_json::from_slice(&answer).map_err(|error| format!("failed to call webhook: json parse error: {error}"))?;
    match fault(&answer, &uid, phase, webhook.is_beta) {
        Some(fault) => Err(format!("received invalid webhook response: {fault}")),
        None => Ok(answer["response"].clone()),
    }
}

fn fault(answer: &Value, uid: &str, phase: Phase, is_beta: bool) -> Option<String> {
    let (response, version, kind) = (&answer["response"], text(answer, "apiVersion"), text(answer, "kind"));
    Some(match (!text(response, "patch").is_empty(), has(response, "patchType")) {
        _ if !response.is_object() => "webhook response was absent".to_owned(),
        _ if is_beta => return None,
        _ if response["uid"] != uid => format!("expected response.uid={uid:?}, got {:?}", text(response, "uid")),
        _ if (version, kind) != (V1, "AdmissionReview") => {
            format!("expected webhook response of {V1}, Kind=AdmissionReview, got {version}, Kind={kind}")
        }
        (true, _) if phase == Phase::Validating => "validating webhook may not return response.patch".to_owned(),
        (true, false) => "webhook returned response.patch but not response.patchType".to_owned(),
        (false, true) => "webhook returned response.patchType but not response.patch".to_owned(),
        (true, true) if response["patchType"] != "JSONPatch" => {
            format!("unsupported patch type {}", response["patchType"])
        }
        _ => return None,
    })
}

fn decode_patch(response: &Value) -> Result<Value, String> {
    let encoded = text(response, "patch");
    if encoded.is_empty() || !is_true(response, "allowed") {
        return Ok(Value::Null);
    }
    let patch = STANDARD
        .decode(encoded.replace(['\r', '\n'], ""))
        .ok()
        .and_then(|json| api_json::from_slice::<Value>(&json).ok());
    patch
        .filter(|patch| api_schema::patch::json::operations(patch).is_ok())
        .ok_or_else(|| "received undecodable patch in webhook response".to_owned())
}

fn denial(webhook: &str, status: &Value) -> Status {
    let why = [text(status, "message"), text(status, "reason")].into_iter().find(|why| !why.is_empty());
    let why = why.map_or_else(|| " without explanation".to_owned(), |why| format!(": {why}"));
    Status::relayed(status, format!("admission webhook {webhook:?} denied the request{why}"))
}
