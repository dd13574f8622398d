//! Which voters have full disks, as their leader has heard, and what follows from that.
//!
//! A disk is full below its reserve. While the voters with room are a quorum, one of them leads and
//! writes go on. Otherwise writes are refused, and any voter may lead.

use std::collections::BTreeSet;

use raft_membership::majority;

/// A voter that is in neither set has yet to report.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskReports {
    pub(crate) voters: usize,
    pub(crate) full: BTreeSet<u64>,
    pub(crate) with_room: BTreeSet<u64>,
}

impl DiskReports {
    /// Whether the voters that are not known to be full are a quorum.
    pub(crate) fn has_quorum_with_room(&self) -> bool {
        self.voters - self.full.len() >= majority(self.voters)
    }

    /// Whether that depends on voters that have yet to report.
    pub(crate) fn is_undecided(&self) -> bool {
        self.has_quorum_with_room() && self.with_room.len() < majority(self.voters)
    }
}
