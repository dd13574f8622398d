//! The index by namespace. It is written for many changes at once, with one row for each namespace;
//! readers find later changes by looking at all of them.

use std::collections::BTreeMap;

use super::{Change, namespace_of};
use crate::Revision;

/// The revisions of changes by their namespace, in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamespaceIndex(BTreeMap<Vec<u8>, Vec<u8>>);

impl NamespaceIndex {
    pub(super) fn add(&mut self, change: &Change) {
        let Some(namespace) = namespace_of(&change.key) else { return };
        let revision = change.revision.to_be_bytes();
        match self.0.get_mut(namespace) {
            Some(revisions) => revisions.extend_from_slice(&revision),
            None => drop(self.0.insert(namespace.to_vec(), revision.to_vec())),
        }
    }

    /// Each namespace with its last revision, and the value of its row: the earlier ones.
    pub(super) fn rows(&self) -> impl Iterator<Item = (&[u8], Revision, &[u8])> {
        self.0.iter().filter_map(|(namespace, revisions)| {
            let (earlier, last) = revisions.split_last_chunk()?;
            Some((&namespace[..], Revision::from_be_bytes(*last), earlier))
        })
    }
}

/// The first revision of a row from `first` on.
pub(super) fn first_in_row((last, earlier): (Revision, &[u8]), first: Revision) -> Revision {
    let (earlier, _) = earlier.as_chunks();
    let position = earlier.partition_point(|revision| Revision::from_be_bytes(*revision) < first);
    earlier.get(position).map_or(last, |revision| Revision::from_be_bytes(*revision))
}
