//! The history's size limit, shared between namespaces.
//!
//! When the history is full, the leader measures it and frees a quarter. Namespaces that hold more than a quarter pay first: it
//! purges the oldest changes of their busiest objects. Only then does it drop the oldest changes of the cluster. So a flood of writes
//! erases neither the history of other namespaces, nor the writer's traces on other objects.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use raft_state::object_history::{Change, HistoryReader, Operation, Replaced, Scope, namespace_of};
use raft_state::{HistoryCommand, Payload, Revision};

use super::table::{BATCH_BYTES, BATCH_ROWS, Table};
use crate::{Api, Status};

/// What a change counts for beside its texts and its version, as in the recorder.
const OVERHEAD_BYTES: usize = 128;
/// A measurement keeps the sizes of at most this many objects, about 10 MiB. Beyond it, it forgets the smaller half.
const OBJECTS_MAX: usize = 100_000;
/// A log entry with this many purges has at most about 250 KiB.
const PURGES_PER_ENTRY: usize = 100;

/// The size of the history in bytes.
#[derive(Default)]
struct Usage {
    total: u64,
    /// Objects without a namespace are under the empty name.
    by_namespace: HashMap<Bytes, u64>,
    by_object: HashMap<Bytes, u64>,
}

impl Usage {
    fn add(&mut self, change: Change, bytes: u64) {
        self.total += bytes;
        *self.by_namespace.entry(namespace(&change.key)).or_default() += bytes;
        // A purge leaves one row, so it gains nothing from a creation.
        if change.previous.is_some() {
            *self.by_object.entry(change.key).or_default() += bytes;
        }
        if self.by_object.len() > OBJECTS_MAX {
            let mut objects: Vec<_> = self.by_object.drain().collect();
            objects.select_nth_unstable_by_key(OBJECTS_MAX / 2, |(_, bytes)| Reverse(*bytes));
            self.by_object.extend(objects.into_iter().take(OBJECTS_MAX / 2));
        }
    }
}

/// The oldest changes of an object or of the cluster.
#[derive(Default)]
struct Oldest {
    bytes: u64,
    last: Option<Change>,
    /// Only for an object.
    revisions: Vec<Revision>,
}

fn namespace(key: &Bytes) -> Bytes {
    key.slice_ref(namespace_of(key).unwrap_or_default())
}

/// Shrinks the history to three quarters of the budget, and returns the size that is left of the first `written` bytes.
pub(super) async fn shrink(api: &Api, budget: u64, written: u64) -> Result<u64, Status> {
    let share = budget / 4;
    let goal = budget - share;
    // The newest changes always stay: an undo needs them most.
    let kept_from = written.saturating_sub(share / 2);
    let mut usage = fold(api, None, move |usage: &mut Usage, change, bytes| {
        if change.bytes_before >= written {
            return ControlFlow::Break(());
        }
        usage.add(change, bytes);
        ControlFlow::Continue(())
    })
    .await?;
    // A namespace that is alone displaces nobody, and keeps a history without holes.
    if usage.by_namespace.len() > 1 {
        purge_busiest(api, &mut usage, share, goal, kept_from).await?;
    }
    let dropped = oldest(api, None, usage.total.saturating_sub(goal), kept_from).await?;
    if let Some(last) = dropped.last {
        let prune = HistoryCommand::Prune { through: last.revision, time_ms: last.time_ms };
        Table::local(api).propose(vec![prune]).await?;
    }
    Ok(usage.total.saturating_sub(dropped.bytes))
}

async fn purge_busiest(api: &Api, usage: &mut Usage, share: u64, goal: u64, kept_from: u64) -> Result<(), Status> {
    let mut objects: Vec<_> = usage.by_object.drain().collect();
    objects.sort_by_cached_key(|(key, bytes)| Reverse((usage.by_namespace[&namespace(key)], *bytes)));
    let mut purges = Vec::new();
    for (key, _) in objects {
        let held = usage.by_namespace.entry(namespace(&key)).or_default();
        let excess = held.saturating_sub(share).min(usage.total.saturating_sub(goal));
        if excess == 0 {
            continue;
        }
        let marker_bytes = (OVERHEAD_BYTES + key.len()) as u64;
        let dropped = oldest(api, Some(key.clone()), excess + marker_bytes, kept_from).await?;
        let freed = dropped.bytes.saturating_sub(marker_bytes);
        *held = held.saturating_sub(freed);
        usage.total = usage.total.saturating_sub(freed);
        let batches = dropped.revisions.chunks(BATCH_ROWS);
        purges.extend(batches.map(|batch| HistoryCommand::Purge { key: key.clone(), revisions: batch.to_vec() }));
    }
    // Together, because masters rewrite the history's files after each burst of purges.
    for batch in purges.chunks(PURGES_PER_ENTRY) {
        Table::local(api).propose(batch.to_vec()).await?;
    }
    Ok(())
}

/// The oldest changes that have `wanted` bytes together, and that end before the offset `kept_from`.
async fn oldest(api: &Api, key: Option<Bytes>, wanted: u64, kept_from: u64) -> Result<Oldest, Status> {
    let is_object = key.is_some();
    fold(api, key, move |oldest: &mut Oldest, change, bytes| {
        if oldest.bytes >= wanted || change.bytes_before + bytes > kept_from {
            return ControlFlow::Break(());
        }
        oldest.bytes += bytes;
        if is_object {
            oldest.revisions.push(change.revision);
        }
        // A purge's marker has no time for the floor.
        if change.operation != Operation::Purged {
            oldest.last = Some(change);
        }
        ControlFlow::Continue(())
    })
    .await
}

/// Visits the changes of an object or of the cluster with their sizes, oldest first, in short reads.
async fn fold<T: Default + Send + 'static>(
    api: &Api,
    key: Option<Bytes>,
    visit: impl Fn(&mut T, Change, u64) -> ControlFlow<()> + Copy + Send + 'static,
) -> Result<T, Status> {
    let mut state = T::default();
    let mut next = Some(0);
    while let Some(mut after) = next {
        let key = key.clone();
        let read = move |reader: &mut HistoryReader<'_>| {
            let scope = key.as_deref().map_or(Scope::Cluster, Scope::Key);
            let mut read_bytes = 0;
            while read_bytes < BATCH_BYTES {
                let Some(change) = reader.next_change(scope, after)? else { return Ok((state, None)) };
                after = change.revision;
                let bytes = size(&change, &reader.stored_change(after)?.1);
                read_bytes += bytes;
                if visit(&mut state, change, bytes as u64).is_break() {
                    return Ok((state, None));
                }
            }
            Ok((state, Some(after)))
        };
        (state, next) = Table::local(api).read(read).await?;
    }
    Ok(state)
}

fn size(change: &Change, replaced: &Replaced) -> usize {
    let version_bytes = match replaced {
        Replaced::Nothing => 0,
        Replaced::Whole(version) => version.payload.as_ref().map_or(0, Payload::len),
        Replaced::Delta(delta) => delta.len(),
    };
    OVERHEAD_BYTES + change.key.len() + change.user.len() + change.client.len() + version_bytes
}
