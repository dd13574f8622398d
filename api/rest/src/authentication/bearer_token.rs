//! Authentication by bearer token: the first authenticator that knows the token decides.

use super::token_check::{Bearer, TokenCheck, TokenError};
use super::{bootstrap_token, legacy_token, oidc, service_account, webhook};
use crate::Api;
use crate::authorization::read_barrier::ReadBarrier;

/// Authenticates a token for some audiences, or for the API when there are none.
pub(crate) async fn authenticate(
    api: &Api,
    token: &str,
    audiences: &[String],
    barrier: &mut ReadBarrier,
) -> Result<Bearer, TokenError> {
    authenticate_check(&mut TokenCheck::new(api, token, audiences, barrier)).await
}

/// As [`authenticate`], and leaves the token's validity in `check`.
pub(super) async fn authenticate_check(check: &mut TokenCheck<'_>) -> Result<Bearer, TokenError> {
    if let Some(identity) = check.api.config.access.static_tokens.get(&check.fingerprint) {
        return check.accept_for_api(identity.clone().without_member_groups());
    }

    let mut answer = service_account::authenticate(check).await;
    if matches!(answer, Err(TokenError::Foreign)) {
        answer = legacy_token::authenticate(check).await;
    }
    if matches!(answer, Err(TokenError::Foreign)) {
        answer = bootstrap_token::authenticate(check).await;
    }
    if matches!(answer, Err(TokenError::Foreign)) {
        answer = Box::pin(oidc::authenticator::authenticate(check)).await;
        // A token of a known issuer may be meant for the webhook, for example with another
        // audience.
        if matches!(answer, Err(TokenError::Refused(_))) {
            return Box::pin(webhook::authenticate(check)).await.or(answer);
        }
    }
    if matches!(answer, Err(TokenError::Foreign)) {
        answer = Box::pin(webhook::authenticate(check)).await;
    }
    answer.map(|(identity, audiences)| (identity.without_member_groups(), audiences))
}
