//! The writes of keys in a transaction.

use bytes::Bytes;
use raft_state::txn::{Delete, Op};
use raft_state::{KeyRange, RangeEnd, Snapshot};

use super::failure::Refused;
use super::parts::BYTES_MAX;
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
        let next_key = Bytes::from([&keys.start, &b"\0"[..]].concat());
        for (earlier, other) in std::mem::take(&mut self.0) {
            match (other, &op) {
                (Op::Put(put), _) if keys.contains(&put.key) => {}
                (Op::Delete(delete), Op::Put(put)) if delete.keys.contains(&put.key) => {
                    let part = |keys| (earlier, Op::Delete(Delete { keys, want_previous: false }));
                    self.0.extend(around(delete.keys, &put.key, &next_key).into_iter().map(part));
                }
                (other, _) => self.0.push((earlier, other)),
            }
        }
        self.0.push((index, op));

        // Each deletion that a put splits repeats the put's key in the log.
        if self.0.iter().map(|(_, op)| key_bytes(op)).sum::<usize>() > BYTES_MAX {
            return Err(Status::too_large(BYTES_MAX));
        }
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
fn around(keys: KeyRange, key: &Bytes, next_key: &Bytes) -> Vec<KeyRange> {
    if keys.is_single() {
        return Vec::new();
    }
    let before = KeyRange { start: keys.start, end: RangeEnd::Before(key.clone()) };
    let after = KeyRange { start: next_key.clone(), end: keys.end };
    [before, after].into_iter().filter(|part| part.contains(&part.start)).collect()
}

fn key_bytes(op: &Op) -> usize {
    let KeyRange { start, end } = keys_of(op);
    start.len() + if let RangeEnd::Before(end) = end { end.len() } else { 0 }
}

fn keys_of(op: &Op) -> KeyRange {
    match op {
        Op::Put(put) => KeyRange::one(put.key.clone()),
        Op::Delete(delete) => delete.keys.clone(),
        Op::Range(_) | Op::Txn(_) => KeyRange::ALL,
    }
}

#[cfg(test)]
mod tests {
    use raft_state::txn::Put;

    use super::*;

    #[test]
    fn split_deletions_stay_within_the_size_of_a_transaction() {
        for (deletions, fits) in [(1, true), (99, false)] {
            let mut writes = KeyWrites::default();
            for index in 0..deletions {
                let delete = Delete { keys: KeyRange::prefix("/a/".into()), want_previous: false };
                writes.push(index, Op::Delete(delete)).unwrap();
            }
            let key = format!("/a/{}", "k".repeat(100_000)).into();
            let put = Put { key, value: None, lease: None, want_previous: false };
            assert_eq!(writes.push(deletions, Op::Put(put)).is_ok(), fits);
        }
    }
}
