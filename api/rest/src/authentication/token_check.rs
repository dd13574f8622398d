//! What the authenticators of bearer tokens share: the question, the answer, and look-ups behind
//! the read barrier.

use raft_state::Snapshot;
use raft_state::store::ReadError;

use super::validity::Validity;
use crate::access::ttl_cache::{Fingerprint, fingerprint};
use crate::authorization::read_barrier::ReadBarrier;
use crate::{Api, Identity};

/// Why a token is not accepted.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TokenError {
    /// The authenticator does not know the token, so the next one is asked.
    #[error("invalid bearer token")]
    Foreign,
    #[error("service account token has expired")]
    Expired,
    #[error("service account token is not valid yet")]
    NotYetValid,
    #[error("token audiences {found:?} is invalid for the target audiences {wanted:?}")]
    Audience { found: Vec<String>, wanted: Vec<String> },
    #[error("service account token has been invalidated")]
    Invalidated,
    /// Refused by the webhook, or by the checks of an OIDC token.
    #[error("{0}")]
    Refused(String),
    #[error("the token webhook failed: {0}")]
    WebhookFailed(String),
    #[error("cannot look up what the token is bound to: {0}")]
    Unverifiable(#[from] ReadError),
}

/// The bearer of a token, and for which of the wanted audiences the token is valid.
pub(crate) type Bearer = (Identity, Vec<String>);

/// A token to be authenticated.
pub(super) struct TokenCheck<'a> {
    pub(super) api: &'a Api,
    pub(super) token: &'a str,
    pub(super) fingerprint: Fingerprint,
    /// The wanted audiences. Empty means the API's own.
    pub(super) audiences: &'a [String],
    pub(super) barrier: &'a mut ReadBarrier,
    /// Set by the authenticator that accepts the token.
    pub(super) validity: Validity,
}

impl<'a> TokenCheck<'a> {
    pub(super) fn new(
        api: &'a Api,
        token: &'a str,
        audiences: &'a [String],
        barrier: &'a mut ReadBarrier,
    ) -> Self {
        let fingerprint = fingerprint(token.as_bytes());
        Self { api, token, fingerprint, audiences, barrier, validity: Validity::default() }
    }

    /// Looks for what makes the token valid, in a state that is current enough for either answer.
    pub(super) async fn look_up<T>(
        &mut self,
        find: impl Fn(&Snapshot) -> Option<T>,
    ) -> Result<Option<T>, ReadError> {
        self.barrier.before_allowing(self.api).await?;
        if let Some(found) = find(&self.api.store.snapshot()) {
            return Ok(Some(found));
        }
        self.barrier.before_refusing(self.api).await?;
        Ok(find(&self.api.store.snapshot()))
    }

    /// The audiences of a token (`found`) that are also wanted.
    pub(super) fn shared_audiences(
        &self,
        found: &[String],
        api_audiences: &[String],
    ) -> Result<Vec<String>, TokenError> {
        let wanted = if self.audiences.is_empty() { api_audiences } else { self.audiences };
        let shared: Vec<String> =
            wanted.iter().filter(|wanted| found.contains(wanted)).cloned().collect();
        if shared.is_empty() {
            return Err(TokenError::Audience { found: found.to_vec(), wanted: wanted.to_vec() });
        }
        Ok(shared)
    }

    /// Accepts a token without audiences of its own: it is valid for the API, and for nothing else.
    pub(super) fn accept_for_api(&self, identity: Identity) -> Result<Bearer, TokenError> {
        let api_audiences = self.api.config.issuer.own_audiences();
        Ok((identity, self.shared_audiences(&api_audiences, &api_audiences)?))
    }
}
