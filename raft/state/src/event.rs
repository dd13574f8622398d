//! Watch events: one change of one key.

use std::sync::Arc;

use crate::entry::Entry;
use crate::{Revision, RevisionKey};

/// The approximate memory of a change beside its key and values: an event, two entries and a
/// record.
pub const CHANGE_OVERHEAD_BYTES: usize = 512;

/// A change of a key. Events of a prefix are ordered by revision and sub revision, without gaps or
/// repetitions.
#[derive(Clone, Debug)]
pub struct Event {
    /// The revision of the change. The keys of a transaction share one, and follow each other.
    pub revision: Revision,
    /// The new version. For the deletion of an object: the last value with
    /// `metadata.resourceVersion` set to `revision`, as Kubernetes sends it in DELETED events.
    pub entry: Arc<Entry>,
    /// The version before the change; `None` for a creation. A watch with a selector compares both,
    /// and turns an update into ADDED or DELETED.
    pub previous: Option<Arc<Entry>>,
    /// Whether the change deleted the key.
    pub deleted: bool,
}

impl Event {
    pub(crate) fn deletion(live: Arc<Entry>, at: RevisionKey) -> Self {
        Self {
            revision: at.revision,
            entry: Arc::new(live.deleted_at(at)),
            previous: Some(live),
            deleted: true,
        }
    }

    /// The last revision of its transaction.
    pub fn transaction_end(&self) -> Revision {
        self.entry.revision_key().transaction_end()
    }

    /// Its approximate size in memory when it shares nothing.
    pub fn size_bytes(&self) -> usize {
        let previous = self.previous.as_ref().map_or(0, |old| old.key.len() + old.value_len());
        CHANGE_OVERHEAD_BYTES + self.entry.key.len() + self.entry.value_len() + previous
    }
}
