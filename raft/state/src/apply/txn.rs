//! Applying transactions of etcd's API.

use planted_bugs::planted;

use crate::txn::{Delete, Op, OpResponse, OpResponses, Put, RangeRead, Txn, TxnResult};
use crate::{Outcome, Payload, Refusal, State};

use super::{ApplyResult, Change};

impl State {
    pub(super) fn txn(&mut self, txn: &Txn, applied: &mut ApplyResult) -> Result<Outcome, Refusal> {
        let mut change = Change::at(self.live.scalars.revision + 1);
        match self.run_txn(txn, &mut change) {
            Ok(TxnResult { succeeded, responses }) => {
                let revision = self.commit(change, applied);
                Ok(Outcome::Txn { revision, succeeded, responses: OpResponses(Some(responses.into())) })
            }
            Err(refusal) => {
                self.roll_back(change);
                Err(refusal)
            }
        }
    }

    /// As in etcd, the compares of all levels are evaluated before anything is written.
    fn run_txn(&mut self, txn: &Txn, change: &mut Change) -> Result<TxnResult, Refusal> {
        let branch = self.choose_branch(txn);
        self.run_branch(txn, &branch, change)
    }

    /// Evaluates the compares of all levels.
    fn choose_branch(&self, txn: &Txn) -> BranchChoice {
        let lax = planted!(FenceIgnored) && planted_bugs::one_in(10);
        let succeeded = lax || txn.compares.iter().all(|compare| compare.holds(&self.live));
        let ops = if succeeded { &txn.then } else { &txn.otherwise };
        let nested = ops.iter().filter_map(|op| match op {
            Op::Txn(txn) => Some(self.choose_branch(txn)),
            _ => None,
        });
        BranchChoice { succeeded, nested: nested.collect() }
    }

    fn run_branch(&mut self, txn: &Txn, choice: &BranchChoice, change: &mut Change) -> Result<TxnResult, Refusal> {
        let ops = if choice.succeeded { &txn.then } else { &txn.otherwise };
        let mut nested = choice.nested.iter();
        let mut responses = Vec::with_capacity(ops.len());
        for op in ops {
            responses.push(match op {
                Op::Range(read) => self.apply_range(read)?,
                Op::Put(put) => self.apply_put(put, change)?,
                Op::Delete(delete) => self.apply_delete(delete, change)?,
                Op::Txn(txn) => OpResponse::Txn(self.run_branch(txn, nested.next().expect("one for each"), change)?),
            });
        }
        Ok(TxnResult { succeeded: choice.succeeded, responses })
    }

    fn apply_range(&self, read: &RangeRead) -> Result<OpResponse, Refusal> {
        let (current, floor) = (self.live.scalars.revision, self.live.scalars.compacted);
        match read.revision {
            Some(requested) if requested > current => Err(Refusal::FutureRevision { requested, current }),
            Some(requested) if requested < floor => Err(Refusal::CompactedRevision { requested, floor }),
            Some(_) => Ok(OpResponse::PastRange(read.clone())),
            None => Ok(OpResponse::Range(read.read(&self.live))),
        }
    }

    fn apply_put(&mut self, put: &Put, change: &mut Change) -> Result<OpResponse, Refusal> {
        let previous = self.live.get(&put.key).cloned();
        check_not_written(change, &put.key)?;
        if previous.is_none() && (put.value.is_none() || put.lease.is_none()) {
            return Err(Refusal::NotFound);
        }
        let kept = |field: fn(&crate::Entry) -> i64| previous.as_deref().map_or(0, field);
        let lease = put.lease.unwrap_or_else(|| kept(|entry| entry.lease));
        if lease != 0 && self.live.lease(lease).is_none() {
            return Err(Refusal::LeaseNotFound);
        }
        let value = match (&put.value, &previous) {
            (Some(value), _) => value.clone(),
            (None, Some(previous)) => previous.bytes(),
            (None, None) => return Err(Refusal::NotFound),
        };
        let wanted = previous.clone().filter(|_| put.want_previous);
        self.put(change, put.key.clone(), Payload::Opaque(value), lease, previous)?;
        Ok(OpResponse::Put(wanted))
    }

    fn apply_delete(&mut self, delete: &Delete, change: &mut Change) -> Result<OpResponse, Refusal> {
        let entries: Vec<_> = self.live.between(&delete.keys).cloned().collect();
        // One revision changes a key once.
        if entries.iter().any(|entry| entry.mod_revision == change.revision) {
            return Err(Refusal::DuplicateKey);
        }
        for entry in &entries {
            self.delete(change, entry.clone());
        }
        let deleted = entries.len() as u64;
        Ok(OpResponse::Delete(deleted, if delete.want_previous { entries } else { Vec::new() }))
    }
}

/// The branches that a transaction and its nested ones take.
struct BranchChoice {
    succeeded: bool,
    nested: Vec<BranchChoice>,
}

/// One revision changes a key once.
fn check_not_written(change: &Change, key: &[u8]) -> Result<(), Refusal> {
    match change.records.iter().any(|(_, record)| record.key == key) {
        true => Err(Refusal::DuplicateKey),
        false => Ok(()),
    }
}
