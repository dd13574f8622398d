//! The reads by which a member finds out whether it is ready. [`Readiness`] decides.

use std::time::Duration;

use raft_membership::Readiness;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::requests::read::read_index::ReadIndexQueue;
use crate::storage::state::applied::AppliedState;

/// Probes the readiness of this member.
pub(crate) struct ReadinessProbe {
    read_index: ReadIndexQueue,
    applied: watch::Receiver<AppliedState>,
    readiness: Readiness,
    started: Instant,
    /// At most one read. If it succeeds, it returns the time at which it began.
    read: JoinSet<Option<Duration>>,
}

impl ReadinessProbe {
    pub(crate) fn new(read_index: ReadIndexQueue, applied: watch::Receiver<AppliedState>) -> Self {
        Self {
            read_index,
            applied,
            readiness: Readiness::default(),
            started: Instant::now(),
            read: JoinSet::new(),
        }
    }

    /// Whether this member is ready. Begins a read if one is due.
    pub(crate) fn check(&mut self, is_in_touch: bool, read_limit: Duration) -> bool {
        let now = self.started.elapsed();
        if let Some(Ok(Some(begun))) = self.read.try_join_next() {
            self.readiness.confirm(begun);
        }

        if !is_in_touch {
            self.readiness.lose_touch(now);
            self.read.abort_all();
        } else if self.read.is_empty() && self.readiness.is_read_due(now) {
            let read_index = self.read_index.clone();
            let mut applied = self.applied.clone();
            self.read.spawn(async move {
                let index = read_index.request().await.ok()?;
                applied.wait_for(|applied| applied.index >= index).await.is_ok().then_some(now)
            });
        }
        self.readiness.is_ready(now, read_limit)
    }
}
