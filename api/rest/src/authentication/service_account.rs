//! The authenticator of bound ServiceAccount tokens.

use std::sync::Arc;
use std::time::Duration;

use api_kinds::Kind;
use api_kinds::core::node::NODE;
use api_kinds::core::secret::SECRET;
use api_kinds::core::service_account::SERVICE_ACCOUNT;
use api_kinds::pod::POD;
use raft_state::Snapshot;

use super::token_check::{Bearer, TokenCheck, TokenError};
use crate::Identity;
use crate::storage::cached_forms;
use crate::token::claims::{Claims, Reference};

/// Tolerated clock skew, and how long a deleted object still counts, as in Kubernetes.
const LEEWAY_S: i64 = 60;
/// How long a good signature is remembered: the usual life of a token. All else is checked at every request.
const SIGNATURE_TTL: Duration = Duration::from_secs(3600);

pub(super) async fn authenticate(check: &mut TokenCheck<'_>) -> Result<Bearer, TokenError> {
    let claims = verified_claims(check).ok_or(TokenError::Foreign)?;
    let of_api = check.api.config.issuer.audiences_of(&claims.issuer).ok_or(TokenError::Foreign)?;
    let now_s = check.api.now_us() / 1_000_000;
    if now_s > claims.expires_at_s.saturating_add(LEEWAY_S) {
        return Err(TokenError::Expired);
    }
    if now_s + LEEWAY_S < claims.issued_at_s {
        return Err(TokenError::NotYetValid);
    }
    let audiences = check.shared_audiences(&claims.audiences, &of_api)?;
    let found =
        check.look_up(|snapshot| is_bound_to_existing(snapshot, &claims, now_s).then(|| identity(&claims))).await?;
    Ok((found.ok_or(TokenError::Invalidated)?, audiences))
}

fn verified_claims(check: &TokenCheck<'_>) -> Option<Arc<Claims>> {
    let cache = &check.api.authentication.verified;
    cache.get(&check.fingerprint).or_else(|| {
        let claims = Arc::new(Claims::verify(&*check.api.config.tokens, check.token)?);
        cache.insert(check.fingerprint, claims.clone(), SIGNATURE_TTL);
        Some(claims)
    })
}

/// Whether every object that a token is bound to still exists.
fn is_bound_to_existing(snapshot: &Snapshot, claims: &Claims, now_s: i64) -> bool {
    let exists = |kind: &Kind, namespace: &str, wanted: &Reference| {
        let Some(entry) = snapshot.get(kind.key(namespace, &wanted.name).as_bytes()) else { return false };
        let metadata = &cached_forms::decoded(entry)["metadata"];
        let deleted_at = metadata["deletionTimestamp"].as_str().and_then(api_kinds::time::parse);
        metadata["uid"] == wanted.uid.as_str() && deleted_at.is_none_or(|at_us| at_us / 1_000_000 + LEEWAY_S >= now_s)
    };
    exists(&SERVICE_ACCOUNT, &claims.namespace, &claims.account)
        && claims.pod.as_ref().is_none_or(|pod| exists(&POD, &claims.namespace, pod))
        && claims.secret.as_ref().is_none_or(|secret| exists(&SECRET, &claims.namespace, secret))
        && (claims.pod.is_some() || claims.node.as_ref().is_none_or(|node| exists(&NODE, "", node)))
}

fn identity(claims: &Claims) -> Identity {
    let mut extra = vec![("authentication.kubernetes.io/credential-id".to_owned(), format!("JTI={}", claims.id))];
    for (what, reference) in [("pod", &claims.pod), ("node", &claims.node)] {
        if let Some(Reference { name, uid }) = reference {
            extra.push((format!("authentication.kubernetes.io/{what}-name"), name.clone()));
            extra.push((format!("authentication.kubernetes.io/{what}-uid"), uid.clone()));
        }
    }
    Identity { extra, ..Identity::of_account(&claims.namespace, &claims.account.name, &claims.account.uid) }
}
