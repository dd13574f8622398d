//! Reads of the history: changes in order, and objects at a past revision. Each call is a bounded
//! number of seeks.

use std::sync::Arc;

use bytes::Bytes;

use super::chain::Chain;
use super::namespace_index::first_in_row;
use super::rows::{self, BY_KEY, BY_NAMESPACE, Rows, Unreadable, index_key, seek_revision};
use super::{Change, Coverage, Operation, Progress, Replaced, namespace_of};
use crate::Revision;
use crate::entry::Entry;
use crate::keyring::Keyring;
use crate::snapshot::Snapshot;

/// Bounds a search by time: masters whose clocks differ by minutes make the time go back with every
/// other write.
const PASSES_MAX: usize = 16;

/// The changes that a reader walks.
#[derive(Clone, Copy, Debug)]
pub enum Scope<'a> {
    /// All changes.
    Cluster,
    /// The changes of a Namespace and of the objects in it.
    Namespace(&'a [u8]),
    /// The changes of one key, from its [`Coverage::floor_of`] on.
    Key(&'a [u8]),
}

/// An object at a past revision.
#[derive(Clone, Debug)]
pub enum PastVersion {
    /// It did not exist.
    Absent,
    /// Its version. For an object with heartbeats this may be a later version that differs only in
    /// its heartbeats.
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
    /// The chain that was read last.
    chain: Chain,
}

impl<'a> HistoryReader<'a> {
    /// `live` must be taken before the rows.
    pub fn new(rows: &'a mut dyn Rows, live: &'a Snapshot) -> Result<Self, Unreadable> {
        let (coverage, progress) = rows::marks(rows)?;
        Ok(Self { rows, live, coverage, progress, chain: Chain::default() })
    }

    pub fn live(&self) -> &'a Snapshot {
        self.live
    }

    pub fn coverage(&self) -> &Coverage {
        &self.coverage
    }

    pub fn progress(&self) -> Progress {
        self.progress
    }

    /// Whether the history is on, and has every change above the floor. The other methods are
    /// correct only if this holds.
    pub fn is_whole(&self) -> bool {
        self.coverage.is_on && self.progress.revision >= self.live.revision()
    }

    /// Whether a change is to be shown: it is not purged, and its resource has history at its
    /// revision.
    pub fn covers(&self, change: &Change) -> bool {
        change.operation != Operation::Purged
            && self.coverage.floor_of(&change.key).is_some_and(|floor| change.revision > floor)
    }

    /// The first change of a scope above `after` and above the floor.
    pub fn next_change(
        &mut self,
        scope: Scope<'_>,
        after: Revision,
    ) -> Result<Option<Change>, Unreadable> {
        let first = after.max(self.coverage.floor).saturating_add(1);
        let found = match scope {
            Scope::Cluster => rows::change_from(self.rows, first)?,
            Scope::Namespace(namespace) => self.change_in(namespace, first)?,
            Scope::Key(key) => {
                let Some(after) = self.coverage.floor_of(key).map(|floor| floor.max(after)) else {
                    return Ok(None);
                };
                self.chain.seek(self.rows, self.live, key, after)?;
                self.chain.first_after(after).cloned()
            }
        };
        Ok(found.filter(|change| change.revision <= self.live.revision()))
    }

    /// The first revisions above `after` at which the changes of a key can be cut into parts that
    /// are read independently.
    pub fn cuts(
        &mut self,
        key: &[u8],
        mut after: Revision,
        count: usize,
    ) -> Result<Vec<Revision>, Unreadable> {
        let mut cuts = Vec::new();
        after = after.max(self.coverage.floor);
        while cuts.len() < count
            && let Some((revision, _)) =
                seek_revision(self.rows, &index_key(BY_KEY, key, after.saturating_add(1)))?
        {
            after = revision;
            cuts.push(revision);
        }
        Ok(cuts)
    }

    /// The first change of a namespace from a revision on.
    fn change_in(
        &mut self,
        namespace: &[u8],
        mut first: Revision,
    ) -> Result<Option<Change>, Unreadable> {
        let is_in = |change: &Change| namespace_of(&change.key) == Some(namespace);
        while let Some(row) = seek_revision(self.rows, &index_key(BY_NAMESPACE, namespace, first))?
        {
            let indexed = first_in_row(row, first);
            // A purge leaves the index as it is.
            match rows::change_from(self.rows, indexed)?.filter(|change| change.revision == indexed)
            {
                Some(change) => return Ok(Some(change)),
                None => first = indexed + 1,
            }
        }

        // The latest changes are not indexed yet.
        first = first.max(rows::first_unindexed(self.rows)?);
        loop {
            match rows::change_from(self.rows, first)? {
                Some(change) if !is_in(&change) => first = change.revision + 1,
                found => return Ok(found),
            }
        }
    }

    /// The change at a revision that has one, with the version that it replaced as that is stored.
    pub fn stored_change(&mut self, revision: Revision) -> Result<(Change, Replaced), Unreadable> {
        rows::decode(rows::row_of(self.rows, revision)?)
    }

    /// An object at a revision, which must not be below [`Coverage::floor_of`] its key.
    pub fn version_at(
        &mut self,
        key: &[u8],
        revision: Revision,
        keyring: &dyn Keyring,
    ) -> Result<PastVersion, Unreadable> {
        if let Some(entry) = self.live.get(key) {
            if entry.mod_revision <= revision {
                return Ok(PastVersion::Present(entry.clone()));
            }
            if entry.create_revision > revision
                && !self.has_row_between(key, revision, entry.create_revision)?
            {
                return Ok(PastVersion::Absent);
            }
        }

        self.chain.seek(self.rows, self.live, key, revision)?;
        let Some(later) = self.chain.first_after(revision) else {
            let live = self.live.get(key).cloned();
            return Ok(live.map_or(PastVersion::Absent, PastVersion::Present));
        };
        let Some(at) = later.previous else { return Ok(PastVersion::Absent) };

        let record = self.chain.replaced_after(revision, self.live)?;
        let entry = Entry::from_record(at, &record, keyring);
        Ok(entry.map_or(PastVersion::NotDecryptable, |entry| PastVersion::Present(Arc::new(entry))))
    }

    /// Whether the index, which has every deletion, has a change of a key between two revisions.
    fn has_row_between(
        &mut self,
        key: &[u8],
        after: Revision,
        before: Revision,
    ) -> Result<bool, Unreadable> {
        let row = seek_revision(self.rows, &index_key(BY_KEY, key, after.saturating_add(1)))?;
        Ok(row.is_some_and(|(revision, _)| revision < before))
    }

    /// The first key with a prefix, and above `after`, that is live or in the index, which has
    /// every deletion.
    pub fn next_key(
        &mut self,
        prefix: &[u8],
        after: Option<&[u8]>,
    ) -> Result<Option<Bytes>, Unreadable> {
        let live = self.live.range(prefix, after).next().map(|entry| entry.key_bytes());
        let from = match after.filter(|after| *after >= prefix) {
            Some(after) => index_key(BY_KEY, after, Revision::MAX),
            None => index_key(BY_KEY, prefix, 0),
        };
        let changed = self.rows.seek(&from)?.and_then(|(key, _)| rows::indexed_name(BY_KEY, key));
        let changed = changed.filter(|key| key.starts_with(prefix)).map(Bytes::from);
        Ok(changed.into_iter().chain(live).min())
    }

    /// The highest revision that has all changes up to a time, and no later one. There are several
    /// if the clock has shown that time more than once.
    pub fn revisions_at(&mut self, time_ms: i64) -> Result<Vec<Revision>, Unreadable> {
        let newest = self.live.revision();
        let mut after = self.coverage.floor;
        let mut start_ms = self.coverage.floor_time_ms.unwrap_or(time_ms).min(time_ms);
        let mut smallest_step_ms = u64::MAX;

        // Each revision at which the clock has passed the time, with the pause between the changes
        // around it.
        let mut passes = Vec::new();
        while passes.len() < PASSES_MAX {
            // A step directly above the floor leaves the first range empty.
            let known = if passes.is_empty() { after } else { after + 1 };
            let step = rows::next_step_across(self.rows, known, time_ms)?
                .filter(|step| step.revision <= newest);
            let through = step.map_or(newest, |step| step.revision - 1);

            let last = self.last_change_where(after, |change| {
                change.revision <= through && change.time_ms <= time_ms
            })?;
            let later = self.next_timed(last.as_ref().map_or(after, |change| change.revision))?;
            let (revision, end_ms) = match later.filter(|change| change.revision <= through) {
                Some(change) => (change.revision - 1, change.time_ms),
                None => (through, step.map_or(time_ms, |step| step.from_ms)),
            };
            let last_ms = last.map_or(start_ms, |change| change.time_ms);
            passes.push((revision, end_ms.abs_diff(last_ms)));

            let Some(step) = step else {
                // A wrong clock jumps forward as far as it steps back, and has never shown the
                // times that it skipped.
                if passes.iter().any(|(_, pause_ms)| *pause_ms < smallest_step_ms) {
                    passes.retain(|(_, pause_ms)| *pause_ms < smallest_step_ms);
                }
                break;
            };
            smallest_step_ms = smallest_step_ms.min(step.from_ms.abs_diff(step.to_ms));
            after = through;
            start_ms = step.to_ms;
        }
        Ok(passes.into_iter().map(|(revision, _)| revision).collect())
    }

    /// The last change that must go so that none is older than a time.
    pub fn last_expired(&mut self, oldest_ms: i64) -> Result<Option<Change>, Unreadable> {
        self.last_change_where(0, |change| change.time_ms < oldest_ms)
    }

    /// Binary search, for a condition that holds of all changes above `after` up to one of them.
    fn last_change_where(
        &mut self,
        after: Revision,
        holds: impl Fn(&Change) -> bool,
    ) -> Result<Option<Change>, Unreadable> {
        let mut last = self.next_timed(after)?.filter(&holds);
        let mut high = self.live.revision();
        while let Some(low) = last.as_ref().map(|change| change.revision).filter(|low| *low < high)
        {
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
