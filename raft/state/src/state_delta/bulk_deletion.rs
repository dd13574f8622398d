//! Bulk deletions: many keys that one command deletes, held as one pointer each.
//!
//! The events and records of a range would take several times its memory. They are made one at a
//! time when they are written or published, and equal those of any other deletion.

use std::sync::Arc;

use crate::{Entry, Event, RevisionKey, VersionRecord};

/// Deletions with consecutive storage keys of one revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BulkDeletion {
    pub(crate) first: RevisionKey,
    /// The deleted versions, in key order.
    pub(crate) entries: Vec<Arc<Entry>>,
}

impl BulkDeletion {
    /// The records, in ascending order.
    pub fn records(&self) -> impl Iterator<Item = (RevisionKey, VersionRecord)> {
        self.entries.iter().zip(storage_keys(self.first)).map(|(entry, at)| (at, tombstone(entry)))
    }

    pub(crate) fn into_events(self) -> impl Iterator<Item = Event> {
        self.entries
            .into_iter()
            .zip(storage_keys(self.first))
            .map(|(entry, at)| Event::deletion(entry, at))
    }

    pub(crate) fn contains(&self, key: &[u8]) -> bool {
        self.entries.binary_search_by(|entry| entry.key[..].cmp(key)).is_ok()
    }
}

fn storage_keys(first: RevisionKey) -> impl Iterator<Item = RevisionKey> {
    (first.sub..).map(move |sub| RevisionKey { sub, ..first })
}

/// The record that deletes a live version.
pub(crate) fn tombstone(live: &Entry) -> VersionRecord {
    VersionRecord {
        key: live.key_bytes(),
        payload: None,
        create_revision: live.create_revision,
        version: live.version,
        lease: 0,
        previous: Some(live.revision_key()),
    }
}
