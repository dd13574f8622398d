//! A limit on the bytes that one member's proposals make every member hold, from the leader's queue
//! until they are applied.
//!
//! The size of a log entry does not bound that. A deletion of an object is a short command, but its
//! event and its history copy the whole value, and so does a put that keeps its value. So a
//! proposal counts the values that it replaces too.

use std::time::Instant;

use raft_state::store::derived_size::derived_bytes;
use raft_state::store::memory_budget::MemoryUsage;
use raft_state::store::{ProposeError, Rejection};
use raft_state::txn::{Op, Txn};
use raft_state::{Action, Command, Expect, ObjectCommand, Payload, Snapshot};
use tokio::sync::{Semaphore, SemaphorePermit};

/// The window is 1/128 of the smallest voter's memory: apply makes about four copies, for each of
/// three members.
const MEMORY_SHARE: usize = 128;

/// Once the store has used 90% of its budget, the window is at most 1/64 of the budget. Then the
/// proposals that three members have in flight when the store becomes full exceed the budget by
/// less than 5%.
const BUDGET_SHARE: u64 = 64;

/// Proposals of this size never wait here, so that Leases are renewed beside large writes. The
/// requests in flight bound them.
const SMALL_BYTES: usize = 2 << 10;

/// The window's size changes with the memory, so it is divided into a fixed number of permits.
const PERMITS: usize = 1 << 20;

pub(crate) struct ByteWindow(Semaphore);

impl ByteWindow {
    pub(crate) fn new() -> Self {
        Self(Semaphore::new(PERMITS))
    }

    /// Waits for room, in the order of arrival. A proposal that is larger than the window has it
    /// alone.
    pub(crate) async fn enter(
        &self,
        bytes: usize,
        window_bytes: usize,
        deadline: Instant,
    ) -> Result<Option<SemaphorePermit<'_>>, ProposeError> {
        if bytes <= SMALL_BYTES {
            return Ok(None);
        }
        let permits = bytes.saturating_mul(PERMITS).div_ceil(window_bytes.max(1)).min(PERMITS);
        match tokio::time::timeout_at(deadline.into(), self.0.acquire_many(permits as u32)).await {
            Ok(Ok(permit)) => Ok(Some(permit)),
            Ok(Err(_)) | Err(_) => Err(ProposeError::NotApplied(Rejection::DeadlineExceeded)),
        }
    }
}

pub(crate) fn window_bytes(memory_bytes: usize, usage: Option<MemoryUsage>) -> usize {
    let share = memory_bytes / MEMORY_SHARE;
    match usage {
        Some(usage) if usage.used_bytes >= usage.budget_bytes / 10 * 9 => {
            share.min((usage.budget_bytes / BUDGET_SHARE) as usize)
        }
        _ => share,
    }
}

/// About the bytes that applying a command copies. Range deletions copy one key at a time.
pub(crate) fn copied_bytes(command: &Command, state: &Snapshot) -> usize {
    let objects = command.object_writes().iter().map(|write| object_bytes(write, state));
    objects.sum::<usize>() + command.key_operations().map_or(0, |txn| txn_bytes(txn, state))
}

/// What the large objects of a command add to the store beside their JSON, which can be many times
/// that.
pub(crate) fn derived_bytes_of(command: &Command) -> usize {
    /// Usual objects are not scanned.
    const SCANNED_BYTES_MIN: usize = 8 << 10;
    let bytes = command.unattributed().object_writes().iter().map(|write| match &write.action {
        Action::Put(Payload::Object { json, .. }) if json.len() >= SCANNED_BYTES_MIN => {
            derived_bytes(&write.key, json)
        }
        _ => 0,
    });
    bytes.sum::<u64>() as usize
}

fn object_bytes(write: &ObjectCommand, state: &Snapshot) -> usize {
    match &write.action {
        Action::Put(new) if write.expect == Expect::Absent => new.len(),
        Action::Put(new) => new.len().max(stored_bytes(&write.key, state)),
        Action::Delete => stored_bytes(&write.key, state),
    }
}

fn txn_bytes(txn: &Txn, state: &Snapshot) -> usize {
    let op_bytes = |op: &Op| match op {
        Op::Put(put) => {
            let value_bytes = match &put.value {
                Some(new) => new.len(),
                None => stored_bytes(&put.key, state),
            };
            put.key.len() + value_bytes
        }
        Op::Txn(inner) => txn_bytes(inner, state),
        Op::Range(_) | Op::Delete(_) => 0,
    };
    let branch_bytes = |ops: &[Op]| ops.iter().map(op_bytes).sum::<usize>();
    branch_bytes(&txn.then).max(branch_bytes(&txn.otherwise))
}

fn stored_bytes(key: &[u8], state: &Snapshot) -> usize {
    state.get(key).map_or(0, |entry| entry.value_len())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt;
    use raft_state::store::Store;
    use raft_state::txn::Put;
    use tests_solo::Solo;

    use super::*;

    #[tokio::test]
    async fn short_commands_wait_for_room_for_the_values_they_copy() {
        let deadline = Instant::now() + Duration::from_secs(600);
        let put = |value| {
            let put = Put { key: "k".into(), value, lease: Some(0), want_previous: false };
            Command::EtcdTxn(Txn { then: vec![Op::Put(put)], ..Txn::default() })
        };
        let delete = ObjectCommand {
            key: "k".into(),
            epoch: None,
            expect: Expect::Any,
            action: Action::Delete,
        };
        let store = Solo::new();
        store.propose(vec![put(Some(vec![0; 60_000].into()))], deadline).await.unwrap();
        let window = ByteWindow::new();
        let enter =
            |command| window.enter(copied_bytes(&command, &store.snapshot()), 100_000, deadline);

        let first = enter(Command::Object(delete)).await.unwrap();
        let mut second = Box::pin(enter(put(None)));
        assert!((&mut second).now_or_never().is_none());
        assert!(enter(put(Some("small".into()))).now_or_never().is_some());
        drop(first);
        drop(second.await.unwrap());
        drop(enter(put(Some(vec![0; 200_000].into()))).await.expect("larger than the window"));
    }
}
