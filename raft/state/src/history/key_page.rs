//! Pages of changed keys: the stored changes without their values. A reader finds its own changes
//! in them, and reads only those in full.

use std::ops::{Deref, Range};
use std::sync::OnceLock;

use crate::{KeyRange, Payload, Revision, RevisionKey, VersionRecord};

/// A page ends with the transaction that reaches this size in memory. Only a transaction that is
/// larger by itself is split.
const BYTES_MAX: usize = 256 << 10;
/// It also ends with the transaction that reaches this many bytes of values: a few milliseconds.
const VALUE_BYTES_MAX: usize = 4 << 20;
/// What a change takes beside its key: its place in both orders, and the rest of an allocation.
const CHANGE_BYTES: usize = size_of::<ChangedKey>() + size_of::<usize>() + 16;

/// A stored change without its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangedKey {
    pub at: RevisionKey,
    pub key: Box<[u8]>,
    /// The revision of the version that it superseded.
    pub previous: Option<Revision>,
}

/// Consecutive changes in ascending order, without gaps.
#[derive(Debug, Default)]
pub struct KeyPage {
    changes: Vec<ChangedKey>,
    /// The positions in `changes`, in key order.
    by_key: OnceLock<Vec<usize>>,
    /// The next change of the same revision, when the page ends within one.
    rest: Option<RevisionKey>,
    compacted: Revision,
    changes_max: usize,
    bytes: usize,
    value_bytes: usize,
}

impl KeyPage {
    /// An empty page for about `changes_max` changes, of files with this compaction floor.
    pub fn new(changes_max: usize, compacted: Revision) -> Self {
        Self { changes_max, compacted, ..Self::default() }
    }

    /// Adds the next stored change. Returns false when the page ends before it.
    pub fn push<B: Deref<Target = [u8]>>(
        &mut self,
        at: RevisionKey,
        record: &VersionRecord<B>,
    ) -> bool {
        let is_full = self.changes.len() >= self.changes_max
            || self.bytes >= BYTES_MAX
            || self.value_bytes >= VALUE_BYTES_MAX;
        let last = self.changes.last().map(|last| last.at);
        if is_full && last.is_some_and(|last| at.revision > last.transaction_end()) {
            return false;
        }
        if self.bytes >= 2 * BYTES_MAX {
            self.rest = last.is_some_and(|last| last.revision == at.revision).then_some(at);
            return false;
        }

        self.bytes += CHANGE_BYTES + record.key.len();
        self.value_bytes += record.payload.as_ref().map_or(0, Payload::len);
        let previous = record.previous.map(|previous| previous.revision);
        self.changes.push(ChangedKey { at, key: record.key[..].into(), previous });
        true
    }

    pub fn changes(&self) -> &[ChangedKey] {
        &self.changes
    }

    /// Where the next page begins; `None` when this one is empty.
    pub fn end(&self) -> Option<RevisionKey> {
        self.rest.or(self.changes.last().map(|last| RevisionKey::after(last.at.revision)))
    }

    /// The compaction floor of the files that it was read from. Below it, the page has gaps.
    pub(crate) fn compacted(&self) -> Revision {
        self.compacted
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.bytes + (self.changes.capacity() - self.changes.len()) * size_of::<ChangedKey>()
    }

    /// The storage keys of the changes in an interval, last first.
    pub(crate) fn last_first(
        &self,
        interval: Range<RevisionKey>,
    ) -> impl Iterator<Item = RevisionKey> {
        let before = self.changes.partition_point(|change| change.at < interval.end);
        let changes = self.changes[..before].iter().rev();
        changes.map(|change| change.at).take_while(move |at| *at >= interval.start)
    }

    /// The changes of some keys from `first` on, in ascending order. It visits no other change.
    pub(crate) fn matching(&self, keys: &KeyRange, first: RevisionKey) -> Vec<&ChangedKey> {
        let by_key = self.by_key.get_or_init(|| {
            let mut positions: Vec<usize> = (0..self.changes.len()).collect();
            positions.sort_unstable_by_key(|position| &self.changes[*position].key);
            positions
        });
        let below = by_key.partition_point(|position| *self.changes[*position].key < *keys.start);

        let changes = by_key[below..].iter().map(|position| &self.changes[*position]);
        let mut found: Vec<&ChangedKey> = changes
            .take_while(|change| keys.contains(&change.key))
            .filter(|change| change.at >= first)
            .collect();
        found.sort_unstable_by_key(|change| change.at);
        found
    }
}
