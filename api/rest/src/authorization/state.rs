//! What a member's authorizers keep between requests.

use std::sync::OnceLock;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;

use super::node::graph::Graph;
use super::rbac::policy::Policy;
use crate::storage::lazy_index::LazyIndex;

/// The indexes of the authorizers, each built at its first use.
#[derive(Default)]
pub(crate) struct AuthorizationState {
    pub(super) policy: LazyIndex<Policy>,
    pub(crate) graph: LazyIndex<Graph>,
    /// When the last successful read barrier began.
    pub(super) confirmed_at: Mutex<Option<Instant>>,
    /// The generation of the policy, for open watches.
    pub(super) policy_changes: OnceLock<watch::Receiver<u64>>,
}
