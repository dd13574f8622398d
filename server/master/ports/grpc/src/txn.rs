//! Converts transactions between gRPC messages and the state's types.

use api_proto::v1;
use raft_state::txn::{
    Compare, Delete, Op, OpResponse, Operand, Put, RangeRead, Relation, TxnResult,
};
use raft_state::{KeyRange, RangeEnd, Txn};
use tonic::Status;

use crate::messages::{entry, range};

/// Operations and compares of a transaction, nested ones included: etcd's default is 128.
const OPERATIONS_MAX: usize = 1024;
/// The entries of a response. gRPC clients take 4 MiB, and each operation adds less than 64 bytes.
pub(super) const ENTRY_BYTES_MAX: usize = (4 << 20) - OPERATIONS_MAX * 64;

/// Refuses an encoded transaction with too many operations.
pub(super) fn check_operations(message: &[u8]) -> Result<(), Status> {
    if api_memory::count_operations(message) > OPERATIONS_MAX {
        return Err(Status::invalid_argument(format!("more than {OPERATIONS_MAX} operations")));
    }
    Ok(())
}

/// The transaction of a request.
pub(super) fn read(request: v1::TxnRequest) -> Result<Txn, Status> {
    let ops = |ops: Vec<v1::Op>| ops.into_iter().map(operation).collect::<Result<_, _>>();
    Ok(Txn {
        compares: request.compares.into_iter().map(compare).collect::<Result<_, _>>()?,
        then: ops(request.then)?,
        otherwise: ops(request.otherwise)?,
    })
}

pub(super) fn compare(compare: v1::Compare) -> Result<Compare, Status> {
    use v1::compare::{Operand as Wire, Relation as WireRelation};
    let unknown = |error| Status::invalid_argument(format!("relation: {error}"));
    let relation = match WireRelation::try_from(compare.relation).map_err(unknown)? {
        WireRelation::Equal => Relation::Equal,
        WireRelation::NotEqual => Relation::NotEqual,
        WireRelation::Less => Relation::Less,
        WireRelation::Greater => Relation::Greater,
    };
    let operand = compare
        .operand
        .ok_or_else(|| Status::invalid_argument("a compare must have an operand"))?;
    let operand = match operand {
        Wire::Version(version) => Operand::Version(version),
        Wire::CreateRevision(revision) => Operand::CreateRevision(revision),
        Wire::ModRevision(revision) => Operand::ModRevision(revision),
        Wire::Value(value) => Operand::Value(value),
        Wire::Lease(lease) => Operand::Lease(lease),
    };
    Ok(Compare { keys: range(compare.keys)?, relation, operand })
}

fn operation(op: v1::Op) -> Result<Op, Status> {
    use v1::op::Op as Wire;
    Ok(match op.op.ok_or_else(|| Status::invalid_argument("an operation must not be empty"))? {
        Wire::Range(read) => Op::Range(RangeRead {
            keys: range(read.keys)?,
            revision: None,
            limit: read.limit,
            sort: Default::default(),
            count_only: false,
            bounds: Default::default(),
        }),
        Wire::Put(op) => Op::Put(put(op)?),
        Wire::Delete(op) => Op::Delete(delete(op)?),
        Wire::Txn(txn) => Op::Txn(read(txn)?),
    })
}

pub(super) fn put(put: v1::PutOp) -> Result<Put, Status> {
    if put.key.is_empty() {
        return Err(Status::invalid_argument("key must not be empty"));
    }
    Ok(Put { key: put.key, value: Some(put.value), lease: Some(put.lease), want_previous: false })
}

pub(super) fn delete(delete: v1::DeleteOp) -> Result<Delete, Status> {
    Ok(Delete { keys: range(delete.keys)?, want_previous: false })
}

/// What a transaction may read or write.
#[derive(Default)]
pub(super) struct Footprint {
    /// The smallest range with all of its keys.
    pub(super) keys: Option<KeyRange>,
    pub(super) leases: Vec<i64>,
}

impl Footprint {
    pub(super) fn add(&mut self, txn: &Txn) {
        txn.compares.iter().for_each(|compare| self.cover(&compare.keys));
        for op in txn.then.iter().chain(&txn.otherwise) {
            match op {
                Op::Range(RangeRead { keys, .. }) | Op::Delete(Delete { keys, .. }) => {
                    self.cover(keys)
                }
                Op::Put(put) => {
                    self.cover(&KeyRange::one(put.key.clone()));
                    self.leases.extend(put.lease);
                }
                Op::Txn(nested) => self.add(nested),
            }
        }
    }

    fn cover(&mut self, more: &KeyRange) {
        let keys = self.keys.as_ref().unwrap_or(more);
        let end = match (keys.exclusive_end(), more.exclusive_end()) {
            (Some(end), Some(other_end)) => RangeEnd::Before(end.max(other_end)),
            _ => RangeEnd::Last,
        };
        self.keys = Some(KeyRange { start: keys.start.clone().min(more.start.clone()), end });
    }
}

/// Makes the response to a transaction.
pub(super) struct Responder {
    pub(super) revision: u64,
    /// The bytes that are left for entries. A range without a limit ends where they run out.
    pub(super) room: usize,
}

impl Responder {
    /// About the memory of the response, as a message and encoded.
    pub(super) fn bytes(&self, txn: &Txn, succeeded: bool, responses: &[OpResponse]) -> usize {
        let ops = if succeeded { &txn.then } else { &txn.otherwise };
        let bytes = ops.iter().zip(responses).map(|pair| match pair {
            (Op::Range(read), OpResponse::Range(found)) => {
                let all: usize = found.entries.iter().map(|entry| entry.size_bytes()).sum();
                if read.limit == 0 { all.min(self.room) } else { all }
            }
            (Op::Txn(nested), OpResponse::Txn(result)) => {
                self.bytes(nested, result.succeeded, &result.responses)
            }
            _ => 0,
        });
        bytes.sum()
    }

    pub(super) fn response(
        &mut self,
        txn: &Txn,
        succeeded: bool,
        responses: Option<&[OpResponse]>,
    ) -> v1::TxnResponse {
        let ops = if succeeded { &txn.then } else { &txn.otherwise };
        let answered = ops.iter().zip(responses.unwrap_or_default());
        let results = answered
            .map(|(op, response)| v1::OpResult { result: self.result(op, response) })
            .collect();
        v1::TxnResponse {
            revision: self.revision,
            succeeded,
            results,
            results_lost: responses.is_none(),
        }
    }

    fn result(&mut self, op: &Op, response: &OpResponse) -> Option<v1::op_result::Result> {
        use v1::op_result::Result as Wire;
        Some(match (op, response) {
            (Op::Range(read), OpResponse::Range(found)) => {
                let entries = found
                    .entries
                    .iter()
                    .map(entry)
                    .take_while(|sent| self.reserve(sent) || read.limit != 0);
                Wire::Range(v1::RangeResult { entries: entries.collect(), count: found.count })
            }
            (_, OpResponse::Put(_)) => Wire::Put(v1::PutResult {}),
            (_, OpResponse::Delete(deleted, _)) => {
                Wire::Delete(v1::DeleteResult { deleted: *deleted })
            }
            (Op::Txn(nested), OpResponse::Txn(TxnResult { succeeded, responses })) => {
                Wire::Txn(self.response(nested, *succeeded, Some(&responses[..])))
            }
            // A response is of its operation's kind, and requests cannot name a past revision.
            _ => return None,
        })
    }

    /// Takes the room for an entry, and returns whether there was enough.
    fn reserve(&mut self, entry: &v1::Entry) -> bool {
        let left = self.room.checked_sub(prost::encoding::message::encoded_len(1, entry));
        self.room = left.unwrap_or(0);
        left.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_transactions_are_refused_before_they_are_proposed() {
        let key = |start: &'static str| Some(v1::KeyRange { start: start.into(), end: None });
        let op = |op| v1::TxnRequest { then: vec![v1::Op { op: Some(op) }], ..Default::default() };
        let put = |key: &'static str| {
            v1::op::Op::Put(v1::PutOp { key: key.into(), ..Default::default() })
        };
        let check = |name: &str, request: v1::TxnRequest, expected: Result<(), &str>| {
            let counted = check_operations(&prost::Message::encode_to_vec(&request));
            let read = counted
                .and_then(|()| read(request))
                .map(|_| ())
                .map_err(|status| status.message().to_owned());
            assert_eq!(read, expected.map_err(str::to_owned), "{name}");
        };
        check("nothing", v1::TxnRequest::default(), Ok(()));
        check("a put", op(put("a")), Ok(()));
        check("a put of no key", op(put("")), Err("key must not be empty"));
        check(
            "a put in a transaction within",
            op(v1::op::Op::Txn(op(put("")))),
            Err("key must not be empty"),
        );
        check(
            "a deletion of no keys",
            op(v1::op::Op::Delete(v1::DeleteOp::default())),
            Err("a key, a prefix or a range is required"),
        );
        let bare = v1::Compare { keys: key("a"), ..Default::default() };
        let compares = v1::TxnRequest { compares: vec![bare], ..Default::default() };
        check("a compare without an operand", compares, Err("a compare must have an operand"));
        let many = (0..1025).map(|_| v1::Op { op: Some(put("a")) }).collect();
        let many = v1::TxnRequest { then: many, ..Default::default() };
        check("too much", many, Err("more than 1024 operations"));
    }
}
