//! The index of synced watches: finds those that match an event, by key, by prefix, or by checking each range.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use raft_state::{KeyRange, RangeEnd, Revision};

use super::watcher::Watcher;

/// A watch, and the first revision that the hub must send it: it already has earlier ones.
struct IndexedWatcher {
    watcher: Arc<Watcher>,
    from: Revision,
}

/// By serial number: a client that leaves may take thousands of watches of one key with it.
type Watchers = BTreeMap<u64, IndexedWatcher>;

/// The synced watches.
#[derive(Default)]
pub(super) struct Index {
    keys: HashMap<Bytes, Watchers>,
    /// By length and prefix: there are few different lengths.
    prefixes: BTreeMap<usize, HashMap<Bytes, Watchers>>,
    ranges: Watchers,
}

impl Index {
    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty() && self.prefixes.is_empty() && self.ranges.is_empty()
    }

    pub(super) fn insert(&mut self, watcher: Arc<Watcher>, from: Revision) {
        let watchers = match range_kind(&watcher.keys) {
            RangeKind::Key(key) => self.keys.entry(key).or_default(),
            RangeKind::Prefix(prefix) => self.prefixes.entry(prefix.len()).or_default().entry(prefix).or_default(),
            RangeKind::Range => &mut self.ranges,
        };
        watchers.insert(watcher.serial, IndexedWatcher { watcher, from });
    }

    pub(super) fn remove(&mut self, watcher: &Watcher) {
        let leave = |watchers: &mut Watchers| {
            watchers.remove(&watcher.serial);
            watchers.is_empty()
        };
        match range_kind(&watcher.keys) {
            RangeKind::Key(key) => {
                if self.keys.get_mut(&key).is_some_and(leave) {
                    self.keys.remove(&key);
                }
            }
            RangeKind::Prefix(prefix) => {
                let Some(prefixes) = self.prefixes.get_mut(&prefix.len()) else { return };
                if prefixes.get_mut(&prefix).is_some_and(leave) {
                    prefixes.remove(&prefix);
                }
                if prefixes.is_empty() {
                    self.prefixes.remove(&prefix.len());
                }
            }
            RangeKind::Range => {
                leave(&mut self.ranges);
            }
        }
    }

    /// Calls `found` with every watch that matches a key and does not have the revision yet.
    pub(super) fn for_each_match(&self, key: &[u8], revision: Revision, mut found: impl FnMut(&Arc<Watcher>)) {
        let mut visit = |watchers: &Watchers| {
            for indexed in watchers.values().filter(|indexed| revision >= indexed.from) {
                found(&indexed.watcher);
            }
        };
        if let Some(watchers) = self.keys.get(key) {
            visit(watchers);
        }
        for (length, prefixes) in &self.prefixes {
            let Some(prefix) = key.get(..*length) else { break };
            if let Some(watchers) = prefixes.get(prefix) {
                visit(watchers);
            }
        }
        for indexed in self.ranges.values().filter(|indexed| revision >= indexed.from) {
            if indexed.watcher.keys.contains(key) {
                found(&indexed.watcher);
            }
        }
    }

    /// Removes and returns all watches.
    pub(super) fn drain(&mut self) -> Vec<Arc<Watcher>> {
        let Self { keys, prefixes, ranges } = std::mem::take(self);
        let watchers = keys.into_values().chain(prefixes.into_values().flat_map(HashMap::into_values)).flatten();
        watchers.chain(ranges).map(|(_, indexed)| indexed.watcher).collect()
    }
}

enum RangeKind {
    Key(Bytes),
    Prefix(Bytes),
    Range,
}

fn range_kind(keys: &KeyRange) -> RangeKind {
    match &keys.end {
        RangeEnd::Same => RangeKind::Key(keys.start.clone()),
        // From the lowest key on: all keys.
        RangeEnd::Last if keys.start[..] <= [0][..] => RangeKind::Prefix(Bytes::new()),
        _ if KeyRange::prefix(keys.start.clone()).end == keys.end => RangeKind::Prefix(keys.start.clone()),
        _ => RangeKind::Range,
    }
}
