//! When a [`BatchedWatch`] sends its bookmarks.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use raft_state::Revision;
use raft_state::store::{EventBatch, ReadLevel, Store};

use crate::BatchedWatch;

/// How often progress without events is reported, as by a watch of keys.
pub(super) const PROGRESS_EVERY: Duration = Duration::from_secs(5);

/// The state of a batched watch.
pub(super) struct Batches {
    /// The revision of the last bookmark.
    reported: Revision,
    report_at: Revision,
    /// Ends when the store reaches `report_at`. Changes of other keys do not wake the cursor.
    reached: Option<BoxFuture<'static, ()>>,
    /// The last progress that lay at the end of a transaction, if no events are above it.
    complete: Option<Revision>,
    has_unreported_events: bool,
}

impl Batches {
    /// The caller sends the bookmark at `start`. The watch ends at `end`.
    pub(super) fn new(
        store: Arc<dyn Store>,
        BatchedWatch { report_at }: BatchedWatch,
        start: Revision,
        end: Instant,
    ) -> Self {
        let reached = (report_at > start).then(|| -> BoxFuture<'static, ()> {
            // After an error the cursor fails too.
            Box::pin(async move { drop(store.read(ReadLevel::AtLeast(report_at), end).await) })
        });
        Self { reported: start, report_at, reached, complete: None, has_unreported_events: false }
    }

    /// Waits until the cursor should be asked again. Cancel-safe.
    pub(super) async fn wake(batches: &mut Option<Box<Self>>) {
        let Some(batches) = batches else { return std::future::pending().await };
        let Some(reached) = &mut batches.reached else { return std::future::pending().await };
        reached.await;
        batches.reached = None;
    }

    /// The bookmark that follows a batch, if any. `has_events` is about the selected ones.
    pub(super) fn after(&mut self, batch: &EventBatch, has_events: bool) -> Option<Revision> {
        self.has_unreported_events |= has_events;
        self.complete = (!batch.is_within_transaction).then_some(batch.progress);
        let is_awaited = self.reported < self.report_at && self.report_at <= batch.progress;
        if self.has_unreported_events || is_awaited { self.report() } else { None }
    }

    /// The bookmark that can be sent now, if it says anything new.
    pub(super) fn report(&mut self) -> Option<Revision> {
        self.reported = self.complete.filter(|complete| *complete > self.reported)?;
        self.has_unreported_events = false;
        Some(self.reported)
    }
}
