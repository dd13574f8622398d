//! The informer: keeps the controllers' view and the scheduler's cache current on a follower.
//!
//! So an epoch can start at once after an election, however many objects there are.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_state::store::{Cursor, Store};
use raft_state::{Event, Revision};
use server_controllers::View;
use server_scheduler::Scheduler;

use super::Options;

/// The most events fetched at once.
const EVENTS_MAX: usize = 4096;
/// The interval at which events are fetched: a follower does not need to wake for each.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The most changed objects that are not applied yet. Many objects change again and again, and only the last event of each is
/// parsed. Applying this many takes some ten milliseconds at the start of an epoch.
const PENDING_MAX: usize = 2560;
/// Beyond that, the oldest are applied until so many are left. All at once would hold up this master's clients.
const PENDING_KEPT: usize = 2048;

/// The view and the scheduler, some moments behind the state.
pub(super) struct Informer {
    pub(super) view: View,
    pub(super) scheduler: Scheduler,
    /// The watch; `None` after it ended.
    pub(super) cursor: Option<Box<dyn Cursor>>,
    /// The last event of each key that is not applied yet.
    pending: BTreeMap<Bytes, Event>,
    /// The revision up to which events are applied or pending.
    progress: Revision,
}

impl Informer {
    /// An informer on the current snapshot.
    pub(super) fn new(options: &Options) -> Self {
        let snapshot = options.store.snapshot();
        Self {
            view: View::new(&snapshot, options.ca_pem.clone()),
            scheduler: Scheduler::new(&snapshot, options.scheduler.config.clone(), options.boot_id),
            cursor: options.store.watch(b"/registry/", snapshot.revision()).ok(),
            pending: BTreeMap::new(),
            progress: snapshot.revision(),
        }
    }

    /// Follows the events until the future is dropped, which is safe at any time: every fetched event is applied or pending.
    pub(super) async fn run(&mut self, options: &Options) {
        loop {
            match self.fetch(&options.store).await {
                // There are more events; after a restart it can be many.
                Some(EVENTS_MAX..) => {}
                Some(_) => options.runtime.sleep(POLL_INTERVAL).await,
                None => {
                    // The history is compacted, or a Raft snapshot was installed: start again from a snapshot.
                    options.runtime.sleep(POLL_INTERVAL).await;
                    *self = Self::new(options);
                }
            }
        }
    }

    /// Applies all events up to a revision. Returns false when the watch has ended.
    pub(super) async fn catch_up(&mut self, store: &Arc<dyn Store>, revision: Revision) -> bool {
        while self.progress < revision {
            if self.fetch(store).await.is_none() {
                return false;
            }
        }
        self.apply_pending(store, 0);
        true
    }

    /// Fetches the next events, and returns their number; `None` when the watch has ended.
    async fn fetch(&mut self, store: &Arc<dyn Store>) -> Option<usize> {
        let Ok(batch) = self.cursor.as_mut()?.next(EVENTS_MAX).await else {
            self.cursor = None;
            return None;
        };
        let count = batch.events.len();
        for event in batch.events {
            if View::defines_kind(&event) {
                self.view.update(&event);
                continue;
            }
            let before = self.pending.insert(event.entry.key_bytes(), event);
            // After a deletion the key belongs to another object: the deletion must be applied too.
            if let Some(gone) = before.filter(|before| before.deleted) {
                self.apply(&gone);
            }
        }
        self.progress = self.progress.max(batch.progress);
        if self.pending.len() > PENDING_MAX {
            self.apply_pending(store, PENDING_KEPT);
        }
        Some(count)
    }

    /// Applies the pending events, but for the latest `kept` at most. The view is whole only when none is kept.
    fn apply_pending(&mut self, store: &Arc<dyn Store>, kept: usize) {
        for event in take_oldest(&mut self.pending, kept) {
            self.apply(&event);
        }
        self.view.advance(self.progress, store.snapshot());
    }

    fn apply(&mut self, event: &Event) {
        self.view.update(event);
        self.scheduler.on_event(event);
    }
}

/// Takes all but the latest `kept` events at most, in the order of their keys.
fn take_oldest(pending: &mut BTreeMap<Bytes, Event>, kept: usize) -> Vec<Event> {
    let mut revisions: Vec<Revision> = pending.values().map(|event| event.revision).collect();
    let Some(last) = revisions.len().checked_sub(kept + 1) else { return Vec::new() };
    let through = *revisions.select_nth_unstable(last).1;
    pending.extract_if(.., |_, event| event.revision <= through).map(|(_, event)| event).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_events_are_taken_and_a_revision_is_not_split() {
        for (kept, expected) in [(0, "abcd"), (1, "bcd"), (2, "bcd"), (3, "c"), (4, ""), (5, "")] {
            let events =
                [("a", 9), ("b", 7), ("c", 2), ("d", 7)].map(|(key, at)| tests_solo::event(key, "", at, false));
            let mut pending = BTreeMap::from(events.map(|event| (event.entry.key_bytes(), event)));
            let taken: Vec<u8> = take_oldest(&mut pending, kept).iter().map(|event| event.entry.key[0]).collect();
            assert_eq!((&*taken, pending.len()), (expected.as_bytes(), 4 - expected.len()), "{kept} kept");
        }
    }
}
