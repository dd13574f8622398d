//! Grants of keys in `trireme.v1.Store`: ClusterRoles with a [`KeyVerb`] on non-resource URLs.
//!
//! Only RBAC decides, and only a rule that spells out the verb counts. The wildcard verb `*` grants
//! no keys, so a role that was written for another purpose cannot grant any by accident.

use std::sync::Arc;
use std::time::Instant;

use api_memory::Account;
use http::Extensions;
use tokio::sync::watch;

use super::authorizers::Authorizer;
use super::chain::with_policy;
use super::read_barrier::{Freshness, ReadBarrier};
use super::watch_permit::policy_changes;
use crate::request::allowance::OpenRequest;
use crate::{Api, Identity, Status};

/// What a rule allows with keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyVerb {
    /// Get, list, watch and compare.
    Read,
    /// Put and delete.
    Write,
}

impl KeyVerb {
    /// The verb as a rule spells it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Read => "read-keys",
            Self::Write => "write-keys",
        }
    }
}

/// A user during one call that needs its grants. The call counts among the user's open requests
/// until this is dropped.
pub struct Grantee {
    api: Arc<Api>,
    identity: Identity,
    open: OpenRequest,
}

impl Grantee {
    /// Counts a call, and waits until this master has every grant and revocation that was
    /// acknowledged before it.
    ///
    /// # Errors
    /// When the user has too many open calls, or no quorum answers.
    pub async fn admit(
        api: Arc<Api>,
        identity: Identity,
        call: &Extensions,
        deadline: Instant,
    ) -> Result<Self, Status> {
        let open = api.tenants.admit(&*api.store, &identity, call)?;
        let mut barrier = ReadBarrier::new(Freshness::Linearizable, deadline);
        barrier
            .before_allowing(&api)
            .await
            .map_err(|error| Status::from_read_error(&error, None))?;
        Ok(Self { api, identity, open })
    }

    pub fn user(&self) -> &str {
        &self.identity.user
    }

    /// Digests of this user together with a message, under each of the cluster's keys, the active
    /// one first. An account that was deleted and created again has other digests.
    pub fn keyed_digests(&self, message: [u8; 8]) -> Vec<[u8; 16]> {
        let Identity { user, uid, .. } = &self.identity;
        let length = (user.len() as u64).to_le_bytes();
        let parts = [b"grantee", &message[..], &length, user.as_bytes(), uid.as_bytes()];
        self.api.config.keyring.keyed_digests(&parts.concat())
    }

    /// The account to which the call's memory is charged.
    pub fn account(&self) -> &Account {
        &self.open.account
    }

    /// The URLs of the user's rules with this verb: keys, or prefixes with a final `*`.
    pub fn patterns(&self, verb: KeyVerb) -> Vec<Box<str>> {
        let authorizers = self.api.config.access.authorizers.current();
        if !authorizers.iter().any(|authorizer| matches!(authorizer, Authorizer::Rbac)) {
            return Vec::new();
        }
        with_policy(&self.api, |rbac| rbac.paths_with_verb(&self.identity, verb.name()))
    }

    /// Signals each change of a role or a binding.
    pub fn policy_changes(&self) -> watch::Receiver<u64> {
        policy_changes(&self.api)
    }
}
