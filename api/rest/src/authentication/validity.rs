//! The validity of an accepted token: what must stay true for its authenticator to accept it again.

use std::sync::Arc;

use raft_state::{Entry, Snapshot};

/// How often a token is checked again whose validity this cluster cannot see: by the webhook, or
/// against the issuer's keys and the current configuration. It is short beside the two minutes for
/// which a webhook's answer is cached, and long beside the cost of a signature.
pub(super) const EXTERNAL_RECHECK_US: i64 = 30_000_000;

/// The default is that of a static token, which lasts as long as the process.
#[derive(Default)]
pub(super) struct Validity {
    /// The versions of the objects that made the token valid.
    pub(super) objects: Vec<Arc<Entry>>,
    /// The wall time from which the token must be checked again.
    pub(super) until_us: Option<i64>,
}

impl Validity {
    /// Whether the token is known to be valid still. If not, only its authenticator can tell.
    pub(super) fn holds(&self, state: &Snapshot, now_us: i64) -> bool {
        let is_unchanged = |known: &Arc<Entry>| {
            state.get(&known.key).is_some_and(|live| live.mod_revision == known.mod_revision)
        };
        self.until_us.is_none_or(|until_us| now_us < until_us)
            && self.objects.iter().all(is_unchanged)
    }
}
