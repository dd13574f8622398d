//! The writes of keys in a transaction.

use bytes::Bytes;
use raft_state::txn::{Delete, Op};
use raft_state::{KeyRange, RangeEnd, Snapshot};

use super::failure::Refused;
use crate::{Status, StatusReason};

/// The prefix of all objects.
const REGISTRY: &[u8] = b"/registry/";

/// Puts and deletions, each with its index among the transaction's writes.
#[derive(Default)]
pub(super) struct KeyWrites(Vec<(usize, Op)>);

impl KeyWrites {
    /// Adds a write, which takes its keys from the earlier ones: a revision changes a key once.
    /// Refuses a write of an object's key.
    pub(super) fn push(&mut self, index: usize, op: Op) -> Result<(), Status> {
        let keys = keys_of(&op);
        if keys.overlaps(&KeyRange::prefix(REGISTRY.into())) {
            let message = "keys below /registry/ must be written as objects";
            return Err(Status::not_authorized(message.to_owned()));
        }
        for (earlier, other) in std::mem::take(&mut self.0) {
            match (other, &op) {
                (Op::Put(put), _) if keys.contains(&put.key) => {}
                (Op::Delete(delete), Op::Put(put)) if delete.keys.contains(&put.key) => {
                    let part = |keys| (earlier, Op::Delete(Delete { keys, want_previous: false }));
                    self.0.extend(around(delete.keys, &put.key).into_iter().map(part));
                }
                (other, _) => self.0.push((earlier, other)),
            }
        }
        self.0.push((index, op));
        Ok(())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The size of the keys and values of the puts.
    pub(super) fn put_bytes(&self) -> usize {
        let bytes = self.0.iter().map(|(_, op)| match op {
            Op::Put(put) => put.key.len() + put.value.as_ref().map_or(0, |value| value.len()),
            _ => 0,
        });
        bytes.sum()
    }

    /// The operations, unless one has a lease that has ended.
    pub(super) fn operations(&self, snapshot: &Snapshot) -> Result<Vec<Op>, Refused> {
        for (index, op) in &self.0 {
            if let Op::Put(put) = op
                && let Some(lease) = put.lease.filter(|lease| *lease != 0)
                && snapshot.lease(lease).is_none()
            {
                let status = Status::new(404, StatusReason::NotFound, "the lease does not exist");
                return Err(Refused::of_write(*index, status));
            }
        }
        Ok(self.0.iter().map(|(_, op)| op.clone()).collect())
    }
}

/// The parts of a range before and after one of its keys.
fn around(keys: KeyRange, key: &Bytes) -> Vec<KeyRange> {
    if keys.is_single() {
        return Vec::new();
    }
    let before = KeyRange { start: keys.start, end: RangeEnd::Before(key.clone()) };
    let after = KeyRange { start: [key, &b"\0"[..]].concat().into(), end: keys.end };
    [before, after].into_iter().filter(|part| part.contains(&part.start)).collect()
}

fn keys_of(op: &Op) -> KeyRange {
    match op {
        Op::Put(put) => KeyRange::one(put.key.clone()),
        Op::Delete(delete) => delete.keys.clone(),
        Op::Range(_) | Op::Txn(_) => KeyRange::ALL,
    }
}
