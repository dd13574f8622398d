//! The watch cache: the latest snapshot for readers, and a ring of recent events for watchers, as
//! in kube-apiserver.
//!
//! Each member has one. Apply publishes to it after each log entry. A watcher is a
//! [`WatchCacheCursor`]: a position and a prefix, without a buffer of its own, woken when one of
//! its keys changes. A cursor behind the ring reads stored versions.

mod recent_events;
mod subscriptions;

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::task::Poll;

use planted_bugs::planted;
use tokio::sync::{Notify, watch};

use self::recent_events::RecentEvents;
use self::subscriptions::{Subscription, Subscriptions, Wakeups};
use crate::history::{ChangePage, History, StoredChange};
use crate::store::{
    BoxFuture, Cursor, DiskReadLimit, DiskReadPermit, EventBatch, PastRead, PastState, ReadError,
    WatchError,
};
use crate::{Entry, Event, KeyRange, Keyring, Revision, RevisionKey, Snapshot};

/// The number of changes read from disk at a time: a page takes about a millisecond.
const HISTORY_PAGE: usize = 512;
/// A batch reads no further page once it has read this many bytes from disk. Its events are its
/// watcher's own copy, and the watcher may keep an old snapshot until it gets a batch.
const HISTORY_BYTES_MAX: usize = 1 << 20;
/// The controllers' prefix. Every write wakes its cursors, because the controllers keep a snapshot
/// until their next batch.
const ALL_OBJECTS: &[u8] = b"/registry/";
/// The number of old values that a read loads at a time.
const VERSIONS_PAGE: usize = 32;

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

    /// The events of a read's keys up to `latest`; `None` when the ring does not reach back to its
    /// revision.
    fn events_to_undo(&self, read: &PastRead, latest: Revision) -> Option<Vec<Event>> {
        let ring = self.ring.read().unwrap_or_else(PoisonError::into_inner);
        let events = ring.after(b"", read.revision)?.take_while(|event| event.revision <= latest);
        Some(events.filter(|event| read.keys.contains(&event.entry.key)).cloned().collect())
    }

    /// Sets a read's keys back to their stored versions.
    async fn load_old_versions(
        &self,
        read: &PastRead,
        state: &mut PastState,
    ) -> Result<(), WatchError> {
        let revision = read.revision;
        let changed = ChangedKeys::find(
            read,
            &state.snapshot,
            self.later_versions(read, &state.snapshot).await?,
        );
        state.count = Some(changed.count);
        changed.created.into_iter().for_each(|key| state.snapshot.remove(&key));

        let mut rest = &changed.later_versions[..];
        while !rest.is_empty() {
            let page = rest[..rest.len().min(VERSIONS_PAGE)].to_vec();
            let Some(versions) = self.history.versions_at(page, revision).await else {
                return Err(self.compacted(revision).await);
            };
            for (at, record) in versions {
                let failed = || {
                    WatchError::Stopping(format!(
                        "the value of revision {} cannot be decrypted",
                        at.revision
                    ))
                };
                let entry =
                    Arc::new(Entry::from_record(at, &record, &*self.keyring).ok_or_else(failed)?);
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

    /// A later version of each key of a read that has been deleted since, and of some that were
    /// updated, in key order.
    async fn later_versions(
        &self,
        read: &PastRead,
        latest: &Snapshot,
    ) -> Result<LaterVersions, WatchError> {
        let revision = read.revision;
        let Some(mut found) =
            latest.version_index.first_after(&read.keys, revision, latest.revision())
        else {
            return Err(self.compacted(revision).await);
        };
        let unindexed = latest.version_index.dropped().min(latest.revision());
        let is_live =
            || latest.get(&read.keys.start).is_some_and(|entry| entry.create_revision <= revision);
        if revision >= unindexed || (read.keys.is_single() && is_live()) {
            return Ok(found);
        }

        let mut next = RevisionKey::after(revision);
        while next.revision <= unindexed {
            let ChangePage { changes, rest } = self.history.page(next, HISTORY_PAGE).await;
            let Some(last) = changes.last() else { return Err(self.compacted(revision).await) };
            next = rest.unwrap_or(RevisionKey::after(last.at.revision));
            for StoredChange { at, record, .. } in changes {
                let is_first =
                    record.previous.is_some_and(|previous| previous.revision <= revision);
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

    /// One page of history as events, and the next change when it ends within a revision. Empty
    /// only when there are none.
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
            if let Some(live) =
                latest.get(&event.entry.key).filter(|live| live.revision_key() == stored.at)
            {
                event.entry = live.clone();
            }
            Some(event)
        };
        match page.iter().map(event).collect() {
            Some(events) => Ok((events, rest)),
            None if page.iter().any(StoredChange::is_compacted) => Err(self.compacted(after).await),
            None => Err(WatchError::Stopping(format!(
                "an event after revision {after} cannot be decrypted"
            ))),
        }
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
        let prefix = Arc::<[u8]>::from(prefix);
        let mut cursor = WatchCacheCursor {
            feed: self.clone(),
            woken_by: if *prefix == *ALL_OBJECTS { Arc::default() } else { prefix.clone() },
            prefix,
            position: after,
            rest: None,
            oldest,
            subscription: None,
            wants_progress: false,
            limit: None,
            permit: None,
        };
        cursor.renew_subscription();
        Ok(Box::new(cursor))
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
            let next_indexed =
                indexed.next_if(|(key, _)| live.peek().is_none_or(|entry| *key <= entry.key));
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
    prefix: Arc<[u8]>,
    /// The prefix of its subscriptions.
    woken_by: Arc<[u8]>,
    /// Every event of the prefix up to this revision was taken.
    position: Revision,
    /// The next change, when a part of the revision after `position` was taken.
    rest: Option<RevisionKey>,
    oldest: OldestEvent,
    /// `None` while it has events to read.
    subscription: Option<Arc<Subscription>>,
    wants_progress: bool,
    limit: Option<Arc<dyn DiskReadLimit>>,
    /// The room of the last batch, if that came from disk.
    permit: Option<Box<dyn DiskReadPermit>>,
}

impl WatchCacheCursor {
    /// See [`Subscriptions::renew`]. Returns the latest revision.
    fn renew_subscription(&mut self) -> Revision {
        let mut subscriptions = self.feed.subscriptions();
        self.position = subscriptions.renew(&mut self.subscription, &self.woken_by, self.position);
        subscriptions.revision
    }

    /// Takes the events that are there, without waiting for more.
    async fn take(&mut self, max: usize, stop_at: Revision) -> Result<EventBatch, WatchError> {
        let mut batch = EventBatch { events: Vec::new(), progress: self.position };
        let mut read_bytes = 0;
        let mut copied_bytes = 0;
        let mut permit = None;
        loop {
            let from_ring = self.take_from_ring(max, &mut batch);
            if !from_ring {
                if let (None, Some(limit)) = (&permit, &self.limit) {
                    permit = Some(limit.reserve().await);
                }
                let (page, rest) = self
                    .feed
                    .stored_events(RevisionKey::after(batch.progress), self.oldest)
                    .await?;
                if let Some(rest) = rest {
                    // The next calls take this revision in parts, all with this permit.
                    self.permit = permit;
                    self.rest = Some(RevisionKey { sub: 0, ..rest });
                    self.position = batch.progress;
                    return Ok(batch);
                }
                // The oldest revision may have no event: the first of all, or a compacted deletion.
                if page.is_empty() && batch.progress + 1 == self.feed.snapshot().compacted().max(1)
                {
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
            if batch.events.len() >= max
                || read_bytes >= HISTORY_BYTES_MAX
                || batch.progress >= stop_at
            {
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
        events.retain(|event| {
            event.revision == first.revision && event.entry.key.starts_with(&self.prefix)
        });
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

    fn enable_progress(&mut self) {
        self.wants_progress = true;
    }

    fn skip_to(&mut self, revision: Revision) {
        if revision > self.position {
            self.position = revision;
            self.rest = None;
        }
        if self.rest.is_none() {
            self.permit = None;
        }
    }

    fn next(&mut self, max: usize) -> BoxFuture<'_, Result<EventBatch, WatchError>> {
        if self.rest.is_none() {
            self.permit = None;
        }
        Box::pin(async move {
            let feed = self.feed.clone();
            let before = self.position;
            loop {
                // In this order, neither a report nor a stop can pass unnoticed.
                let mut progress_due = pin!(feed.progress_due.notified());
                let latest = self.renew_subscription();
                if let Some(reason) = feed.stopped.borrow().clone() {
                    return Err(WatchError::Stopping(reason));
                }

                if let Some(subscription) = &self.subscription {
                    if self.position > before {
                        return Ok(EventBatch { events: Vec::new(), progress: self.position });
                    }
                    let mut ended = pin!(subscription.wait());
                    poll_fn(|context| match ended.as_mut().poll(context) {
                        Poll::Pending if self.wants_progress => progress_due.as_mut().poll(context),
                        poll => poll,
                    })
                    .await;
                    continue;
                }

                let batch = match self.rest {
                    Some(first) => self.take_part(first).await?,
                    None => self.take(max.max(1), latest).await?,
                };
                if !batch.events.is_empty() || batch.progress > before {
                    // The caller may take long to come back.
                    self.renew_subscription();
                    return Ok(batch);
                }
            }
        })
    }
}

impl Drop for WatchCacheCursor {
    fn drop(&mut self) {
        if let Some(subscription) = self.subscription.take() {
            self.feed.subscriptions().release(subscription);
        }
    }
}
