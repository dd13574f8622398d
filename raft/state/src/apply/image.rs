//! The image of a state: all that it has in memory, in the form in which it is stored. A member
//! whose disk is damaged writes a new database from it.

use super::State;
use crate::snapshot::Snapshot;
use crate::state_delta::StateDelta;

/// A state between two log entries, without its past.
pub struct StateImage {
    /// Has the live entries.
    pub live: Snapshot,
    /// Everything else, as a change of an empty state.
    pub rest: StateDelta,
}

impl State {
    pub fn image(&self) -> StateImage {
        let mut rest = StateDelta {
            leases: self.live.leases().iter().map(|(id, lease)| (*id, Some(*lease))).collect(),
            cluster_metadata: self
                .live
                .cluster_metadata
                .rows()
                .chain(self.requests.rows())
                .collect(),
            scalars: self.live.scalars,
            history: self.history.marks(),
            ..StateDelta::default()
        };
        self.window.add_to(&mut rest.remembered, &mut rest.forgotten);
        StateImage { live: self.snapshot(), rest }
    }

    /// Goes on with the database of an equal state. Equal states differ only in how far their
    /// history is indexed on the disk.
    pub fn adopt_history_of(&mut self, equal: Self) {
        debug_assert_eq!(self.state_hash(), equal.state_hash());
        self.history = equal.history;
    }
}
