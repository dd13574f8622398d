//! Unsynced watches: each has a cursor of its own until it reaches the hub's position. The store's
//! cursors share what they read from disk.

use std::sync::Arc;

use api_memory::MemoryStage;
use api_proto::etcd::etcdserverpb as pb;
use raft_state::store::{Cursor, Store, WatchError};
use raft_state::{Event, Revision};

use super::hub::WatchHub;
use super::watcher::Watcher;
use crate::messages::signed;
use crate::status::Status;

/// The approximate number of events read at once.
const EVENTS_MAX: usize = 512;

/// Sends a watch the events after `after`, and hands it over to the hub once it has reached the
/// hub's position.
pub(super) async fn run(
    hub: Arc<WatchHub>,
    store: Arc<dyn Store>,
    watcher: Arc<Watcher>,
    after: Revision,
) {
    // Events before the watch's start revision need not be read.
    let mut position = after.max(watcher.start.saturating_sub(1));
    let guard = UnsyncedGuard::new(&hub, watcher.serial, position);
    if hub.join(&watcher, position) {
        return;
    }

    let mut cursor = store.watch_from(&watcher.prefix(), position + 1);
    if let Ok(cursor) = &mut cursor {
        cursor.narrow(watcher.keys.clone(), watcher.with_previous);
        cursor.limit_disk_reads(Arc::new(watcher.room.account().clone()));
    }
    let ended = match cursor {
        Ok(mut cursor) => loop {
            watcher.queue.wait_for_room().await;
            if watcher.is_canceled() || watcher.queue.is_closed() || hub.join(&watcher, position) {
                return;
            }
            // The hub is ahead, so there are events: this does not block.
            match queue_next(&hub, &mut *cursor, &watcher).await {
                Ok(progress) => {
                    position = progress;
                    guard.advance(position);
                }
                Err(error) => break error,
            }
        },
        Err(error) => error,
    };

    match ended {
        WatchError::Stopping(_) => watcher.queue.end(Err(Status::STOPPED)),
        WatchError::Compacted { floor, .. } if !watcher.is_canceled() => {
            tracing::debug!(
                watch_id = watcher.id,
                position,
                floor,
                "a watch is canceled: its next revision is compacted"
            );
            hub.leave(&watcher);
            watcher.queue.control(pb::WatchResponse {
                header: Some(watcher.queue.header(0)),
                watch_id: watcher.id,
                canceled: true,
                // The first revision that can be watched: clients continue there.
                compact_revision: signed(floor),
                ..Default::default()
            });
        }
        WatchError::Compacted { .. } => {}
    }
}

/// Reads the next events and sends those that match. Returns the revision that was reached.
///
/// A revision whose events do not fit in memory is reported as compacted, so that the client lists
/// again.
async fn queue_next(
    hub: &WatchHub,
    cursor: &mut dyn Cursor,
    watcher: &Arc<Watcher>,
) -> Result<Revision, WatchError> {
    let mut events = Vec::new();
    let mut bytes = 0;
    let mut collecting = None;
    let progress = loop {
        let batch = cursor.next(EVENTS_MAX).await?;
        let partial = batch.partial_revision();
        for event in batch.events {
            if watcher.keys.contains(&event.entry.key) && watcher.wants(&event) {
                let event = if watcher.with_previous { event } else { without_old_value(event) };
                bytes += event.size_bytes();
                events.push(Arc::new(event));
            }
        }

        // A large revision comes in several batches, and only one watch at a time collects them.
        let Some(revision) = partial else { break batch.progress };
        if bytes > hub.revision_bytes_max() {
            tracing::warn!(
                revision,
                "a watch is canceled as compacted: this revision's events do not fit in memory"
            );
            return Err(WatchError::Compacted { requested: revision, floor: revision + 1 });
        }
        if collecting.is_none() {
            collecting = Some(watcher.room.account().wait_for_readers(hub.collecting.lock()).await);
        }
    };

    // If the events can be reserved, the lock is released, so that other watches do not wait for
    // this watch's client.
    let account = watcher.room.account();
    let _room = collecting.map(|lock| match account.try_reserve(MemoryStage::Data, bytes) {
        Some(room) => (room, None),
        None => (account.count(MemoryStage::Data, bytes), Some(lock)),
    });
    if let Some(last) = events.last().map(Arc::downgrade) {
        watcher.queue.events(watcher.clone(), progress, events);
        // The cursor's permit or the room covers the events until they are sent.
        watcher.queue.wait_until(|| last.strong_count() == 0).await;
    }
    Ok(progress)
}

/// Strips an event to what a watch without `prev_kv` sends. For a deletion, that is only the key.
fn without_old_value(mut event: Event) -> Event {
    event.previous = None;
    if event.deleted {
        event.entry = Arc::new(event.entry.without_value());
    }
    event
}

/// Registers a watch as unsynced, with its position, until it is dropped.
struct UnsyncedGuard<'a> {
    hub: &'a WatchHub,
    serial: u64,
}

impl<'a> UnsyncedGuard<'a> {
    fn new(hub: &'a WatchHub, serial: u64, position: Revision) -> Self {
        let guard = Self { hub, serial };
        guard.advance(position);
        guard
    }

    fn advance(&self, position: Revision) {
        self.hub.counts.unsynced.lock().insert(self.serial, position);
    }
}

impl Drop for UnsyncedGuard<'_> {
    fn drop(&mut self) {
        self.hub.counts.unsynced.lock().remove(&self.serial);
    }
}
