//! The cursor of a watch: a position in the events of a prefix.
//!
//! It yields each event once, in order of revision. Its `progress` never passes an event that it
//! has not yielded. Otherwise: a client gets a bookmark, reconnects from there, and never sees that
//! event.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, PoisonError};
use std::task::Poll;

use bytes::Bytes;
use planted_bugs::planted;

use super::stored_events::{EventPage, Selection};
use super::subscriptions::Subscription;
use super::{OldestEvent, WatchCache};
use crate::store::{BoxFuture, Cursor, DiskReadLimit, DiskReadPermit, EventBatch, WatchError};
use crate::{Event, KeyRange, Revision, RevisionKey};

/// The controllers' prefix. Every write wakes its cursors, because the controllers keep a snapshot
/// until their next batch.
const ALL_OBJECTS: &[u8] = b"/registry/";

/// A watcher's position in the events of a prefix.
pub(super) struct WatchCacheCursor {
    cache: Arc<WatchCache>,
    prefix: Arc<[u8]>,
    /// What it reads from disk.
    selection: Selection,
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
    pub(super) fn new(
        cache: Arc<WatchCache>,
        prefix: &[u8],
        after: Revision,
        oldest: OldestEvent,
    ) -> Self {
        let keys = KeyRange::prefix(Bytes::copy_from_slice(prefix));
        let prefix = Arc::<[u8]>::from(prefix);
        let mut cursor = Self {
            cache,
            woken_by: if *prefix == *ALL_OBJECTS { Arc::default() } else { prefix.clone() },
            prefix,
            selection: Selection { keys, with_previous: true },
            position: after,
            rest: None,
            oldest,
            subscription: None,
            wants_progress: false,
            limit: None,
            permit: None,
        };
        cursor.renew_subscription();
        cursor
    }

    /// See [`renew`](super::Subscriptions::renew). Returns the latest revision.
    fn renew_subscription(&mut self) -> Revision {
        let mut subscriptions = self.cache.subscriptions();
        self.position = subscriptions.renew(&mut self.subscription, &self.woken_by, self.position);
        subscriptions.revision
    }

    /// Takes the events that are there, without waiting for more: from the ring, or one page from
    /// disk while the position is behind it. The watcher may keep an old snapshot until it gets a
    /// batch.
    async fn take(&mut self, max: usize, stop_at: Revision) -> Result<EventBatch, WatchError> {
        let mut batch = EventBatch::empty(self.position);
        let mut permit = None;
        loop {
            if self.take_from_ring(max, &mut batch) {
                if planted!(EventsKeptAcrossSnapshot) && batch.events.len() < max {
                    batch.progress = batch.progress.max(stop_at);
                }
            } else {
                if let Some(limit) = &self.limit {
                    permit = Some(limit.reserve().await);
                }
                let first = RevisionKey::after(batch.progress);
                let page =
                    self.cache.stored_events(first, &self.selection, max, self.oldest).await?;
                if let Some(rest) = page.rest {
                    // The next calls take this revision in parts, all with this permit.
                    self.permit = permit;
                    self.rest = Some(RevisionKey { sub: 0, ..rest });
                    self.position = batch.progress;
                    return Ok(EventBatch { is_within_transaction: true, ..batch });
                }
                if let Some(permit) = &mut permit {
                    permit.keep(page.events.iter().map(Event::size_bytes).sum());
                }
                self.take_from_page(page, &mut batch);
                break;
            }

            if batch.events.len() >= max || batch.progress >= stop_at {
                break;
            }
        }

        if planted!(BookmarkAheadOfEvents) {
            batch.progress = batch.progress.max(stop_at);
        }
        debug_assert!(batch.progress >= self.position, "a watch never goes back");
        self.position = batch.progress;
        self.permit = permit;
        Ok(batch)
    }

    /// Takes a page of whole revisions.
    fn take_from_page(&self, page: EventPage, batch: &mut EventBatch) {
        if let Some(last) = page.last {
            batch.progress = last.revision;
            batch.is_within_transaction = !last.ends_transaction();
        } else if batch.progress + 1 == self.cache.snapshot().compacted().max(1) {
            // The oldest revision may have no event: the first of all, or a compacted deletion.
            batch.progress += 1;
        }
        batch.events.extend(page.events);
    }

    /// Takes the next part of a large revision. The position moves with the last part.
    async fn take_part(&mut self, first: RevisionKey) -> Result<EventBatch, WatchError> {
        let EventPage { mut events, last, rest, .. } =
            self.cache.stored_events(first, &self.selection, usize::MAX, self.oldest).await?;
        if last.is_none() {
            return Err(self.cache.compacted(self.position).await);
        }

        events.retain(|event| event.revision == first.revision);
        self.rest = rest;
        if rest.is_none() {
            self.position = first.revision;
        }
        Ok(EventBatch { events, progress: self.position, is_within_transaction: rest.is_some() })
    }

    /// Takes events from the ring; false when the position is behind it.
    fn take_from_ring(&self, max: usize, batch: &mut EventBatch) -> bool {
        // Events are published before their snapshot, so the ring has all of this one's.
        let keys = &self.selection.keys;
        let latest = keys.is_single().then(|| self.cache.snapshot());
        let ring = self.cache.ring.read().unwrap_or_else(PoisonError::into_inner);
        let Some(events) = ring.after(&self.prefix, batch.progress) else { return false };
        // The ring has whole transactions, and they are not split.
        batch.is_within_transaction = false;

        if let Some(latest) = latest.as_ref().filter(|latest| latest.revision() > batch.progress)
            && let Some(live) = latest.get(&keys.start)
            && let Some(updates) = ring.updates_of(live, batch.progress, max)
        {
            batch.events.extend(updates);
            batch.progress = latest.revision();
            return true;
        }
        for event in events {
            if batch.events.len() >= max && event.revision > batch.progress {
                return true;
            }
            batch.progress = event.transaction_end();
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

    fn narrow(&mut self, keys: KeyRange, with_previous: bool) {
        self.selection = Selection { keys, with_previous };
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
            let cache = self.cache.clone();
            let before = self.position;
            loop {
                // In this order, neither a report nor a stop can pass unnoticed.
                let mut progress_due = pin!(cache.progress_due.notified());
                let latest = self.renew_subscription();
                if let Some(reason) = cache.stopped.borrow().clone() {
                    return Err(WatchError::Stopping(reason));
                }

                if let Some(subscription) = &self.subscription {
                    if self.position > before {
                        return Ok(EventBatch::empty(self.position));
                    }
                    let mut ended = pin!(subscription.wait());
                    poll_fn(|context| match ended.as_mut().poll(context) {
                        Poll::Pending if self.wants_progress => progress_due.as_mut().poll(context),
                        poll => poll,
                    })
                    .await;
                    continue;
                }

                let max = if planted!(TransactionEndsEarly) { 1 } else { max };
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
            self.cache.subscriptions().release(subscription);
        }
    }
}
