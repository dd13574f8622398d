//! The authenticator of bound ServiceAccount tokens.

use std::sync::Arc;
use std::time::Duration;

use api_kinds::core::node::NODE;
use api_kinds::core::secret::SECRET;
use api_kinds::core::service_account::SERVICE_ACCOUNT;
use api_kinds::pod::POD;
use raft_state::Snapshot;

use super::token_check::{Bearer, TokenCheck, TokenError};
use super::validity::Validity;
use crate::Identity;
use crate::storage::cached_forms;
use crate::token::claims::{Claims, Reference};

/// Tolerated clock skew, and how long a deleted object still counts, as in Kubernetes.
const LEEWAY_S: i64 = 60;
/// How long a valid signature is cached: the usual lifetime of a token. Everything else is checked
/// for every request.
const SIGNATURE_TTL: Duration = Duration::from_secs(3600);

pub(super) async fn authenticate(check: &mut TokenCheck<'_>) -> Result<Bearer, TokenError> {
    let claims = verified_claims(check).ok_or(TokenError::Foreign)?;
    let api_audiences =
        check.api.config.issuer.audiences_of(&claims.issuer).ok_or(TokenError::Foreign)?;
    let now_s = check.api.now_us() / 1_000_000;
    if now_s > claims.expires_at_s.saturating_add(LEEWAY_S) {
        return Err(TokenError::Expired);
    }
    if now_s + LEEWAY_S < claims.issued_at_s {
        return Err(TokenError::NotYetValid);
    }
    let audiences = check.shared_audiences(&claims.audiences, &api_audiences)?;

    // A first attempt skips the read barrier: the store verifies these objects with the write.
    if let Some(attempt) = &mut check.barrier.first_attempt
        && let Some(Validity { objects, .. }) =
            validity(&check.api.store.snapshot(), &claims, now_s)
    {
        attempt.rest_on_token(check.token, objects.iter().map(Arc::as_ref));
        return Ok((identity(&claims), audiences));
    }

    let found = check.look_up(|snapshot| validity(snapshot, &claims, now_s)).await?;
    check.validity = found.ok_or(TokenError::Invalidated)?;
    Ok((identity(&claims), audiences))
}

fn verified_claims(check: &TokenCheck<'_>) -> Option<Arc<Claims>> {
    let cache = &check.api.authentication.verified;
    cache.get(&check.fingerprint).or_else(|| {
        let claims = Arc::new(Claims::verify(&*check.api.config.tokens, check.token)?);
        cache.insert(check.fingerprint, claims.clone(), SIGNATURE_TTL);
        Some(claims)
    })
}

/// The objects that a token is bound to, and when it ends; `None` unless all of them still exist.
fn validity(snapshot: &Snapshot, claims: &Claims, now_s: i64) -> Option<Validity> {
    // In a pod's token, the node is only information.
    let bound_node = if claims.pod.is_none() { claims.node.as_ref() } else { None };
    let references = [
        (&SERVICE_ACCOUNT, Some(&claims.account)),
        (&POD, claims.pod.as_ref()),
        (&SECRET, claims.secret.as_ref()),
        (&NODE, bound_node),
    ];

    let mut objects = Vec::new();
    let mut ends_at_s = claims.expires_at_s;
    for (kind, wanted) in references {
        let Some(wanted) = wanted else { continue };
        let entry = snapshot.get(kind.key(&claims.namespace, &wanted.name).as_bytes())?;
        let metadata = &cached_forms::decoded(entry)["metadata"];
        if metadata["uid"] != wanted.uid.as_str() {
            return None;
        }
        if let Some(at_us) = metadata["deletionTimestamp"].as_str().and_then(api_kinds::time::parse)
        {
            ends_at_s = ends_at_s.min(at_us / 1_000_000);
        }
        objects.push(entry.clone());
    }

    let refused_from_s = ends_at_s.saturating_add(LEEWAY_S + 1);
    let until_us = Some(refused_from_s.saturating_mul(1_000_000));
    (now_s < refused_from_s).then_some(Validity { objects, until_us })
}

fn identity(claims: &Claims) -> Identity {
    let mut extra = vec![(
        "authentication.kubernetes.io/credential-id".to_owned(),
        format!("JTI={}", claims.id),
    )];
    for (what, reference) in [("pod", &claims.pod), ("node", &claims.node)] {
        if let Some(Reference { name, uid }) = reference {
            extra.push((format!("authentication.kubernetes.io/{what}-name"), name.clone()));
            extra.push((format!("authentication.kubernetes.io/{what}-uid"), uid.clone()));
        }
    }
    Identity {
        extra,
        ..Identity::of_account(&claims.namespace, &claims.account.name, &claims.account.uid)
    }
}
