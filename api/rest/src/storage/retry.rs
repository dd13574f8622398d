//! Retry on conflict: an update is tried on this member's snapshot, and again on newer ones
//! (`GuaranteedUpdate` in kube-apiserver).
//!
//! The snapshot may be old. A write is safe all the same, for the store compares the object's
//! revision. An answer without a write (nothing changes, or the object does not allow the change)
//! is given only when a quorum knows no newer revision of the object.
//!
//! A write that loses a conflict is repeated until its deadline, in turns with the others that have
//! lost one: see [`conflict_queue`](super::conflict_queue). A first attempt never waits, and nor
//! does a write that names a revision.

use std::sync::Arc;

use planted_bugs::planted;
use raft_state::store::ReadLevel;
use raft_state::{Entry, Refusal};

use super::conflict_queue::Place;
use super::write::WriteError;
use crate::request::Context;
use crate::{Api, Status};

/// What a successful answer is based on.
pub(crate) enum AnswerBasis {
    /// A committed write: the store has compared the object's revision.
    Committed,
    /// The snapshot alone: nothing was written.
    Snapshot,
}

/// Calls `once` with the object until it succeeds, or fails for good. With `is_pinned` the write
/// names a revision, so the attempt after a conflict only words its refusal.
pub(crate) async fn on_conflict<T, F>(
    api: &Api,
    context: &Context,
    name: &str,
    is_pinned: bool,
    once: impl Fn(Arc<Entry>) -> F,
) -> Result<T, WriteError>
where
    F: Future<Output = Result<(T, AnswerBasis), WriteError>>,
{
    let key = context.key(name);
    let mut snapshot = api.store.snapshot();
    // A transaction has waited for a read index, and its commit checks what was read.
    let mut is_first = context.staging.is_none();
    let mut place: Option<Place<'_>> = None;
    loop {
        let turn = match &place {
            Some(place) => Some(Box::pin(place.turn()).await?),
            None => None,
        };
        if turn.is_some() {
            snapshot = api.store.snapshot();
        }

        let found = snapshot.get(key.as_bytes());
        let seen_revision = found.map(|entry| entry.mod_revision);
        let tried = match (found, turn) {
            (Some(entry), None) => once(entry.clone()).await,
            (Some(entry), Some(turn)) => {
                Box::pin(turn.attempt(Box::pin(once(entry.clone())), is_committed)).await
            }
            (None, _) => Err(WriteError::Refused(Refusal::NotFound)),
        };
        let Some(level) = newer_state_needed(&tried, is_first) else { return answer(tried) };
        is_first = false;
        if place.is_none() && !is_pinned && matches!(level, ReadLevel::AtLeast(_)) {
            place = api.conflict_queues.join(&*api.store, &key, context.deadline);
        }

        if let Some(first) = context.unconfirmed() {
            first.check(&*api.store)?;
        }
        let read = api.store.read(level, context.deadline).await;
        snapshot =
            read.map_err(|error| WriteError::Final(Status::from_read_error(&error, None)))?;

        if matches!(level, ReadLevel::Linearizable) {
            if let Some(first) = context.unconfirmed() {
                first.confirm(&snapshot)?;
            }
            if snapshot.get(key.as_bytes()).map(|entry| entry.mod_revision) == seen_revision {
                return answer(tried);
            }
        }
    }
}

/// The read that must follow an attempt; `None` if its result is the answer.
fn newer_state_needed<T>(
    tried: &Result<(T, AnswerBasis), WriteError>,
    is_first: bool,
) -> Option<ReadLevel> {
    match tried {
        // The store found the conflict after the request had come, so the revision that it names is
        // as good as one that a quorum confirms, and needs no round trip.
        Err(WriteError::Refused(Refusal::Conflict { mod_revision })) => {
            Some(ReadLevel::AtLeast(*mod_revision))
        }
        Ok((_, AnswerBasis::Snapshot)) if planted!(NoChangeAsSeen) => None,
        // Only the first snapshot can be older than the request: a client creates an object through
        // one master, and updates it through another, which would answer "not found".
        Ok((_, AnswerBasis::Snapshot))
        | Err(WriteError::OnSnapshot(_) | WriteError::Refused(Refusal::NotFound)) => {
            is_first.then_some(ReadLevel::Linearizable)
        }
        Ok((_, AnswerBasis::Committed)) | Err(WriteError::Refused(_) | WriteError::Final(_)) => {
            None
        }
    }
}

fn is_committed<T>(tried: &Result<(T, AnswerBasis), WriteError>) -> bool {
    matches!(tried, Ok((_, AnswerBasis::Committed)))
}

fn answer<T>(tried: Result<(T, AnswerBasis), WriteError>) -> Result<T, WriteError> {
    tried.map(|(done, _)| done)
}
