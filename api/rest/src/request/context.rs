//! The context of a request, for handlers.

use std::sync::Arc;
use std::time::Instant;

use api_crd::CustomVersion;
use api_kinds::Kind;
use api_schema::FieldValidation;
use raft_state::Epoch;

use super::object_type::ObjectType;
use super::request_id::IdentifiedWrite;
use crate::access::first_attempt::FirstAttempt;
use crate::storage::staging::Staging;
use crate::{Identity, Status};

/// One request, whether it came over HTTP or from a controller.
#[derive(Clone, Debug)]
pub(crate) struct Context {
    pub(crate) identity: Identity,
    pub(crate) kind: &'static Kind,
    /// Set with a custom kind. Read it by [`Context::custom`].
    pub(crate) custom: Option<CustomVersion>,
    /// Empty for cluster-wide kinds, and for lists over all namespaces.
    pub(crate) namespace: String,
    pub(crate) deadline: Instant,
    pub(crate) dry_run: bool,
    /// The leader's epoch, in calls of the controllers and the scheduler.
    pub(crate) epoch: Option<Epoch>,
    /// The field manager.
    pub(crate) manager: String,
    /// The program with its version, for the history.
    pub(crate) client: String,
    pub(crate) validation: FieldValidation,
    /// Skips validation by kind, for the objects that every cluster has: their endpoints may be
    /// loopback addresses, for example.
    pub(crate) trusted: bool,
    /// Set for a request that has skipped the read barrier. Read it by [`Context::unconfirmed`].
    pub(crate) first_attempt: Option<Arc<FirstAttempt>>,
    /// Set for a write with a request id.
    pub(crate) identified: Option<Arc<IdentifiedWrite>>,
    /// Set for a write within a transaction, which commits nothing itself.
    pub(crate) staging: Option<Arc<Staging>>,
}

impl Context {
    /// The first attempt, while no quorum has confirmed the state that let the request in.
    pub(crate) fn unconfirmed(&self) -> Option<&FirstAttempt> {
        self.first_attempt.as_deref().filter(|attempt| !attempt.is_confirmed())
    }

    /// Ends an unconfirmed attempt, before a step that its precondition does not cover.
    pub(crate) fn require_confirmed(&self) -> Result<(), Status> {
        self.unconfirmed().map_or(Ok(()), |attempt| Err(attempt.give_up()))
    }

    /// The version of a custom kind. A context that was copied for another kind has none.
    pub(crate) fn custom(&self) -> Option<&CustomVersion> {
        self.custom.as_ref().filter(|version| version.kind().is(self.kind))
    }

    /// The kind with its schema.
    pub(crate) fn object_type(&self) -> ObjectType<'_> {
        self.custom().map_or_else(|| self.kind.into(), ObjectType::from)
    }

    /// The key of an object of this request.
    pub(crate) fn key(&self, name: &str) -> String {
        self.kind.key(&self.namespace, name)
    }

    /// The prefix of what a list or watch covers.
    pub(crate) fn prefix(&self) -> String {
        if self.namespace.is_empty() {
            self.kind.key_prefix()
        } else {
            format!("{}{}/", self.kind.key_prefix(), self.namespace)
        }
    }
}
