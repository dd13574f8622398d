//! The messages of a watch of keys. Their progress lies only where a transaction ends.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::{Duration, Instant};

use api_proto::v1;
use futures::future::{BoxFuture, Fuse, FusedFuture};
use futures::stream::{self, BoxStream};
use futures::{FutureExt, StreamExt};
use raft_state::store::{Cursor, ReadLevel, Store};
use raft_state::{Event, KeyRange, Revision, Snapshot};
use tonic::Status;

use super::listing::Listing;
use crate::grants::Caller;
use crate::messages::{MESSAGE_BYTES, entry};
use crate::status;

/// Events read from a cursor at a time.
const EVENTS_MAX: usize = 1000;
/// The least time before a message without events.
const PROGRESS_EVERY: Duration = Duration::from_secs(1);
/// How long a watch waits for the revision of `report_at`. Later, it is reported like any other.
const REPORT_WAIT: Duration = Duration::from_secs(60);

/// The first message of a watch after a revision.
pub(super) fn begin_at(after: Revision) -> BoxStream<'static, v1::WatchResponse> {
    stream::iter([v1::WatchResponse { progress: after, ..Default::default() }]).boxed()
}

/// The first messages of a watch that begins with the entries of a snapshot.
pub(super) fn begin_with(
    snapshot: Snapshot,
    keys: KeyRange,
    lineage: u64,
) -> BoxStream<'static, v1::WatchResponse> {
    let keys = Some(keys);
    let listing = Listing { snapshot, keys, remaining: u64::MAX, keys_only: false, level: None };
    // The snapshot is dropped with the last message.
    let next = move |listing: Option<Listing>| async move {
        let mut listing = listing?;
        let v1::ListResponse { revision, entries, .. } = listing.next()?;
        let put = |entry| v1::Event { entry: Some(entry), ..Default::default() };
        let is_last = listing.keys.is_none();
        let message = v1::WatchResponse {
            events: entries.into_iter().map(put).collect(),
            progress: if is_last { revision } else { 0 },
            initial: true,
            lineage,
        };
        Some((message, (!is_last).then_some(listing)))
    };
    stream::unfold(Some(listing), next).boxed()
}

/// A watch with its position.
pub(super) struct Watch {
    cursor: Box<dyn Cursor>,
    /// Ends with the refusal, when the caller loses its grant.
    revoked: BoxFuture<'static, Status>,
    keys: KeyRange,
    with_previous: bool,
    /// The revision up to which the client has all events.
    progress: Revision,
    /// The end of the transaction of the last event that was sent.
    last_end: Revision,
    unsent: VecDeque<Event>,
    /// The progress after the unsent events, unless they end within a transaction.
    reached: Option<Revision>,
    /// When the last message was sent.
    sent_at: Instant,
    report_at: Revision,
    /// Ends when the store reaches `report_at`. Changes of other keys do not wake the cursor.
    is_reached: Fuse<BoxFuture<'static, ()>>,
}

impl Watch {
    pub(super) fn new(
        cursor: Box<dyn Cursor>,
        caller: Caller,
        keys: KeyRange,
        after: Revision,
        with_previous: bool,
    ) -> Self {
        Self {
            cursor,
            revoked: caller.revoked(keys.clone()).boxed(),
            keys,
            with_previous,
            progress: after,
            last_end: after,
            unsent: VecDeque::new(),
            reached: None,
            sent_at: Instant::now(),
            report_at: 0,
            is_reached: Fuse::terminated(),
        }
    }

    /// Makes it report its progress as soon as that reaches a revision.
    pub(super) fn report_at(&mut self, store: Arc<dyn Store>, revision: Revision) {
        if revision > self.progress {
            self.report_at = revision;
            let until = Instant::now() + REPORT_WAIT;
            let read = async move { drop(store.read(ReadLevel::AtLeast(revision), until).await) };
            self.is_reached = read.boxed().fuse();
        }
    }

    /// Waits for events, or until a progress message is due.
    pub(super) async fn next(&mut self) -> Result<v1::WatchResponse, Status> {
        while self.unsent.is_empty() {
            let has_progress = self.reached > Some(self.progress);
            let is_awaited = self.progress < self.report_at && self.reached >= Some(self.report_at);
            if has_progress && (is_awaited || self.sent_at.elapsed() >= PROGRESS_EVERY) {
                break;
            }
            let batch = tokio::select! {
                biased;
                refusal = &mut self.revoked => return Err(refusal),
                batch = self.cursor.next(EVENTS_MAX) => batch.map_err(|error| status::from_watch_error(&error))?,
                () = tokio::time::sleep_until((self.sent_at + PROGRESS_EVERY).into()), if has_progress => break,
                () = &mut self.is_reached, if !self.is_reached.is_terminated() => continue,
            };
            let mut events = batch.events;
            events.retain(|event| self.keys.contains(&event.entry.key));
            self.unsent = events.into();
            self.reached = (!batch.is_within_transaction).then_some(batch.progress);
            // The client may hold events of the transaction that has just ended.
            if self.last_end > self.progress && self.reached.is_some() {
                break;
            }
        }
        self.sent_at = Instant::now();
        Ok(self.message())
    }

    /// Progress moves only with the last event of a transaction.
    fn message(&mut self) -> v1::WatchResponse {
        let mut events = Vec::new();
        let mut bytes = 0;
        while let Some(event) = self.unsent.front() {
            if event.revision > self.last_end {
                self.progress = self.progress.max(self.last_end);
            }
            let sent = self.event(event);
            bytes += prost::Message::encoded_len(&sent);
            if bytes > MESSAGE_BYTES && !events.is_empty() {
                return v1::WatchResponse { events, progress: self.progress, ..Default::default() };
            }
            self.last_end = event.transaction_end();
            events.push(sent);
            self.unsent.pop_front();
        }

        self.unsent = VecDeque::new();
        self.progress = self.reached.unwrap_or(self.progress);
        v1::WatchResponse { events, progress: self.progress, ..Default::default() }
    }

    fn event(&self, event: &Event) -> v1::Event {
        let kind = if event.deleted { v1::event::Kind::Delete } else { v1::event::Kind::Put };
        let previous = if self.with_previous { event.previous.as_ref() } else { None };
        v1::Event {
            kind: kind.into(),
            entry: Some(entry(&event.entry)),
            previous: previous.map(entry),
        }
    }
}
