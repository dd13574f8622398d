//! The entries of one resource in a snapshot, and their difference from those in another.

use std::sync::Arc;

use crate::entry::Entry;
use crate::entry_tree::EntryTree;

/// The live entries of one resource at one revision. O(1) to take and to clone.
#[derive(Clone, Debug, Default)]
pub struct ResourceEntries(pub(crate) EntryTree);

impl ResourceEntries {
    /// Whether both are known to hold the same entries, in O(1). Equal ones from different sources
    /// count as different.
    pub fn is_same(&self, other: &Self) -> bool {
        self.0.is_same(&other.0)
    }

    /// The entry before and after, of every key that differs, in key order. Takes time proportional
    /// to the difference.
    pub fn changes_since<'a>(
        &'a self,
        old: &'a Self,
    ) -> impl Iterator<Item = (Option<&'a Arc<Entry>>, Option<&'a Arc<Entry>>)> {
        self.0.changes_since(&old.0)
    }
}

/// Entries are equal when they are the same version of the same key.
impl PartialEq for Entry {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
            || (self.revision_key(), self.digest) == (other.revision_key(), other.digest)
    }
}

impl Eq for Entry {}
