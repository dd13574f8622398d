//! The token webhook: another server answers a TokenReview.

use api_types::authentication::{TokenReview, TokenReviewStatus};
use api_types::{View, typed};

use super::token_check::{Bearer, TokenCheck, TokenError};
use super::validity::EXTERNAL_RECHECK_US;
use crate::Identity;
use crate::access::webhook;
use crate::identity::texts;

pub(super) async fn authenticate(check: &mut TokenCheck<'_>) -> Result<Bearer, TokenError> {
    let config = &check.api.config;
    let server = config.access.token_webhook.as_ref().ok_or(TokenError::Foreign)?;
    let api_audiences = config.issuer.own_audiences();
    let wanted = if check.audiences.is_empty() { &api_audiences } else { check.audiences };
    let review = typed!(TokenReview {
        api_version: "authentication.k8s.io/v1",
        kind: "TokenReview",
        spec: { token: check.token, audiences: wanted },
    });

    let cache = &check.api.authentication.reviews;
    let granted_field = TokenReviewStatus::AUTHENTICATED.name();
    let deadline = check.barrier.deadline;
    let status = webhook::review(check.api, server, cache, review.json(), granted_field, deadline)
        .await
        .map(TokenReviewStatus::from_json)
        .map_err(|error| {
            tracing::warn!(%error, "the token webhook failed");
            TokenError::WebhookFailed(error.to_string())
        })?;

    let user = status.user().username();
    if status.authenticated() != Some(true) || user.is_empty() {
        return Err(status
            .text(TokenReviewStatus::ERROR)
            .map_or(TokenError::Foreign, |why| TokenError::Refused(why.to_owned())));
    }

    // A webhook that returns no audiences vouches for the API's own.
    let returned: Vec<String> = texts(status.audiences()).collect();
    let found = if returned.is_empty() { &api_audiences } else { &returned };
    let audiences = check.shared_audiences(found, &api_audiences)?;
    check.validity.until_us = Some(check.api.now_us() + EXTERNAL_RECHECK_US);
    Ok((Identity::described_by(user, status.user().json()), audiences))
}
