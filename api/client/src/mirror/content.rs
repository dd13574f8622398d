//! The state that a mirror shares with its task and its readers.

use std::collections::BTreeSet;

use super::view::{Items, View};
use crate::Error;

#[derive(Debug)]
pub(super) struct Content<K: Ord, V> {
    /// Its revision is 0 until the present content has come.
    pub(super) view: View<K, V>,
    /// Why the mirror has ended.
    pub(super) error: Option<Error>,
    /// Why the last stream has failed, unless the view has advanced since.
    pub(super) last_failure: Option<String>,
    /// The revisions above the view's that callers wait for.
    awaited: BTreeSet<u64>,
}

impl<K: Ord + Clone, V: Clone> Content<K, V> {
    pub(super) fn new() -> Self {
        Self { view: View::empty(), error: None, last_failure: None, awaited: BTreeSet::new() }
    }

    pub(super) fn view(&self) -> Result<View<K, V>, Error> {
        self.error.clone().map_or_else(|| Ok(self.view.clone()), Err)
    }

    /// Records that a caller waits for a revision. Returns whether that is new.
    pub(super) fn record_awaited(&mut self, revision: u64) -> bool {
        revision > self.view.revision && self.awaited.insert(revision)
    }

    pub(super) fn next_awaited(&self) -> Option<u64> {
        self.awaited.first().copied()
    }

    pub(super) fn replace(&mut self, items: Items<K, V>, revision: u64) {
        self.view.items = items;
        self.advance(revision);
    }

    /// An event without a value is a deletion.
    pub(super) fn apply(&mut self, events: impl Iterator<Item = (K, Option<V>)>, revision: u64) {
        for (key, value) in events {
            match value {
                Some(value) => self.view.items.insert(key, value),
                None => self.view.items.remove(&key),
            };
        }
        self.advance(revision);
    }

    fn advance(&mut self, revision: u64) {
        self.view.revision = revision;
        self.last_failure = None;
        while self.next_awaited().is_some_and(|awaited| awaited <= revision) {
            self.awaited.pop_first();
        }
    }
}
