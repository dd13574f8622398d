//! Reads of the history: changes in order, and objects at a past revision. Each call is a few seeks, and keeps nothing.

use std::sync::Arc;

use bytes::Bytes;

use super::rows::{self, BY_KEY, BY_NAMESPACE, Rows, Unreadable, change_key, index_key, seek_revision};
use super::{Change, Coverage, Operation, Progress};
use crate::Revision;
use crate::entry::Entry;
use crate::keyring::Keyring;
use crate::snapshot::Snapshot;
use crate::version_record::VersionRecord;

/// The changes that a reader walks.
#[derive(Clone, Copy, Debug)]
pub enum Scope<'a> {
    /// All.
    Cluster,
    /// Those of a Namespace and of the objects in it.
    Namespace(&'a [u8]),
    /// Those of one key.
    Key(&'a [u8]),
}

/// An object at a past revision.
#[derive(Clone, Debug)]
pub enum PastVersion {
    /// It did not exist.
    Absent,
    /// Its version. That of an object with heartbeats may be a later one that differs in them alone.
    Present(Arc<Entry>),
    /// It is encrypted with a key that the cluster no longer has.
    NotDecryptable,
}

/// The history up to the revision of a snapshot. Every method fails when a row cannot be read.
pub struct HistoryReader<'a> {
    rows: &'a mut dyn Rows,
    live: &'a Snapshot,
    coverage: Coverage,
    progress: Progress,
}

impl<'a> HistoryReader<'a> {
    /// `live` must be taken before the rows.
    pub fn new(rows: &'a mut dyn Rows, live: &'a Snapshot) -> Result<Self, Unreadable> {
        let (coverage, progress) = rows::marks(rows)?;
        Ok(Self { rows, live, coverage, progress })
    }

    /// The live state.
    pub fn live(&self) -> &'a Snapshot {
        self.live
    }

    /// What history covers.
    pub fn coverage(&self) -> &Coverage {
        &self.coverage
    }

    /// How far history is written.
    pub fn progress(&self) -> Progress {
        self.progress
    }

    /// Whether history is on, and has every change above the floor. Without that, no other answer is true.
    pub fn is_whole(&self) -> bool {
        self.coverage.is_on && self.progress.revision >= self.live.revision()
    }

    /// Whether a change is to be shown: it is not purged, and its resource has history at its revision.
    pub fn covers(&self, change: &Change) -> bool {
        change.operation != Operation::Purged
            && self.coverage.floor_of(&change.key).is_some_and(|floor| change.revision > floor)
    }

    /// The revision of the first change of a scope above `after` and above the floor.
    pub fn next_revision(&mut self, scope: Scope<'_>, after: Revision) -> Result<Option<Revision>, Unreadable> {
        let first = after.max(self.coverage.floor).saturating_add(1);
        let from = match scope {
            Scope::Cluster => change_key(first).to_vec(),
            Scope::Namespace(namespace) => index_key(BY_NAMESPACE, namespace, first),
            Scope::Key(key) => index_key(BY_KEY, key, first),
        };
        let found = seek_revision(self.rows, &from)?.map(|(revision, _)| revision);
        Ok(found.filter(|revision| *revision <= self.live.revision()))
    }

    /// The first change of a scope above `after` and above the floor.
    pub fn next_change(&mut self, scope: Scope<'_>, after: Revision) -> Result<Option<Change>, Unreadable> {
        self.next_revision(scope, after)?.map(|revision| rows::decode(self.row_of(revision)?)).transpose()
    }

    /// The change at a revision that has one, with the version that it replaced as that is stored.
    pub fn stored_change(&mut self, revision: Revision) -> Result<(Change, Option<VersionRecord>), Unreadable> {
        rows::decode(self.row_of(revision)?)
    }

    fn row_of(&mut self, revision: Revision) -> Result<&[u8], Unreadable> {
        let row = seek_revision(self.rows, &change_key(revision))?.filter(|(found, _)| *found == revision);
        row.map(|(_, value)| value).ok_or_else(|| Unreadable(format!("the change at revision {revision} is missing")))
    }

    /// An object at a revision from [`Coverage::floor_of`] its key on.
    pub fn version_at(
        &mut self,
        key: &[u8],
        revision: Revision,
        keyring: &dyn Keyring,
    ) -> Result<PastVersion, Unreadable> {
        let later = match seek_revision(self.rows, &index_key(BY_KEY, key, revision.saturating_add(1)))? {
            None => return Ok(self.live.get(key).cloned().map_or(PastVersion::Absent, PastVersion::Present)),
            Some((_, [0])) => return Ok(PastVersion::Absent),
            Some((later, _)) => later,
        };
        let (Change { previous: Some(at), .. }, Some(record)) = self.stored_change(later)? else {
            return Err(Unreadable(format!("the change at revision {later} lacks the version before it")));
        };
        let entry = Entry::from_record(at, &record, keyring);
        Ok(entry.map_or(PastVersion::NotDecryptable, |entry| PastVersion::Present(Arc::new(entry))))
    }

    /// The first key with a prefix, and above `after`, that is live or has changes: every key that ever was is one of these.
    pub fn next_key(&mut self, prefix: &[u8], after: Option<&[u8]>) -> Result<Option<Bytes>, Unreadable> {
        let live = self.live.range(prefix, after).next().map(|entry| entry.key.clone());
        let from = match after.filter(|after| *after >= prefix) {
            Some(after) => index_key(BY_KEY, after, Revision::MAX),
            None => index_key(BY_KEY, prefix, 0),
        };
        let changed = self.rows.seek(&from)?.and_then(|(key, _)| rows::indexed_name(BY_KEY, key));
        Ok(changed.filter(|key| key.starts_with(prefix)).map(Bytes::from).into_iter().chain(live).min())
    }

    /// The highest revision that has all changes up to a time, and no later one.
    pub fn revision_at(&mut self, time_ms: i64) -> Result<Revision, Unreadable> {
        let last = self.last_change_where(|change| change.time_ms <= time_ms)?;
        let later = self.next_timed(last.map_or(0, |change| change.revision))?;
        Ok(later.map_or(self.live.revision(), |change| change.revision - 1))
    }

    /// The last change that must go so that none is older than a time, and the rest fits a budget.
    pub fn last_expired(&mut self, oldest_ms: i64, budget_bytes: u64) -> Result<Option<Change>, Unreadable> {
        let excess = self.progress.bytes.saturating_sub(budget_bytes);
        self.last_change_where(|change| change.time_ms < oldest_ms || change.bytes_before < excess)
    }

    /// Binary search, for a condition that holds of all changes up to one of them.
    fn last_change_where(&mut self, holds: impl Fn(&Change) -> bool) -> Result<Option<Change>, Unreadable> {
        let mut last = self.next_timed(0)?.filter(&holds);
        let mut high = self.live.revision();
        while let Some(low) = last.as_ref().map(|change| change.revision).filter(|low| *low < high) {
            let middle = low + (high - low) / 2;
            match self.next_timed(middle)?.filter(&holds) {
                Some(change) => last = Some(change),
                None => high = middle,
            }
        }
        Ok(last)
    }

    /// The next change that has a time and a size: what a purge leaves has neither.
    fn next_timed(&mut self, mut after: Revision) -> Result<Option<Change>, Unreadable> {
        loop {
            match self.next_change(Scope::Cluster, after)? {
                Some(change) if change.operation == Operation::Purged => after = change.revision,
                found => return Ok(found),
            }
        }
    }
}
