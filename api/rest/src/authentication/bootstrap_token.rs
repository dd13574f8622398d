//! Bootstrap tokens, `<id>.<secret>`, with which new nodes request their certificate. Each is a
//! Secret in `kube-system`.

use std::collections::BTreeSet;

use api_json::Value;
use api_kinds::accessors::{has, text};
use api_kinds::core::secret::SECRET;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use raft_state::Snapshot;

use super::token_check::{Bearer, TokenCheck, TokenError};
use super::validity::Validity;
use crate::Identity;
use crate::access::ttl_cache::fingerprint;
use crate::storage::cached_forms;

const GROUP: &str = "system:bootstrappers";

pub(super) async fn authenticate(check: &mut TokenCheck<'_>) -> Result<Bearer, TokenError> {
    let is_part = |part: &str, length| {
        part.len() == length && part.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9'))
    };
    let (id, secret) = check.token.split_once('.').ok_or(TokenError::Foreign)?;
    let is_well_formed = is_part(id, 6) && is_part(secret, 16);
    if !is_well_formed || !check.api.config.access.bootstrap_tokens {
        return Err(TokenError::Foreign);
    }

    let key = SECRET.key("kube-system", &format!("bootstrap-token-{id}"));
    let now_us = check.api.now_us();
    let find = |snapshot: &Snapshot| {
        let entry = snapshot.get(key.as_bytes())?;
        let (identity, until_us) = bearer(&cached_forms::decoded(entry), id, secret, now_us)?;
        Some((identity, Validity { objects: vec![entry.clone()], until_us }))
    };
    let (identity, validity) = check.look_up(find).await?.ok_or(TokenError::Foreign)?;
    check.validity = validity;
    check.accept_for_api(identity)
}

/// The user of a valid token, and its expiry if it has one.
fn bearer(stored: &Value, id: &str, secret: &str, now_us: i64) -> Option<(Identity, Option<i64>)> {
    let data = |key| String::from_utf8(STANDARD.decode(text(&stored["data"], key)).ok()?).ok();
    let expires_at_us = match data("expiration")?.as_str() {
        "" => None,
        time => Some(api_kinds::time::parse(time)?),
    };
    let extra_groups = data("auth-extra-groups")?;
    let mut groups: BTreeSet<&str> =
        extra_groups.split(',').filter(|group| !group.is_empty()).collect();

    let is_valid = stored["type"] == "bootstrap.kubernetes.io/token"
        && !has(&stored["metadata"], "deletionTimestamp")
        && data("token-id")? == id
        && fingerprint(data("token-secret")?.as_bytes()) == fingerprint(secret.as_bytes())
        && data("usage-bootstrap-authentication")? == "true"
        && expires_at_us.is_none_or(|at_us| now_us < at_us)
        && groups
            .iter()
            .all(|group| group.strip_prefix(GROUP).is_some_and(|rest| rest.starts_with(':')));
    if !is_valid {
        return None;
    }

    groups.insert(GROUP);
    let groups = groups.into_iter().map(str::to_owned).collect();
    Some((Identity::new(format!("system:bootstrap:{id}"), groups), expires_at_us))
}
