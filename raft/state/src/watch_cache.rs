//! The watch cache: the latest snapshot for readers, and a ring of recent events for watchers, as
//! in kube-apiserver.
//!
//! Each member has one. Apply publishes to it after each log entry. A watcher is a
//! [`WatchCacheCursor`]: a position and a prefix, without a buffer of its own, woken when one of
//! its keys changes. A cursor behind the ring reads stored versions.

mod cursor;
mod past_counts;
mod past_reads;
mod recent_events;
mod shared_pages;
mod stored_events;
mod subscriptions;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};

use planted_bugs::planted;
use tokio::sync::{Notify, watch};

use self::cursor::WatchCacheCursor;
use self::past_counts::PastCounts;
use self::recent_events::RecentEvents;
use self::shared_pages::SharedPages;
use self::stored_events::{EventPage, Selection};
use self::subscriptions::{Subscriptions, Wakeups};
use crate::history::{History, KeyPage};
use crate::store::{Cursor, WatchError};
use crate::{Event, Keyring, Revision, Snapshot};

/// The watch cache of a member.
pub struct WatchCache {
    snapshot: RwLock<Snapshot>,
    ring: RwLock<RecentEvents>,
    /// Locked while the ring and the snapshot change, so that a cursor never sleeps behind a
    /// revision that its caller has seen.
    subscriptions: Mutex<Subscriptions>,
    progress_due: Notify,
    revision: watch::Sender<Revision>,
    stopped: watch::Sender<Option<String>>,
    history: Arc<dyn History>,
    key_pages: SharedPages<(), KeyPage>,
    /// By what a cursor selects, and the number of events that it takes at a time.
    event_pages: SharedPages<(Selection, usize), EventPage>,
    past_counts: PastCounts,
    keyring: Arc<dyn Keyring>,
}

impl WatchCache {
    /// A cache that starts at a snapshot. Older events come from `history`.
    pub fn new(
        snapshot: Snapshot,
        history: Arc<dyn History>,
        keyring: Arc<dyn Keyring>,
    ) -> Arc<Self> {
        let revision = snapshot.revision();
        Arc::new(Self {
            snapshot: RwLock::new(snapshot),
            ring: RwLock::new(RecentEvents::new(revision)),
            subscriptions: Mutex::new(Subscriptions::new(revision)),
            progress_due: Notify::new(),
            revision: watch::Sender::new(revision),
            stopped: watch::Sender::new(None),
            history,
            key_pages: SharedPages::default(),
            event_pages: SharedPages::default(),
            past_counts: PastCounts::default(),
            keyring,
        })
    }

    /// Publishes the result of applied log entries. Only apply calls it, in log order.
    pub fn publish(&self, snapshot: Snapshot, events: impl IntoIterator<Item = Event>) {
        let mut wakeups = Wakeups::default();
        let mut subscriptions = self.subscriptions();
        {
            let mut ring = self.ring.write().unwrap_or_else(PoisonError::into_inner);
            ring.set_memory(snapshot.cluster_metadata().buffer_memory_bytes());
            for event in events {
                subscriptions.end_matching(&event.entry.key, event.revision, &mut wakeups);
                ring.push(event);
            }
        }
        self.replace_snapshot(snapshot, subscriptions);
        wakeups.wake();
    }

    /// Starts over after a snapshot was installed, with an empty ring.
    pub fn reset(&self, snapshot: Snapshot) {
        self.drop_pages();
        self.past_counts.clear();
        let mut subscriptions = self.subscriptions();
        let wakeups = subscriptions.end_all();
        if !planted!(EventsKeptAcrossSnapshot) {
            *self.ring.write().unwrap_or_else(PoisonError::into_inner) =
                RecentEvents::new(snapshot.revision());
        }
        self.replace_snapshot(snapshot, subscriptions);
        wakeups.wake();
    }

    fn replace_snapshot(
        &self,
        snapshot: Snapshot,
        mut subscriptions: MutexGuard<'_, Subscriptions>,
    ) {
        let revision = snapshot.revision();
        let _freed_without_locks = std::mem::replace(
            &mut *self.snapshot.write().unwrap_or_else(PoisonError::into_inner),
            snapshot,
        );
        subscriptions.revision = revision;
        drop(subscriptions);
        self.revision.send_replace(revision);
    }

    fn subscriptions(&self) -> MutexGuard<'_, Subscriptions> {
        self.subscriptions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Wakes the cursors that asked for it with [`Cursor::enable_progress`].
    pub fn report_progress(&self) {
        self.progress_due.notify_waiters();
    }

    /// Drops the events that were in the ring at the last call already. An idle member calls it
    /// periodically to free memory; watchers that need such events read stored versions.
    pub fn drop_old(&self) {
        self.ring.write().unwrap_or_else(PoisonError::into_inner).drop_old();
        self.drop_pages();
    }

    /// Ends every watch with a reason.
    pub fn stop(&self, reason: String) {
        self.stopped.send_replace(Some(reason));
        self.revision.send_modify(|_| {});
        let wakeups = self.subscriptions().end_all();
        wakeups.wake();
    }

    /// The latest snapshot.
    pub fn snapshot(&self) -> Snapshot {
        self.snapshot.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The latest revision; changes can be awaited.
    pub fn revision(&self) -> watch::Receiver<Revision> {
        self.revision.subscribe()
    }

    /// Checks that no event above `after` is compacted, and returns the compaction floor.
    fn check_not_compacted(
        &self,
        after: Revision,
        oldest: OldestEvent,
    ) -> Result<Revision, WatchError> {
        let floor = self.snapshot().compacted();
        let lowest = match oldest {
            OldestEvent::AboveFloor => floor,
            OldestEvent::Floor => floor.saturating_sub(1),
        };
        if after < lowest {
            Err(WatchError::Compacted { requested: after, floor })
        } else {
            Ok(floor)
        }
    }

    /// The error for history above `requested` that was compacted while it was read. The
    /// compaction, or the installed snapshot, may be published here a moment later; this waits for
    /// it, so that the error names the new floor.
    async fn compacted(&self, requested: Revision) -> WatchError {
        let mut published = self.revision.subscribe();
        loop {
            if let Some(reason) = self.stopped.borrow().clone() {
                return WatchError::Stopping(reason);
            }
            let floor = self.snapshot().compacted();
            if requested < floor {
                return WatchError::Compacted { requested, floor };
            }
            if published.changed().await.is_err() {
                return WatchError::Stopping("the store is closed".to_owned());
            }
        }
    }

    /// A cursor over the events of `prefix` above `after`.
    ///
    /// # Errors
    /// When events above `after` are compacted.
    pub fn watch(
        self: &Arc<Self>,
        prefix: &[u8],
        after: Revision,
    ) -> Result<Box<dyn Cursor>, WatchError> {
        self.cursor(prefix, after, OldestEvent::AboveFloor)
    }

    /// A cursor over the events of `prefix` from `first` on, which may be the compaction floor. See
    /// [`Store::watch_from`](crate::store::Store::watch_from).
    ///
    /// # Errors
    /// When events from `first` on are compacted.
    pub fn watch_from(
        self: &Arc<Self>,
        prefix: &[u8],
        first: Revision,
    ) -> Result<Box<dyn Cursor>, WatchError> {
        self.cursor(prefix, first.saturating_sub(1), OldestEvent::Floor)
    }

    fn cursor(
        self: &Arc<Self>,
        prefix: &[u8],
        after: Revision,
        oldest: OldestEvent,
    ) -> Result<Box<dyn Cursor>, WatchError> {
        let floor = self.check_not_compacted(after, oldest)?;
        let after = if planted!(EventLostAtResume) { after + 1 } else { after };
        let after = if planted!(EventRepeatedAtResume) {
            after.saturating_sub(1).max(floor)
        } else {
            after
        };
        Ok(Box::new(WatchCacheCursor::new(self.clone(), prefix, after, oldest)))
    }
}

/// The oldest event that a watch can start at.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OldestEvent {
    /// Above the compaction floor, where events have both versions.
    AboveFloor,
    /// At the compaction floor, where events lack the superseded version.
    Floor,
}
