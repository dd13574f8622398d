//! The token webhook: another server answers a TokenReview.

use api_json::{Value, json};
use api_kinds::path::{items, text};

use super::token_check::{Bearer, TokenCheck, TokenError};
use crate::Identity;
use crate::access::webhook;

pub(super) async fn authenticate(check: &mut TokenCheck<'_>) -> Result<Bearer, TokenError> {
    let config = &check.api.config;
    let asked = config.access.token_webhook.as_ref().ok_or(TokenError::Foreign)?;
    let of_api = config.issuer.own_audiences();
    let wanted = if check.audiences.is_empty() { &of_api } else { check.audiences };
    let spec = json!({"token": check.token, "audiences": wanted});
    let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "TokenReview", "spec": spec});
    let status =
        webhook::review(check.api, asked, &review, "authenticated", check.barrier.deadline).await.map_err(|error| {
            tracing::warn!(%error, "the token webhook failed");
            TokenError::Refused(format!("the token webhook failed: {error}"))
        })?;
    let user = text(&status["user"], "username");
    if status["authenticated"] != true || user.is_empty() {
        return Err(status["error"].as_str().map_or(TokenError::Foreign, |why| TokenError::Refused(why.to_owned())));
    }
    let found: Vec<String> = items(&status, "audiences").iter().filter_map(Value::as_str).map(str::to_owned).collect();
    // A webhook that knows nothing of audiences vouches for those of the API.
    let audiences = check.shared_audiences(if found.is_empty() { &of_api } else { &found }, &of_api)?;
    Ok((Identity::described_by(user, &status["user"]), audiences))
}
