//! The read barrier of a request: rights and credentials are looked up in a state that holds every
//! write acknowledged before the request began. So the removal of a right takes effect on all
//! masters at once.
//!
//! A request passes it at most once, and concurrent requests share one read index.

use std::time::{Duration, Instant};

use raft_state::store::{ReadError, ReadLevel};

use crate::Api;
use crate::access::first_attempt::FirstAttempt;

/// How old a confirmation may be for [`Freshness::Recent`], and for admission. Together with the
/// request's own duration, that is less than a second.
const RECENT: Duration = Duration::from_millis(500);
/// How long [`Freshness::BestEffort`] waits: longer than an election takes.
const BEST_EFFORT_LIMIT: Duration = Duration::from_secs(1);

/// How current the state must be from which a request is authenticated and authorized.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freshness {
    Linearizable,
    /// For reads that accept stale data.
    Recent,
    /// Linearizable while there is a quorum: discovery and metrics are needed most when there is
    /// none.
    BestEffort,
}

#[derive(Debug)]
pub(crate) struct ReadBarrier {
    freshness: Freshness,
    pub(crate) deadline: Instant,
    outcome: Option<Result<(), ReadError>>,
    /// An attempt that skips the barrier. Each check that relies on this must add what it has read
    /// to the write's precondition, which the store verifies.
    pub(crate) first_attempt: Option<FirstAttempt>,
}

impl ReadBarrier {
    pub(crate) fn new(freshness: Freshness, deadline: Instant) -> Self {
        Self { freshness, deadline, outcome: None, first_attempt: None }
    }

    /// A barrier that never waits: for checks of a request that has already been admitted.
    pub(crate) fn passed(deadline: Instant) -> Self {
        Self { outcome: Some(Ok(())), ..Self::new(Freshness::Linearizable, deadline) }
    }

    /// Waits until this member's state is current enough to allow the request.
    pub(crate) async fn before_allowing(&mut self, api: &Api) -> Result<(), ReadError> {
        match self.freshness {
            Freshness::Recent if is_recent(api) => Ok(()),
            Freshness::BestEffort => self.before_refusing(api).await.or(Ok(())),
            _ => self.before_refusing(api).await,
        }
    }

    /// Waits until this member's state is recent enough to admit a write whose rights need no
    /// barrier. A member that replays its log, or was cut off, would not know the quotas, webhooks
    /// and policies.
    pub(crate) async fn before_admitting(&mut self, api: &Api) -> Result<(), ReadError> {
        // A member with a full disk may never catch up, and refuses the write anyway.
        if is_recent(api) || api.store.status().borrow().refusal.is_some() {
            return Ok(());
        }
        self.before_refusing(api).await
    }

    /// Waits until this member's state is current enough to refuse the request: a missing binding
    /// or account may have just been created.
    pub(crate) async fn before_refusing(&mut self, api: &Api) -> Result<(), ReadError> {
        if let Some(outcome) = &self.outcome {
            return outcome.clone();
        }

        let asked_at = tokio::time::Instant::now();
        let deadline = match self.freshness {
            Freshness::BestEffort => self.deadline.min(Instant::now() + BEST_EFFORT_LIMIT),
            _ => self.deadline,
        };
        let outcome = api.store.read(ReadLevel::Linearizable, deadline).await.map(drop);
        if outcome.is_ok() {
            record_confirmation(api, asked_at);
        }
        self.outcome.insert(outcome).clone()
    }

    /// Whether a quorum has confirmed this member's state since the request began.
    pub(crate) fn is_passed(&self) -> bool {
        matches!(self.outcome, Some(Ok(())))
    }
}

/// Whether a quorum has confirmed this member's state within [`RECENT`].
pub(crate) fn is_recent(api: &Api) -> bool {
    api.authorization.confirmed_at.lock().is_some_and(|at| at.elapsed() < RECENT)
}

/// Records that this member's state has every write that was acknowledged before `at`.
pub(crate) fn record_confirmation(api: &Api, at: tokio::time::Instant) {
    let mut latest = api.authorization.confirmed_at.lock();
    *latest = (*latest).max(Some(at));
}
