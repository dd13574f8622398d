//! The cursor of a watch on custom objects.
//!
//! It converts events. As in Kubernetes, it ends when the definition's spec changes or the
//! definition is deleted: the client resumes under the new one, or learns that the kind is gone.

use std::sync::Arc;

use api_crd::{CustomResource, CustomVersion};
use futures::FutureExt;
use panic_boundary::{Part, contain_future};
use raft_state::Revision;
use raft_state::store::{BoxFuture, Cursor, DiskReadLimit, EventBatch, WatchError};

use super::definitions;
use super::reading::{BATCH_BYTES, serve_all, served_len};
use crate::Api;

struct CustomCursor {
    api: Arc<Api>,
    version: CustomVersion,
    objects: Box<dyn Cursor>,
    definition: Box<dyn Cursor>,
    /// The revision at which the definition was seen to be outdated. The events before it are still
    /// sent.
    outdated_at: Option<Revision>,
    progress: Revision,
    /// Events that were read, and did not fit into the last batch.
    rest: Option<EventBatch>,
    /// Kept here while a webhook works, because a caller may drop the future of `next`.
    converting: Option<BoxFuture<'static, Result<EventBatch, WatchError>>>,
}

/// Converts the events of `objects`, which starts after a revision.
pub(crate) fn cursor(
    api: &Arc<Api>,
    version: CustomVersion,
    objects: Box<dyn Cursor>,
    after: Revision,
) -> Result<Box<dyn Cursor>, WatchError> {
    let key = definitions::key(version.kind().group, version.kind().plural);
    let definition = api.store.watch(key.as_bytes(), api.store.snapshot().revision())?;
    let mut cursor = CustomCursor {
        api: api.clone(),
        version,
        objects,
        definition,
        outdated_at: None,
        progress: after,
        rest: None,
        converting: None,
    };
    cursor.check_definition();
    Ok(Box::new(cursor))
}

impl Cursor for CustomCursor {
    fn limit_disk_reads(&mut self, limit: Arc<dyn DiskReadLimit>) {
        self.objects.limit_disk_reads(limit);
    }

    fn next(&mut self, max: usize) -> BoxFuture<'_, Result<EventBatch, WatchError>> {
        Box::pin(async move {
            loop {
                if let Some(converting) = &mut self.converting {
                    let batch = converting.await;
                    self.converting = None;
                    return batch;
                }

                let mut batch = match self.rest.take() {
                    Some(rest) => rest,
                    None => self.next_stored(max).await?,
                };
                self.rest = split_off_rest(&self.version, &mut batch);
                self.progress = batch.progress;
                self.converting = Some(self.convert(batch));
            }
        })
    }
}

impl CustomCursor {
    fn convert(&self, batch: EventBatch) -> BoxFuture<'static, Result<EventBatch, WatchError>> {
        let mut conversion = Box::pin(converted(self.api.clone(), self.version.clone(), batch));
        if self.version.resource().webhook().is_none() {
            return conversion;
        }
        if let Some(result) = conversion.as_mut().now_or_never() {
            return Box::pin(std::future::ready(result));
        }

        // Other watches may wait for this call of the webhook, so it goes on when this one's client
        // stalls or leaves.
        let task = tokio::spawn(contain_future(Part::View, conversion));
        Box::pin(async move {
            let Ok(Ok(result)) = task.await else {
                return Err(WatchError::Stopping(
                    "internal error in the conversion of an event".to_owned(),
                ));
            };
            result
        })
    }

    async fn next_stored(&mut self, max: usize) -> Result<EventBatch, WatchError> {
        while self.outdated_at.is_none_or(|revision| self.progress < revision) {
            tokio::select! {
                biased;
                changes = self.definition.next(max), if self.outdated_at.is_none() => {
                    // An error says nothing about the objects: their watch can be resumed.
                    let changes = changes.map_err(|error| WatchError::Stopping(error.to_string()))?;
                    if !changes.events.is_empty() {
                        self.check_definition();
                    }
                }
                batch = self.objects.next(max) => return batch,
            }
        }
        Err(WatchError::Stopping("the custom resource definition has changed".to_owned()))
    }

    fn check_definition(&mut self) {
        let snapshot = self.api.store.snapshot();
        let kind = self.version.kind();
        let identity = |resource: &CustomResource| {
            (resource.crd().metadata.uid.clone(), resource.crd().metadata.generation)
        };
        let current = definitions::by_plural(&snapshot, kind.group, kind.plural);
        if current.is_none_or(|current| identity(&current) != identity(self.version.resource())) {
            self.outdated_at = Some(snapshot.revision());
        }
    }
}

/// Cuts a batch between two revisions, so that a watch holds few converted copies at a time.
fn split_off_rest(version: &CustomVersion, batch: &mut EventBatch) -> Option<EventBatch> {
    let mut bytes = 0;
    let last = batch.events.windows(2).position(|pair| {
        let event = &pair[0];
        let entries = event.previous.iter().chain([&event.entry]);
        bytes += entries.map(|entry| served_len(version, entry)).sum::<usize>();
        bytes >= BATCH_BYTES && event.revision < pair[1].revision
    })?;
    let rest = EventBatch { events: batch.events.split_off(last + 1), ..*batch };
    batch.is_within_transaction = batch.events[last].transaction_end() >= rest.events[0].revision;
    batch.progress = if batch.is_within_transaction {
        batch.events[last].revision
    } else {
        batch.events[last].transaction_end()
    };
    Some(rest)
}

async fn converted(
    api: Arc<Api>,
    version: CustomVersion,
    mut batch: EventBatch,
) -> Result<EventBatch, WatchError> {
    let entries = batch
        .events
        .iter_mut()
        .flat_map(|event| event.previous.iter_mut().chain([&mut event.entry]))
        .collect();
    if let Err(status) = serve_all(&api, &version, entries).await {
        tracing::warn!(error = status.message, "ending a watch after an error");
        return Err(WatchError::Stopping(status.message));
    }
    Ok(batch)
}
