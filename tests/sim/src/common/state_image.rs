//! The state machine's files, as an image in memory.

use std::sync::Arc;

use imbl::OrdMap;
use raft_state::history::KeyPage;
use raft_state::{
    ClusterMetadataChange, Keyring, Lease, Outcome, Revision, RevisionKey, Scalars, State,
    StateDelta, VersionRecord,
};
use tests_solo::HistoryImage;

/// The applied state as files hold it. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct StateImage {
    records: OrdMap<RevisionKey, VersionRecord>,
    leases: OrdMap<i64, Lease>,
    outcomes: OrdMap<(u64, u64), Outcome>,
    marks: OrdMap<u64, u64>,
    cluster_metadata: OrdMap<(u8, u64, String), ClusterMetadataChange>,
    scalars: Scalars,
    /// Compaction has deleted unreadable versions up to this revision.
    cleared: Revision,
    /// The history of objects.
    pub history: HistoryImage,
}

impl StateImage {
    /// The state before the first entry.
    pub fn empty() -> Self {
        Self { scalars: Scalars { revision: 1, ..Scalars::default() }, ..Self::default() }
    }

    /// Writes what one entry changed.
    pub fn write(&mut self, delta: &StateDelta) {
        self.records.extend(delta.all_records());
        self.history.write(&delta.history, |place| self.records[&place].clone());
        for (id, lease) in &delta.leases {
            match lease {
                Some(lease) => self.leases.insert(*id, *lease),
                None => self.leases.remove(id),
            };
        }
        for (boot, sequence, outcome) in &delta.remembered {
            self.outcomes.insert((*boot, *sequence), outcome.clone());
        }
        for (boot, mark) in &delta.forgotten {
            let before = self.marks.insert(*boot, *mark).unwrap_or(0);
            for sequence in before..=*mark {
                self.outcomes.remove(&(*boot, sequence));
            }
        }
        for change in &delta.cluster_metadata {
            self.cluster_metadata.insert(roster_key(change), change.clone());
        }
        self.scalars = delta.scalars;
    }

    /// Deletes versions that compactions up to this revision left without a reader, as
    /// `raft/log/src/state.rs` does.
    pub fn compact(&mut self, to: Revision) {
        let from = self.cleared;
        if from >= to {
            return;
        }
        self.cleared = to;
        self.history.delete_expired();
        let first = RevisionKey { revision: from, sub: 0 };
        let dead: Vec<(RevisionKey, Option<RevisionKey>, bool)> = self
            .records
            .range(first..RevisionKey { revision: to + 1, sub: 0 })
            .map(|(place, record)| {
                (*place, record.previous, record.payload.is_none() && place.revision < to)
            })
            .collect();
        for (place, previous, is_deletion) in dead {
            if let Some(previous) = previous {
                self.records.remove(&previous);
            }
            if is_deletion {
                self.records.remove(&place);
            }
        }
    }

    /// Loads the state into memory; `None` when the hash over what was loaded is not the stored
    /// one.
    pub fn load(&self, keyring: Arc<dyn Keyring>) -> Option<State> {
        let mut state = State::new(keyring);
        for (place, record) in &self.records {
            state.load_record(*place, record).ok()?;
        }
        for (id, lease) in &self.leases {
            state.load_lease(*id, *lease);
        }
        for change in self.cluster_metadata.values() {
            state.load_cluster_metadata(change);
        }
        for ((boot, sequence), outcome) in &self.outcomes {
            state.load_outcome(*boot, *sequence, outcome.clone());
        }
        for (boot, mark) in &self.marks {
            state.load_low_water(*boot, *mark);
        }
        (state.finish_load(self.scalars) && state.load_history(&mut self.history.clone()).is_ok())
            .then_some(state)
    }

    /// A stored version.
    pub fn version(&self, at: RevisionKey) -> Option<VersionRecord> {
        self.records.get(&at).cloned()
    }

    /// The keys of the changes from a storage key on, for readers of old revisions.
    pub fn keys(&self, first: RevisionKey, max: usize) -> KeyPage {
        let mut page = KeyPage::new(max, self.scalars.compacted);
        for (at, record) in self.records.range(first..) {
            if !page.push(*at, record) {
                break;
            }
        }
        page
    }
}

/// Where a change of the cluster_metadata is kept: a later change of the same subject replaces it.
fn roster_key(change: &ClusterMetadataChange) -> (u8, u64, String) {
    match change {
        ClusterMetadataChange::LastId(_) => (0, 0, String::new()),
        ClusterMetadataChange::Retired(id) => (1, *id, String::new()),
        ClusterMetadataChange::Token(id, _) => (2, 0, id.clone()),
    }
}
