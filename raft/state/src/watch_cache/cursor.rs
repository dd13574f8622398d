//! The cursor of a watch: a position in the events of a prefix.
//!
//! It yields each event once, in order of revision. Its `progress` never passes an event that it
//! has not yielded. Otherwise: a client gets a bookmark, reconnects from there, and never sees that
//! event.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, PoisonError};
use std::task::Poll;

use planted_bugs::planted;

use super::subscriptions::Subscription;
use super::{OldestEvent, WatchCache};
use crate::store::{BoxFuture, Cursor, DiskReadLimit, DiskReadPermit, EventBatch, WatchError};
use crate::{Event, Revision, RevisionKey};

/// A batch reads no further page once it has read this many bytes from disk. Its events are its
/// watcher's own copy, and the watcher may keep an old snapshot until it gets a batch.
const HISTORY_BYTES_MAX: usize = 1 << 20;
/// The controllers' prefix. Every write wakes its cursors, because the controllers keep a snapshot
/// until their next batch.
const ALL_OBJECTS: &[u8] = b"/registry/";

/// A watcher's position in the events of a prefix.
pub(super) struct WatchCacheCursor {
    cache: Arc<WatchCache>,
    prefix: Arc<[u8]>,
    /// The prefix of its subscriptions.
    woken_by: Arc<[u8]>,
    /// Every event of the prefix up to this revision was taken.
    position: Revision,
    /// The next change, when a part of the revision after `position` was taken.
    rest: Option<RevisionKey>,
    /// Whether the last batch has ended within a transaction.
    is_within_transaction: bool,
    oldest: OldestEvent,
    /// `None` while it has events to read.
    subscription: Option<Arc<Subscription>>,
    wants_progress: bool,
    limit: Option<Arc<dyn DiskReadLimit>>,
    /// The room of the last batch, if that came from disk.
    permit: Option<Box<dyn DiskReadPermit>>,
}

/// The sizes of the events that one batch has read from disk.
#[derive(Default)]
struct DiskBytes {
    read: usize,
    /// The part of `read` that has the prefix, and that the batch keeps.
    copied: usize,
}

impl WatchCacheCursor {
    pub(super) fn new(
        cache: Arc<WatchCache>,
        prefix: &[u8],
        after: Revision,
        oldest: OldestEvent,
    ) -> Self {
        let prefix = Arc::<[u8]>::from(prefix);
        let mut cursor = Self {
            cache,
            woken_by: if *prefix == *ALL_OBJECTS { Arc::default() } else { prefix.clone() },
            prefix,
            position: after,
            rest: None,
            is_within_transaction: false,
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

    /// Takes the events that are there, without waiting for more: from the ring, or page by page
    /// from disk while the position is behind it.
    async fn take(&mut self, max: usize, stop_at: Revision) -> Result<EventBatch, WatchError> {
        let mut batch = EventBatch::empty(self.position);
        let mut bytes = DiskBytes::default();
        let mut permit = None;
        loop {
            if self.take_from_ring(max, &mut batch) {
                if planted!(EventsKeptAcrossSnapshot) && batch.events.len() < max {
                    batch.progress = batch.progress.max(stop_at);
                }
            } else {
                if let (None, Some(limit)) = (&permit, &self.limit) {
                    permit = Some(limit.reserve().await);
                }
                let first = RevisionKey::after(batch.progress);
                let (page, rest) = self.cache.stored_events(first, self.oldest).await?;
                if let Some(rest) = rest {
                    // The next calls take this revision in parts, all with this permit.
                    self.permit = permit;
                    self.rest = Some(RevisionKey { sub: 0, ..rest });
                    self.position = batch.progress;
                    return Ok(EventBatch { is_within_transaction: true, ..batch });
                }
                self.take_from_page(page, max, &mut batch, &mut bytes);
            }

            let is_full = batch.events.len() >= max || bytes.read >= HISTORY_BYTES_MAX;
            // The caller may hold events back until their transaction ends.
            let completes = self.is_within_transaction && !batch.is_within_transaction;
            if is_full || completes || batch.progress >= stop_at {
                break;
            }
        }

        if planted!(BookmarkAheadOfEvents) {
            batch.progress = batch.progress.max(stop_at);
        }
        debug_assert!(batch.progress >= self.position, "a watch never goes back");
        self.position = batch.progress;
        if let Some(permit) = &mut permit {
            permit.keep(bytes.copied);
        }
        self.permit = permit;
        Ok(batch)
    }

    /// Takes whole revisions from a page of stored events.
    fn take_from_page(
        &self,
        page: Vec<Event>,
        max: usize,
        batch: &mut EventBatch,
        bytes: &mut DiskBytes,
    ) {
        // The oldest revision may have no event: the first of all, or a compacted deletion.
        if page.is_empty() && batch.progress + 1 == self.cache.snapshot().compacted().max(1) {
            batch.progress += 1;
        }

        for event in page {
            let is_full = batch.events.len() >= max && !batch.is_within_transaction;
            if is_full && event.revision > batch.progress {
                return;
            }
            batch.progress = event.revision;
            batch.is_within_transaction = event.transaction_end() > event.revision;
            bytes.read += event.size_bytes();
            if event.entry.key.starts_with(&self.prefix) {
                bytes.copied += event.size_bytes();
                batch.events.push(event);
            }
        }
    }

    /// Takes the next part of a large revision. The position moves with the last part.
    async fn take_part(&mut self, first: RevisionKey) -> Result<EventBatch, WatchError> {
        let (mut events, rest) = self.cache.stored_events(first, self.oldest).await?;
        if events.first().is_none_or(|event| event.revision != first.revision) {
            return Err(self.cache.compacted(self.position).await);
        }

        events.retain(|event| {
            event.revision == first.revision && event.entry.key.starts_with(&self.prefix)
        });
        self.rest = rest;
        if rest.is_none() {
            self.position = first.revision;
        }
        Ok(EventBatch { events, progress: self.position, is_within_transaction: rest.is_some() })
    }

    /// Takes events from the ring; false when the position is behind it.
    fn take_from_ring(&self, max: usize, batch: &mut EventBatch) -> bool {
        let ring = self.cache.ring.read().unwrap_or_else(PoisonError::into_inner);
        let Some(events) = ring.after(&self.prefix, batch.progress) else { return false };
        // The ring has whole transactions, and they are not split.
        batch.is_within_transaction = false;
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
                self.is_within_transaction = batch.is_within_transaction;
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
