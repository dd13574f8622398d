//! Log replay at a start: applies the committed entries that the state on disk lacks.
//!
//! openraft would do it too, but reads 64 entries at a time, whatever their size. Refused writes
//! fill no memtable, so the state on disk can be many large entries behind.

use std::io;

use futures::stream;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::{LogIdOptionExt, RaftLogReader};

use crate::storage::log::storage::LogStorage;
use crate::storage::state::machine::StateMachine;

/// Stops at an entry that the log lacks, which openraft then reports.
pub(crate) async fn replay_committed(
    log: &mut LogStorage,
    machine: &mut StateMachine,
) -> io::Result<()> {
    let mut next = machine.applied_state().await?.0.next_index();
    if next < log.get_log_state().await?.last_purged_log_id.next_index() {
        return Ok(());
    }

    let end = log.read_committed().await?.next_index();
    while next < end {
        let entries = log.limited_get_log_entries(next, end).await?;
        if entries.first().is_none_or(|first| first.log_id.index != next) {
            break;
        }
        next += entries.len() as u64;
        machine.apply(stream::iter(entries.into_iter().map(|entry| Ok((entry, None))))).await?;
    }
    Ok(())
}
