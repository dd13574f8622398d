//! The leader as this member knows it, and when it was heard last.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// The leader as far as this member knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LeaderView {
    pub(crate) term: u64,
    pub(crate) leader: Option<u64>,
    /// The address of the leader's peer port.
    pub(crate) address: String,
}

/// When this member last heard a leader.
#[derive(Debug, Default)]
pub(crate) struct LeaderContact {
    last: Mutex<Option<(u64, Instant)>>,
    /// Until when silence between the leader and its followers means nothing: see `election/heartbeats.rs`.
    rest_until: Mutex<Option<Instant>>,
    /// Notified at each message of a leader, and at each heartbeat that this member sends.
    pub(crate) pulse: Notify,
}

impl LeaderContact {
    /// A message of this leader has arrived.
    pub(crate) fn record(&self, leader: u64) {
        *self.last.lock() = Some((leader, Instant::now()));
        self.pulse.notify_waiters();
    }

    /// A heartbeat was sent or has arrived that announces a rest.
    pub(crate) fn rest(&self, rest: Duration) {
        *self.rest_until.lock() = Some(Instant::now() + rest);
    }

    /// What is left of the last rest that was announced.
    pub(crate) fn rest_left(&self) -> Duration {
        self.rest_until.lock().map(|until| until.saturating_duration_since(Instant::now())).unwrap_or_default()
    }

    /// When `leader` was heard last; `None` when another leader was heard since.
    pub(crate) fn last(&self, leader: u64) -> Option<Instant> {
        self.last.lock().filter(|(id, _)| *id == leader).map(|(_, at)| at)
    }

    /// Whether `leader` was heard within this time.
    pub(crate) fn is_fresh(&self, leader: u64, within: Duration) -> bool {
        self.last.lock().is_some_and(|(id, at)| id == leader && at.elapsed() < within)
    }
}
