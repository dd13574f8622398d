//! One call of a webhook: the AdmissionReview, and what its answer means.

use std::time::Instant;

use api_json::Value;
use api_types::{View, meta};
use serde::Serialize;

use super::admission_review::{
    AdmissionRequest, AdmissionResponse, KIND, ReturnedReview, SentReview, V1, V1_BETA,
    operation_type,
};
use super::dispatch::{Dispatch, Phase};
use super::evaluation::Variables;
use super::review::Review;
use super::webhook::Webhook;
use crate::Status;
use crate::audit::annotate;

/// The value of the audit annotation for a call of a mutating webhook.
#[derive(Serialize)]
struct MutationAnnotation<'a> {
    configuration: &'a str,
    webhook: &'a str,
    mutated: bool,
}

pub(super) async fn validate(
    dispatch: &Dispatch<'_>,
    webhook: &Webhook,
    object: &Value,
) -> Result<(), Status> {
    let Some(review) = review_for(dispatch, webhook, object).await? else { return Ok(()) };
    call(webhook, &review).await.map(drop)
}

/// Returns whether the object changed; `None` when the webhook does not apply. `call_id` names the
/// call in the audit log.
pub(super) async fn mutate(
    dispatch: &Dispatch<'_>,
    webhook: &Webhook,
    object: &mut Value,
    call_id: &str,
) -> Result<Option<bool>, Status> {
    let Some(mut review) = review_for(dispatch, webhook, object).await? else { return Ok(None) };
    let patch = call(webhook, &review).await?;
    let is_changed = apply(&patch, &mut review)
        .map_err(|why| Status::internal(format!("admission webhook {:?} {why}", webhook.name)))?;

    let outcome = MutationAnnotation {
        configuration: &webhook.configuration,
        webhook: &webhook.name,
        mutated: is_changed,
    };
    annotate(
        &format!("mutation.webhook.admission.k8s.io/{call_id}"),
        &api_json::to_string(&outcome).map_err(Status::internal)?,
    );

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
        return Err(
            "attempted to modify the object, which is not supported for this operation".to_owned()
        );
    }

    let mut patched = review.object.clone();
    let applied = api_schema::patch::json::apply(&mut patched, patch)
        .map_err(|error| crate::redaction::quote(review.dispatch.request.context.kind, error));
    applied
        .and_then(|()| review.mutate(patched))
        .map_err(|why| format!("returned a patch that cannot be applied: {why}"))
}

/// `None` when selectors or match conditions exclude the request.
async fn review_for<'a>(
    dispatch: &'a Dispatch<'_>,
    webhook: &Webhook,
    object: &Value,
) -> Result<Option<Review<'a>>, Status> {
    let request = dispatch.request;
    let Some(version) = webhook.matcher.version(request) else { return Ok(None) };
    if !webhook.matcher.selects(dispatch, object) {
        return Ok(None);
    }

    let review = Review::new(dispatch, version, object).await?;
    if webhook.conditions.is_empty() {
        return Ok(Some(review));
    }
    let conditions_hold = Variables::new(&review, &Value::Null).all_hold(&webhook.conditions);
    match conditions_hold {
        Ok(is_met) => Ok(is_met.then_some(review)),
        Err(_) if webhook.ignores_failure => Ok(None),
        Err(why) => Err(Status::forbidden(request.context.kind, request.name, &why)),
    }
}

/// The patch of a webhook that allows the request; null without one.
async fn call(webhook: &Webhook, review: &Review<'_>) -> Result<Value, Status> {
    let Dispatch { api, request, phase, .. } = review.dispatch;
    let began = Instant::now();
    let result = decide(webhook, review).await;

    let phase = if *phase == Phase::Mutating { "admit" } else { "validating" };
    api.metrics.admission.webhook_called(
        &webhook.name,
        phase,
        operation_type(request.operation).as_str(),
        result.is_err(),
        began.elapsed(),
    );
    result
}

async fn decide(webhook: &Webhook, review: &Review<'_>) -> Result<Value, Status> {
    let name = &webhook.name;
    let dispatch = review.dispatch;
    let answer = exchange(webhook, review)
        .await
        .and_then(|response| Ok((decode_patch(&response)?, response)));
    let (patch, response) = match answer {
        Ok(answer) => answer,
        // A client must not get around a webhook by asking for a short timeout.
        Err(_) if Instant::now() >= dispatch.request.context.deadline => {
            return Err(Status::timeout(format!(
                "request did not complete within requested timeout: waiting for webhook {name:?}"
            )));
        }
        Err(why) if webhook.ignores_failure => {
            tracing::warn!(webhook = name.as_str(), why, "a webhook failed, and is ignored");
            return Ok(Value::Null);
        }
        Err(why) => {
            return Err(Status::internal(format!("failed calling webhook {name:?}: {why}")));
        }
    };

    for (key, value) in &response.audit_annotations {
        annotate(&format!("{name}/{key}"), value);
    }
    for warning in response.warnings.iter().filter_map(Value::as_str) {
        dispatch.warn(warning.to_owned());
    }
    if response.allowed { Ok(patch) } else { Err(denial(name, meta::Status::of(&response.status))) }
}

async fn exchange(webhook: &Webhook, review: &Review<'_>) -> Result<AdmissionResponse, String> {
    let Dispatch { api, request, phase, .. } = *review.dispatch;
    let endpoint =
        webhook.endpoint.as_ref().map_err(|error| format!("could not get REST client: {error}"))?;
    let settings = &api.config.admission_settings;
    let users = if phase == Phase::Mutating {
        &settings.mutating_users
    } else {
        &settings.validating_users
    };
    let user = users.as_ref().and_then(|users| users.for_server(&endpoint.authority()));
    let with_user = user.map(|user| endpoint.clone().with_credentials(user.clone()));
    let endpoint = with_user.as_ref().unwrap_or(endpoint);

    let uid = api.config.uid();
    let sent = SentReview {
        kind: KIND,
        api_version: if webhook.is_beta { V1_BETA } else { V1 },
        request: AdmissionRequest {
            attributes: review.attributes(),
            uid: &uid,
            object: &review.object,
            old_object: &review.old,
        },
    };
    let body =
        api_json::to_vec(&sent).map_err(|error| format!("could not encode the review: {error}"))?;

    let timeout =
        webhook.timeout.min(request.context.deadline.saturating_duration_since(Instant::now()));
    let answer = endpoint
        .post_json(api, body, timeout)
        .await
        .map_err(|error| format!("failed to call webhook: Post \"{endpoint}\": {error}"))?;
    let answer: Value = api_json::from_slice(&answer)
        .map_err(|error| format!("failed to call webhook: json parse error: {error}"))?;
    checked(api_schema::lenient::read(&answer), &uid, phase, webhook.is_beta)
        .map_err(|fault| format!("received invalid webhook response: {fault}"))
}

/// The response in an answer, unless the answer breaks the protocol.
fn checked(
    answer: ReturnedReview,
    uid: &str,
    phase: Phase,
    is_beta: bool,
) -> Result<AdmissionResponse, String> {
    let ReturnedReview { kind, api_version, response } = answer;
    let response = response.ok_or("webhook response was absent")?;
    if is_beta {
        return Ok(response);
    }
    if response.uid != uid {
        return Err(format!("expected response.uid={uid:?}, got {:?}", response.uid));
    }
    if api_version != V1 || kind != KIND {
        return Err(format!(
            "expected webhook response of {V1}, Kind={KIND}, got {api_version}, Kind={kind}"
        ));
    }

    let has_patch = !response.patch.is_empty();
    let has_patch_type = !response.patch_type.is_null();
    match (has_patch, has_patch_type) {
        (true, _) if phase == Phase::Validating => {
            Err("validating webhook may not return response.patch".to_owned())
        }
        (true, false) => {
            Err("webhook returned response.patch but not response.patchType".to_owned())
        }
        (false, true) => {
            Err("webhook returned response.patchType but not response.patch".to_owned())
        }
        (true, true) if response.patch_type != "JSONPatch" => {
            Err(format!("unsupported patch type {}", response.patch_type))
        }
        _ => Ok(response),
    }
}

fn decode_patch(response: &AdmissionResponse) -> Result<Value, String> {
    if response.patch.is_empty() || !response.allowed {
        return Ok(Value::Null);
    }
    let patch = api_text::decode_base64(&response.patch)
        .ok()
        .and_then(|json| api_json::from_slice::<Value>(&json).ok());
    patch
        .filter(|patch| api_schema::patch::json::operations(patch).is_ok())
        .ok_or_else(|| "received undecodable patch in webhook response".to_owned())
}

fn denial(webhook: &str, status: &meta::Status) -> Status {
    let why = [status.message(), status.reason()].into_iter().find(|why| !why.is_empty());
    let why = why.map_or_else(|| " without explanation".to_owned(), |why| format!(": {why}"));
    Status::from_webhook(status, format!("admission webhook {webhook:?} denied the request{why}"))
}
