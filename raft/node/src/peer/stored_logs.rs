//! How many log entries each member is known to have stored. This reveals a disk that went back in
//! time.
//!
//! The leader knows, and tells all members in every consistency check. Only committed entries
//! count, because they never leave a log. The numbers are kept in memory, so a restart of all
//! members loses them.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use raft_membership::Position;
use raft_proto::peer as pb;

use crate::peer::convert;
use crate::raft::types::{RaftMetrics, position};

/// The entries stored by each member, and the members that were found to have lost some.
#[derive(Debug, Default)]
pub(crate) struct StoredLogs(Mutex<KnownLogs>);

#[derive(Debug, Default)]
struct KnownLogs {
    entries: BTreeMap<u64, Position>,
    rolled_back: BTreeSet<u64>,
}

impl StoredLogs {
    /// Records what a leader says about all members. For each member the highest number counts.
    pub(crate) fn update(&self, logs: impl IntoIterator<Item = (u64, Position)>) {
        let mut known = self.0.lock();
        let before = std::mem::take(&mut known.entries);
        for (id, reported) in logs {
            let earlier = before.get(&id).copied().unwrap_or_default();
            known.entries.insert(id, reported.max(earlier));
        }

        let KnownLogs { entries, rolled_back } = &mut *known;
        rolled_back.retain(|id| entries.contains_key(id));
    }

    pub(crate) fn to_pb(&self) -> Vec<pb::StoredLog> {
        let to_pb = |(id, stored): (&u64, &Position)| pb::StoredLog {
            id: *id,
            entries: stored.entries,
            stored_by: Some(convert::ballot_to_pb(stored.leader)),
        };
        self.0.lock().entries.iter().map(to_pb).collect()
    }

    /// What a member is known to have stored.
    pub(crate) fn stored(&self, id: u64) -> Position {
        self.0.lock().entries.get(&id).copied().unwrap_or_default()
    }

    /// Marks a member that lacks entries which it had stored.
    pub(crate) fn set_rolled_back(&self, id: u64) {
        self.0.lock().rolled_back.insert(id);
    }

    /// Whether a member lacks entries which it had stored.
    pub(crate) fn is_rolled_back(&self, id: u64) -> bool {
        self.0.lock().rolled_back.contains(&id)
    }
}

/// How many committed entries each member has stored, as a leader knows it.
pub(crate) fn stored_entries(metrics: &RaftMetrics) -> Vec<(u64, Position)> {
    let matched =
        |id: u64| metrics.replication.as_ref().and_then(|all| all.get(&id).copied().flatten());
    let members = metrics.membership_config.membership().nodes();
    members.map(|(id, _)| (*id, position(matched(*id).min(metrics.cluster_committed)))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_highest_number_counts_while_a_member_belongs() {
        let logs = StoredLogs::default();
        let at = |(id, entries)| (id, Position { entries, ..Position::default() });
        logs.update([(1, 10), (2, 7), (3, 9)].map(at));
        logs.set_rolled_back(3);
        // From another leader, which knows less.
        logs.update([(1, 12), (2, 0)].map(at));
        assert_eq!([1, 2, 3].map(|id| logs.stored(id).entries), [12, 7, 0]);
        assert!(!logs.is_rolled_back(3), "the member is gone");
    }
}
