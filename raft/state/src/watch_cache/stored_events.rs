//! Events from stored versions, for cursors that are behind the ring.
//!
//! A page is read in two steps: the keys of all changes, and then the versions of those that the
//! cursor wants. All cursors share the first step, and those of the same keys share the second.

use std::sync::Arc;

use planted_bugs::planted;

use super::shared_pages::Page;
use super::{OldestEvent, WatchCache};
use crate::history::{KeyPage, StoredChange};
use crate::store::WatchError;
use crate::{Event, KeyRange, RevisionKey};

/// The number of changes whose keys are read at a time: a page takes about a millisecond.
const KEYS_PAGE: usize = 2048;
/// The number of events that are made at a time, which takes about as long.
const EVENTS_PAGE: usize = 512;

/// Each of the two caches of pages holds the keys of about 50,000 changes, or eight pages of events.
const SHARED_BYTES_MAX: usize = 8 << 20;
/// Both are also capped at 1/128 of a master's memory, which matters below 1 GiB.
const MEMORY_SHARE: usize = 128;

/// What a cursor wants of the stored changes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Selection {
    pub(super) keys: KeyRange,
    pub(super) with_previous: bool,
}

/// The selected events of whole transactions, or of a part of a large one.
#[derive(Default)]
pub(super) struct EventPage {
    first: RevisionKey,
    pub(super) events: Vec<Event>,
    /// The last change that was scanned, selected or not. `None` when there was none.
    pub(super) last: Option<RevisionKey>,
    /// The next change of the same revision, when the page ends within one.
    pub(super) rest: Option<RevisionKey>,
    /// The size of the selection's keys, which the cache keeps with the page.
    selection_bytes: usize,
}

impl Page for EventPage {
    fn covers(&self, first: RevisionKey) -> bool {
        let Some(last) = self.last else { return false };
        let is_whole = self.rest.is_none() && first.sub == 0;
        first == self.first || (is_whole && first.revision <= last.revision)
    }

    /// The empty pages of many watches of one key each would displace all others.
    fn kept_bytes(&self) -> Option<usize> {
        let bytes: usize = self.events.iter().map(Event::size_bytes).sum();
        (bytes > 0).then_some(bytes + self.selection_bytes)
    }
}

impl Page for KeyPage {
    fn covers(&self, first: RevisionKey) -> bool {
        self.end().is_some_and(|end| first < end)
    }

    fn kept_bytes(&self) -> Option<usize> {
        self.end().map(|_| size_of::<Self>() + self.size_bytes())
    }
}

impl WatchCache {
    /// One page of history from `first` on, with about `max` events at most.
    pub(super) async fn stored_events(
        self: &Arc<Self>,
        first: RevisionKey,
        selection: &Selection,
        max: usize,
        oldest: OldestEvent,
    ) -> Result<EventPage, WatchError> {
        let after = first.revision - 1;
        self.check_not_compacted(after, oldest)?;

        let max = max.clamp(1, EVENTS_PAGE);
        let read = || {
            let cache = self.clone();
            let selection = selection.clone();
            Box::pin(async move { cache.read_events(first, &selection, max).await.map(Arc::new) })
                as _
        };
        let id = (selection.clone(), max);
        let page = self.event_pages.get(id, first, self.shared_bytes_max(), read).await?;
        // The page may lack versions that were compacted while it was read.
        self.check_not_compacted(after, oldest)?;

        let earlier = page.events.partition_point(|event| event.revision < first.revision);
        Ok(EventPage { first, events: page.events[earlier..].to_vec(), ..*page })
    }

    /// The keys of the changes from `first` on, and maybe of earlier ones. The caller must check
    /// afterwards that `first` is not compacted.
    pub(super) async fn stored_keys(&self, first: RevisionKey) -> Result<Arc<KeyPage>, WatchError> {
        let read = || {
            let history = self.history.clone();
            Box::pin(async move { Ok(Arc::new(history.keys(first, KEYS_PAGE).await?)) }) as _
        };
        let page = self.key_pages.get((), first, self.shared_bytes_max(), read).await?;
        if first.revision < page.compacted() {
            return Err(self.compacted(first.revision - 1).await);
        }
        Ok(page)
    }

    /// Frees the pages that cursors share.
    pub(super) fn drop_pages(&self) {
        self.key_pages.clear();
        self.event_pages.clear();
    }

    fn shared_bytes_max(&self) -> usize {
        let memory_bytes = self.snapshot().cluster_metadata().buffer_memory_bytes();
        (memory_bytes / MEMORY_SHARE).min(SHARED_BYTES_MAX)
    }

    async fn read_events(
        &self,
        first: RevisionKey,
        selection: &Selection,
        max: usize,
    ) -> Result<EventPage, WatchError> {
        let keys = self.stored_keys(first).await?;
        let Some(mut end) = keys.end() else { return Ok(EventPage::default()) };
        let matching = keys.matching(&selection.keys, first);

        // The last part of a split revision has its page to itself.
        if first.sub > 0 {
            end = end.min(RevisionKey::after(first.revision));
        }
        if let Some(last) = matching.get(max - 1) {
            end = end.min(RevisionKey::after(last.at.transaction_end()));
        }
        let wanted: Vec<RevisionKey> =
            matching.iter().map(|change| change.at).take_while(|at| *at < end).collect();

        let mut changes = Vec::new();
        if !wanted.is_empty() {
            changes = match self.history.changes(wanted.clone(), selection.with_previous).await? {
                Some(changes) => changes,
                None => return Err(self.compacted(first.revision - 1).await),
            };
        }
        if let Some(unread) = wanted.get(changes.len()) {
            end = *unread;
        }

        // A transaction or a revision is split only if the page has no other.
        let whole = first..RevisionKey { sub: 0, ..end };
        let last_end = keys.last_first(whole.clone()).find(|at| at.ends_transaction());
        if let Some(last) = last_end.or_else(|| keys.last_first(whole).next()) {
            end = RevisionKey::after(last.revision);
        }
        changes.retain(|change| change.at < end);
        if planted!(DeletionLostInHistory) {
            changes.retain(|change| change.record.payload.is_some());
        }

        let end_bytes = selection.keys.exclusive_end().map_or(0, |key| key.len());
        Ok(EventPage {
            first,
            events: self.events_of(&changes, first, selection.with_previous).await?,
            last: keys.last_first(first..end).next(),
            rest: (end.sub > 0).then_some(end),
            selection_bytes: selection.keys.start.len() + end_bytes,
        })
    }

    async fn events_of(
        &self,
        changes: &[StoredChange],
        first: RevisionKey,
        with_previous: bool,
    ) -> Result<Vec<Event>, WatchError> {
        let after = first.revision - 1;
        let floor = self.check_not_compacted(after, OldestEvent::Floor)?;
        let latest = self.snapshot();
        let event = |stored: &StoredChange| {
            let mut event = if with_previous && stored.at.revision > floor {
                stored.event(&*self.keyring)?
            } else {
                stored.event_without_previous(&*self.keyring)?
            };
            // The controllers keep entries, which must not be second copies of the live ones.
            if let Some(live) =
                latest.get(&event.entry.key).filter(|live| live.revision_key() == stored.at)
            {
                event.entry = live.clone();
            }
            Some(event)
        };

        match changes.iter().map(event).collect() {
            Some(events) => Ok(events),
            None if with_previous && changes.iter().any(StoredChange::is_compacted) => {
                Err(self.compacted(after).await)
            }
            None => Err(WatchError::Stopping(format!(
                "an event after revision {after} cannot be decrypted"
            ))),
        }
    }
}
