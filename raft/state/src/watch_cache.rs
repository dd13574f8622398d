//! The watch cache: the latest snapshot for readers, and a ring of recent events for watchers, as in kube-apiserver.
//!
//! Each member has one. Apply publishes to it after each log entry. A watcher is a [`WatchCacheCursor`]: a position and a
//! prefix, without a buffer of its own, woken when its resource changes. A cursor behind the ring reads stored versions.

mod recent_events;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use bytes::Bytes;
use planted_bugs::planted;
use tokio::sync::watch;

use self::recent_events::RecentEvents;
use crate::history::{ChangePage, History, StoredChange};
use crate::snapshot::partition;
use crate::store::{
    BoxFuture, Cursor, DiskReadLimit, DiskReadPermit, EventBatch, PastRead, PastState, ReadError, WatchError,
};
use crate::{Entry, Event, KeyRange, Keyring, Revision, RevisionKey, Snapshot};

/// The number of changes read from disk at a time: a page takes about a millisecond.
const HISTORY_PAGE: usize = 512;
/// A batch reads no further page once it has read this many bytes from disk. Its events are its watcher's own copy, and the
/// watcher may keep an old snapshot until it gets a batch.
const HISTORY_BYTES_MAX: usize = 1 << 20;
/// A publication that changes more resources wakes all watchers. Clients of etcd's API can make any number.
const TOUCHED_MAX: usize = 1024;
/// The number of old values that a read loads at a time.
const VERSIONS_PAGE: usize = 32;

/// The watch cache of a member.
pub struct WatchCache {
    snapshot: RwLock<Snapshot>,
    ring: RwLock<RecentEvents>,
    /// A channel for each resource, so that a watcher wakes for its own resource only. The one with an empty name wakes for
    /// all.
    wakers: Mutex<BTreeMap<Bytes, watch::Sender<Revision>>>,
    revision: watch::Sender<Revision>,
    stopped: watch::Sender<Option<String>>,
    history: Arc<dyn History>,
    keyring: Arc<dyn Keyring>,
}

impl WatchCache {
    /// A cache that starts at a snapshot. Older events come from `history`.
    pub fn new(snapshot: Snapshot, history: Arc<dyn History>, keyring: Arc<dyn Keyring>) -> Arc<Self> {
        let revision = snapshot.revision();
        Arc::new(Self {
            snapshot: RwLock::new(snapshot),
            ring: RwLock::new(RecentEvents::new(revision)),
            wakers: Mutex::default(),
            revision: watch::Sender::new(revision),
            stopped: watch::Sender::new(None),
            history,
            keyring,
        })
    }

    /// Publishes the result of applied log entries. Only apply calls it, in log order.
    pub fn publish(&self, snapshot: Snapshot, events: impl IntoIterator<Item = Event>) {
        let revision = snapshot.revision();
        let memory_bytes = snapshot.cluster_metadata().buffer_memory_bytes();
        let mut touched: BTreeSet<Bytes> = BTreeSet::new();
        let mut events = events.into_iter().peekable();
        let has_events = events.peek().is_some();
        {
            let mut ring = self.ring.write().unwrap_or_else(PoisonError::into_inner);
            ring.set_memory(memory_bytes);
            for event in events {
                let resource = partition(&event.entry.key);
                if touched.len() < TOUCHED_MAX && !resource.is_empty() && !touched.contains(resource) {
                    touched.insert(Bytes::copy_from_slice(resource));
                }
                ring.push(event);
            }
        }
        *self.snapshot.write().unwrap_or_else(PoisonError::into_inner) = snapshot;
        self.revision.send_replace(revision);
        if !has_events {
            return;
        }
        if touched.len() == TOUCHED_MAX {
            return self.wake_all();
        }
        let wakers = self.wakers.lock().unwrap_or_else(PoisonError::into_inner);
        for resource in touched.iter().chain([&Bytes::new()]) {
            if let Some(waker) = wakers.get(resource) {
                waker.send_replace(revision);
            }
        }
    }

    /// Starts over after a snapshot was installed, with an empty ring.
    pub fn reset(&self, snapshot: Snapshot) {
        let revision = snapshot.revision();
        if !planted!(EventsKeptAcrossSnapshot) {
            *self.ring.write().unwrap_or_else(PoisonError::into_inner) = RecentEvents::new(revision);
        }
        *self.snapshot.write().unwrap_or_else(PoisonError::into_inner) = snapshot;
        self.revision.send_replace(revision);
        self.wake_all();
    }

    /// Wakes every watcher, so that those of idle resources can report their progress.
    pub fn wake_all(&self) {
        let revision = *self.revision.borrow();
        // Sending fails when a resource has no watcher left.
        self.wakers.lock().unwrap_or_else(PoisonError::into_inner).retain(|_, waker| waker.send(revision).is_ok());
    }

    /// Drops the events that were in the ring at the last call already. An idle member calls it periodically to free memory;
    /// watchers that need such events read stored versions.
    pub fn drop_old(&self) {
        self.ring.write().unwrap_or_else(PoisonError::into_inner).drop_old();
    }

    /// Ends every watch with a reason.
    pub fn stop(&self, reason: String) {
        self.stopped.send_replace(Some(reason));
        self.revision.send_modify(|_| {});
        self.wake_all();
    }

    /// The latest snapshot.
    pub fn snapshot(&self) -> Snapshot {
        self.snapshot.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The latest revision; changes can be awaited.
    pub fn revision(&self) -> watch::Receiver<Revision> {
        self.revision.subscribe()
    }

    /// The whole state at exactly this revision.
    ///
    /// # Errors
    /// As [`WatchCache::read_past`].
    pub async fn at(&self, revision: Revision) -> Result<Snapshot, ReadError> {
        Ok(self.read_past(&PastRead::of(KeyRange::ALL, revision)).await?.snapshot)
    }

    /// The latest snapshot with the requested keys set back to a revision.
    ///
    /// # Errors
    /// When the revision is compacted, or not reached yet: the caller waits until it is.
    pub async fn read_past(&self, read: &PastRead) -> Result<PastState, ReadError> {
        let snapshot = self.snapshot();
        let requested = read.revision;
        if requested < snapshot.compacted() {
            return Err(ReadError::Compacted { requested, floor: snapshot.compacted() });
        }
        if requested > snapshot.revision() {
            return Err(ReadError::DeadlineExceeded { current: snapshot.revision() });
        }
        let mut state = PastState::whole(snapshot);
        if let Some(events) = self.events_to_undo(read, state.snapshot.revision()) {
            let kept = usize::from(planted!(ExactReadOffByOne));
            events.iter().skip(kept).rev().for_each(|event| state.snapshot.undo(event));
        } else {
            self.load_old_versions(read, &mut state).await.map_err(|error| match error {
                WatchError::Compacted { floor, .. } => ReadError::Compacted { requested, floor },
                WatchError::Stopping(reason) => ReadError::Stopping(reason),
            })?;
        }
        state.snapshot.scalars.revision = requested;
        Ok(state)
    }

    /// The events of a read's keys up to `latest`; `None` when the ring does not reach back to its revision.
    fn events_to_undo(&self, read: &PastRead, latest: Revision) -> Option<Vec<Event>> {
        let ring = self.ring.read().unwrap_or_else(PoisonError::into_inner);
        let events = ring.after(b"", read.revision)?.take_while(|event| event.revision <= latest);
        Some(events.filter(|event| read.keys.contains(&event.entry.key)).cloned().collect())
    }

    /// Sets a read's keys back to their stored versions.
    async fn load_old_versions(&self, read: &PastRead, state: &mut PastState) -> Result<(), WatchError> {
        let revision = read.revision;
        let changed = ChangedKeys::find(read, &state.snapshot, self.later_versions(read, &state.snapshot).await?);
        state.count = Some(changed.count);
        changed.created.into_iter().for_each(|key| state.snapshot.remove(&key));

        let mut rest = &changed.later_versions[..];
        while !rest.is_empty() {
            let page = rest[..rest.len().min(VERSIONS_PAGE)].to_vec();
            let Some(versions) = self.history.versions_at(page, revision).await else {
                return Err(self.compacted(revision).await);
            };
            for (at, record) in versions {
                let failed =
                    || WatchError::Stopping(format!("the value of revision {} cannot be decrypted", at.revision));
                let entry = Arc::new(Entry::from_record(at, &record, &*self.keyring).ok_or_else(failed)?);
                state.loaded_bytes += entry.size_bytes();
                state.snapshot.put(entry.clone());
                rest = &rest[1..];
                if state.loaded_bytes >= read.bytes_max && !rest.is_empty() {
                    state.cut_after = Some(entry.key.clone());
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// A later version of each key of a read that has been deleted since, and of some that were updated, in key order.
    async fn later_versions(&self, read: &PastRead, latest: &Snapshot) -> Result<LaterVersions, WatchError> {
        let revision = read.revision;
        let Some(mut found) = latest.version_index.first_after(&read.keys, revision, latest.revision()) else {
            return Err(self.compacted(revision).await);
        };
        let unindexed = latest.version_index.dropped().min(latest.revision());
        let is_live = || latest.get(&read.keys.start).is_some_and(|entry| entry.create_revision <= revision);
        if revision >= unindexed || (read.keys.is_single() && is_live()) {
            return Ok(found);
        }

        let mut next = RevisionKey::after(revision);
        while next.revision <= unindexed {
            let ChangePage { changes, rest } = self.history.page(next, HISTORY_PAGE).await;
            let Some(last) = changes.last() else { return Err(self.compacted(revision).await) };
            next = rest.unwrap_or(RevisionKey::after(last.at.revision));
            for StoredChange { at, record, .. } in changes {
                let is_first = record.previous.is_some_and(|previous| previous.revision <= revision);
                if is_first && at.revision <= unindexed && read.keys.contains(&record.key) {
                    found.push((record.key[..].into(), at));
                }
            }
        }
        // Pages may lack versions that were compacted while they were read.
        self.check_not_compacted(revision, OldestEvent::AboveFloor)?;

        found.sort_unstable();
        found.dedup_by(|later, first| later.0 == first.0);
        Ok(found)
    }

    /// One page of history as events, and the next change when it ends within a revision. Empty only when there are none.
    async fn stored_events(
        &self,
        first: RevisionKey,
        oldest: OldestEvent,
    ) -> Result<(Vec<Event>, Option<RevisionKey>), WatchError> {
        let after = first.revision - 1;
        self.check_not_compacted(after, oldest)?;
        let ChangePage { changes: mut page, rest } = self.history.page(first, HISTORY_PAGE).await;
        // The page may lack versions that were compacted while it was read.
        let floor = self.check_not_compacted(after, oldest)?;
        if planted!(DeletionLostInHistory) {
            page.retain(|stored| stored.record.payload.is_some());
        }
        let latest = self.snapshot();
        let event = |stored: &StoredChange| {
            let mut event = match stored.at.revision <= floor {
                true => stored.event_without_previous(&*self.keyring),
                false => stored.event(&*self.keyring),
            }?;
            // The controllers keep entries, which must not be second copies of the live ones.
            if let Some(live) = latest.get(&event.entry.key).filter(|live| live.revision_key() == stored.at) {
                event.entry = live.clone();
            }
            Some(event)
        };
        match page.iter().map(event).collect() {
            Some(events) => Ok((events, rest)),
            None if page.iter().any(StoredChange::is_compacted) => Err(self.compacted(after).await),
            None => Err(WatchError::Stopping(format!("an event after revision {after} cannot be decrypted"))),
        }
    }

    /// Checks that no event above `after` is compacted, and returns the compaction floor.
    fn check_not_compacted(&self, after: Revision, oldest: OldestEvent) -> Result<Revision, WatchError> {
        let floor = self.snapshot().compacted();
        let lowest = match oldest {
            OldestEvent::AboveFloor => floor,
            OldestEvent::Floor => floor.saturating_sub(1),
        };
        if after < lowest { Err(WatchError::Compacted { requested: after, floor }) } else { Ok(floor) }
    }

    /// The error for history above `requested` that was compacted while it was read. The compaction, or the installed
    /// snapshot, may be published here a moment later; this waits for it, so that the error names the new floor.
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
    pub fn watch(self: &Arc<Self>, prefix: &[u8], after: Revision) -> Result<Box<dyn Cursor>, WatchError> {
        self.cursor(prefix, after, OldestEvent::AboveFloor)
    }

    /// A cursor over the events of `prefix` from `first` on, which may be the compaction floor. See
    /// [`Store::watch_from`](crate::store::Store::watch_from).
    ///
    /// # Errors
    /// When events from `first` on are compacted.
    pub fn watch_from(self: &Arc<Self>, prefix: &[u8], first: Revision) -> Result<Box<dyn Cursor>, WatchError> {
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
        let after = if planted!(EventRepeatedAtResume) { after.saturating_sub(1).max(floor) } else { after };
        let resource = Bytes::copy_from_slice(partition(prefix));
        let mut wakers = self.wakers.lock().unwrap_or_else(PoisonError::into_inner);
        let waker = wakers.entry(resource).or_insert_with(|| watch::Sender::new(0)).subscribe();
        let prefix = Bytes::copy_from_slice(prefix);
        Ok(Box::new(WatchCacheCursor {
            feed: self.clone(),
            prefix,
            position: after,
            rest: None,
            oldest,
            waker,
            limit: None,
            permit: None,
        }))
    }
}

/// Keys, each with a version after the revision of a read.
type LaterVersions = Vec<(Arc<[u8]>, RevisionKey)>;

/// The keys of a read that have changed since its revision, up to its limit.
#[derive(Default)]
struct ChangedKeys {
    /// Live keys that did not exist then.
    created: Vec<Arc<[u8]>>,
    /// A later version of each key that was updated or deleted.
    later_versions: Vec<RevisionKey>,
    /// The number of keys that the range had, changed or not, and regardless of the limit.
    count: usize,
}

impl ChangedKeys {
    /// Merges the live keys with the later versions, without reading the disk.
    fn find(read: &PastRead, latest: &Snapshot, indexed: LaterVersions) -> Self {
        let mut indexed = indexed.into_iter().peekable();
        let mut live = latest.between(&read.keys).peekable();
        let mut changed = Self::default();
        loop {
            let is_wanted = changed.count < read.limit;
            let next_indexed = indexed.next_if(|(key, _)| live.peek().is_none_or(|entry| *key <= entry.key));
            let at = if let Some((key, at)) = next_indexed {
                live.next_if(|entry| entry.key == key);
                at
            } else {
                let Some(entry) = live.next() else { return changed };
                if entry.create_revision > read.revision {
                    if is_wanted {
                        changed.created.push(entry.key.clone());
                    }
                    continue;
                }
                entry.revision_key()
            };
            changed.count += 1;
            if is_wanted && at.revision > read.revision {
                changed.later_versions.push(at);
            }
        }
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

/// A watcher's position in the events of a prefix.
pub struct WatchCacheCursor {
    feed: Arc<WatchCache>,
    prefix: Bytes,
    /// Every event of the prefix up to this revision was taken.
    position: Revision,
    /// The next change, when a part of the revision after `position` was taken.
    rest: Option<RevisionKey>,
    oldest: OldestEvent,
    waker: watch::Receiver<Revision>,
    limit: Option<Arc<dyn DiskReadLimit>>,
    /// The room of the last batch, if that came from disk.
    permit: Option<Box<dyn DiskReadPermit>>,
}

impl WatchCacheCursor {
    /// Takes the events that are there, without waiting for more.
    async fn take(&mut self, max: usize) -> Result<EventBatch, WatchError> {
        let mut batch = EventBatch { events: Vec::new(), progress: self.position };
        let mut read_bytes = 0;
        let mut copied_bytes = 0;
        let mut permit = None;
        loop {
            let stop_at = *self.feed.revision.borrow();
            let from_ring = self.take_from_ring(max, &mut batch);
            if !from_ring {
                if let (None, Some(limit)) = (&permit, &self.limit) {
                    permit = Some(limit.reserve().await);
                }
                let (page, rest) = self.feed.stored_events(RevisionKey::after(batch.progress), self.oldest).await?;
                if let Some(rest) = rest {
                    // The next calls take this revision in parts, all with this permit.
                    self.permit = permit;
                    self.rest = Some(RevisionKey { sub: 0, ..rest });
                    self.position = batch.progress;
                    return Ok(batch);
                }
                // The oldest revision may have no event: the first of all, or a compacted deletion.
                if page.is_empty() && batch.progress + 1 == self.feed.snapshot().compacted().max(1) {
                    batch.progress += 1;
                }
                for event in page {
                    if batch.events.len() >= max && event.revision > batch.progress {
                        break;
                    }
                    batch.progress = event.revision;
                    read_bytes += event.size_bytes();
                    if event.entry.key.starts_with(&self.prefix) {
                        copied_bytes += event.size_bytes();
                        batch.events.push(event);
                    }
                }
            }
            if planted!(EventsKeptAcrossSnapshot) && from_ring && batch.events.len() < max {
                batch.progress = batch.progress.max(stop_at);
            }
            if batch.events.len() >= max || read_bytes >= HISTORY_BYTES_MAX || batch.progress >= stop_at {
                if planted!(BookmarkAheadOfEvents) && batch.progress < stop_at {
                    batch.progress = stop_at;
                }
                self.position = batch.progress;
                permit.iter_mut().for_each(|permit| permit.keep(copied_bytes));
                self.permit = permit;
                return Ok(batch);
            }
        }
    }

    /// Takes the next part of a large revision. The position moves with the last part.
    async fn take_part(&mut self, first: RevisionKey) -> Result<EventBatch, WatchError> {
        let (mut events, rest) = self.feed.stored_events(first, self.oldest).await?;
        if events.first().is_none_or(|event| event.revision != first.revision) {
            return Err(self.feed.compacted(self.position).await);
        }
        events.retain(|event| event.revision == first.revision && event.entry.key.starts_with(&self.prefix));
        self.rest = rest;
        if rest.is_none() {
            self.position = first.revision;
        }
        Ok(EventBatch { events, progress: self.position })
    }

    /// Takes events from the ring; false when the position is behind it.
    fn take_from_ring(&self, max: usize, batch: &mut EventBatch) -> bool {
        let ring = self.feed.ring.read().unwrap_or_else(PoisonError::into_inner);
        let Some(events) = ring.after(&self.prefix, batch.progress) else { return false };
        for event in events {
            // The ring has whole revisions, and they are not split.
            if batch.events.len() >= max && event.revision > batch.progress {
                return true;
            }
            batch.progress = event.revision;
            if event.entry.key.starts_with(&self.prefix) {
                batch.events.push(event.clone());
            }
        }
        batch.progress = batch.progress.max(ring.newest());
        true
    }
}

impl Cursor for WatchCacheCursor {
    fn limit_disk_reads(&mut self, limit: Arc<dyn DiskReadLimit>) {
        self.limit = Some(limit);
    }

    fn next(&mut self, max: usize) -> BoxFuture<'_, Result<EventBatch, WatchError>> {
        if self.rest.is_none() {
            self.permit = None;
        }
        Box::pin(async move {
            loop {
                if let Some(reason) = self.feed.stopped.borrow().clone() {
                    return Err(WatchError::Stopping(reason));
                }
                self.waker.borrow_and_update();
                let before = self.position;
                if *self.feed.revision.borrow() > before {
                    let batch = match self.rest {
                        Some(first) => self.take_part(first).await?,
                        None => self.take(max.max(1)).await?,
                    };
                    if !batch.events.is_empty() || batch.progress > before {
                        return Ok(batch);
                    }
                    if self.rest.is_some() {
                        continue;
                    }
                }
                if self.waker.changed().await.is_err() {
                    return Err(WatchError::Stopping("the store is closed".to_owned()));
                }
            }
        })
    }
}
