//! The history of objects in a backup: its frames, and raising its revisions.

use bytes::Bytes;
use prost::Message;
use raft_proto::backup as pb;
use raft_proto::backup::change::Operation as Wire;
use raft_state::object_history::{
    Change, Coverage, HistoryDelta, HistoryReader, HistoryTable, Operation, Progress, Replaced,
    Scope, Unreadable,
};
use raft_state::{Revision, RevisionKey, Snapshot};

use crate::messages::{stored_message, version};
use crate::{Error, frame};

pub(crate) enum HistoryFrame {
    Changes(pb::Changes),
    /// The last frame of the history.
    Coverage(pb::Coverage),
}

/// The frame that follows the change at `after`; `None` when there is no history of the snapshot's
/// past. Blocks.
pub(crate) fn next_frame(
    table: &dyn HistoryTable,
    snapshot: &Snapshot,
    after: Revision,
    bytes_max: usize,
) -> Result<Option<HistoryFrame>, Unreadable> {
    let mut frame = Ok(None);
    table.read(&mut |rows| {
        frame = HistoryReader::new(rows, snapshot)
            .and_then(|mut reader| read_frame(&mut reader, after, bytes_max));
    });
    frame
}

fn read_frame(
    reader: &mut HistoryReader<'_>,
    mut after: Revision,
    bytes_max: usize,
) -> Result<Option<HistoryFrame>, Unreadable> {
    if !reader.is_whole() || reader.coverage().floor > reader.live().revision() {
        return Ok(None);
    }

    let mut changes = Vec::new();
    let mut bytes = 0;
    while bytes < bytes_max
        && let Some(Change { revision, .. }) = reader.next_change(Scope::Cluster, after)?
    {
        let message = change_message(reader.stored_change(revision)?);
        after = revision;
        bytes += message.encoded_len();
        changes.push(message);
    }

    let frame = if changes.is_empty() {
        HistoryFrame::Coverage(coverage_message(reader.coverage(), reader.progress()))
    } else {
        HistoryFrame::Changes(pb::Changes { changes })
    };
    Ok(Some(frame))
}

fn coverage_message(coverage: &Coverage, progress: Progress) -> pb::Coverage {
    let text = |prefix: &Bytes| String::from_utf8_lossy(prefix).into_owned();
    let resumed = coverage.resumed.iter().map(|(prefix, revision)| (text(prefix), *revision));
    pb::Coverage {
        floor: coverage.floor,
        floor_time_ms: coverage.floor_time_ms,
        excluded: coverage.excluded.iter().map(text).collect(),
        resumed: resumed.collect(),
        time_ms: progress.time_ms,
        bytes: progress.bytes,
    }
}

fn change_message((change, replaced): (Change, Replaced)) -> pb::Change {
    let Change { revision, time_ms, bytes_before, key, operation, user, client, previous } = change;
    let operation = match operation {
        Operation::Create => Wire::Create,
        Operation::Update => Wire::Update,
        Operation::Delete => Wire::Delete,
        Operation::Purged => Wire::Purged,
    };
    let operation = operation.into();
    let message = pb::Change {
        revision,
        time_ms,
        bytes_before,
        key,
        operation,
        user,
        client,
        ..pb::Change::default()
    };

    match (previous, replaced) {
        (Some(at), Replaced::Whole(record)) => {
            pb::Change { previous: Some(stored_message(at, record)), ..message }
        }
        (Some(at), Replaced::Delta(delta)) => {
            pb::Change { previous_revision: at.revision, delta, ..message }
        }
        _ => message,
    }
}

/// The changes in the frame at an offset. Their revisions are `newest` at most.
pub(crate) fn changes(
    at: u64,
    newest: Revision,
    frame: &[u8],
) -> Result<Vec<(Change, Replaced)>, Error> {
    frame::message::<pb::Changes>(at, frame)?
        .changes
        .into_iter()
        .map(|message| change(at, newest, message))
        .collect()
}

fn change(at: u64, newest: Revision, message: pb::Change) -> Result<(Change, Replaced), Error> {
    let pb::Change {
        revision,
        time_ms,
        bytes_before,
        key,
        operation,
        user,
        client,
        previous,
        previous_revision,
        delta,
    } = message;
    let invalid = || Error::damaged(at, "an invalid change");
    if revision > newest {
        return Err(invalid());
    }

    let operation = match Wire::try_from(operation) {
        Ok(Wire::Create) => Operation::Create,
        Ok(Wire::Update) => Operation::Update,
        Ok(Wire::Delete) => Operation::Delete,
        Ok(Wire::Purged) => Operation::Purged,
        _ => return Err(invalid()),
    };
    let whole = previous.map(|entry| version(at, revision, entry)).transpose()?;
    let (previous, replaced) = match whole {
        Some((previous, record)) => (Some(previous), Replaced::Whole(record)),
        None if delta.is_empty() => (None, Replaced::Nothing),
        // Each write of an object has a revision of its own, so the history needs no `sub`.
        None if previous_revision < revision => {
            (Some(RevisionKey { revision: previous_revision, sub: 0 }), Replaced::Delta(delta))
        }
        None => return Err(invalid()),
    };

    let change = Change { revision, time_ms, bytes_before, key, operation, user, client, previous };
    Ok((change, replaced))
}

/// What the history of a backup at a revision covers, with all revisions raised by `added`.
pub(crate) fn coverage(message: pb::Coverage, revision: Revision, added: Revision) -> HistoryDelta {
    let pb::Coverage { floor, floor_time_ms, excluded, resumed, time_ms, bytes } = message;
    let floor = floor.min(revision) + added;
    let excluded = excluded.into_iter().map(Bytes::from).collect();
    let mut resumed: Vec<_> = resumed
        .into_iter()
        .map(|(prefix, at)| (Bytes::from(prefix), at.min(revision) + added))
        .collect();
    resumed.sort();

    let coverage =
        Coverage { is_on: true, floor, floor_time_ms, has_gap: false, excluded, resumed };
    let progress = Progress { revision: revision + added, time_ms, bytes };
    HistoryDelta { coverage: Some(coverage), progress: Some(progress), ..HistoryDelta::default() }
}

/// Raises all revisions of changes. None of them may be above the revision of their backup.
pub(crate) fn bump_revisions(changes: &mut [(Change, Replaced)], added: Revision) {
    for (change, replaced) in changes {
        change.revision += added;
        if let Some(at) = &mut change.previous {
            at.revision += added;
        }
        if let Replaced::Whole(record) = replaced {
            record.create_revision += added;
        }
    }
}
