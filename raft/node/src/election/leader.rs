//! The leader as this member knows it, and when it was heard last.

use std::sync::atomic::AtomicU64;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::raft::types::{LeaderId, NodeId};

/// The leader as far as this member knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct LeaderView {
    pub(crate) term: u64,
    pub(crate) leader: Option<NodeId>,
    /// The address of the leader's peer port.
    pub(crate) address: String,
}

/// When this member last heard a leader. The peer port records it, so it is current while the Raft
/// core waits for the disk.
#[derive(Debug, Default)]
pub(crate) struct LeaderContact {
    last: Mutex<Option<(LeaderId, Instant)>>,
    /// The last message of a leader that had a quorum.
    pub(crate) last_with_quorum: Mutex<Option<Instant>>,
    /// Bytes that have arrived on streams of log entries.
    pub(crate) received_bytes: AtomicU64,
}

impl LeaderContact {
    /// Records that a leader was heard, unless a later one is known. Returns how long it had been
    /// silent.
    pub(crate) fn record(&self, leader: LeaderId) -> Duration {
        let mut last = self.last.lock();
        let silence = match *last {
            Some((known, _)) if known > leader => return Duration::ZERO,
            Some((known, at)) if known == leader => at.elapsed(),
            _ => Duration::ZERO,
        };
        *last = Some((leader, Instant::now()));
        silence
    }

    /// Forgets a leader whose process is dead.
    pub(crate) fn forget(&self, leader: NodeId) {
        self.last.lock().take_if(|(known, _)| known.node_id == leader);
    }

    /// When the candidate of this vote, or a later one, was last heard as the leader.
    pub(crate) fn last(&self, vote: LeaderId) -> Option<Instant> {
        self.last.lock().filter(|(known, _)| *known >= vote).map(|(_, at)| at)
    }

    /// Whether `leader` was heard within this time.
    pub(crate) fn is_fresh(&self, leader: NodeId, within: Duration) -> bool {
        self.last.lock().is_some_and(|(known, at)| known.node_id == leader && at.elapsed() < within)
    }
}
