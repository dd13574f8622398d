//! Responses of the KV service, from the results of the store.

use std::sync::Arc;
use std::time::Instant;

use api_proto::etcd::{etcdserverpb as pb, mvccpb};
use bytes::Bytes;
use pb::range_request::SortTarget;
use pb::request_op::Request;
use pb::response_op::Response;
use raft_state::txn::{OpResponse, RangeResult, TxnResult};
use raft_state::{Entry, Revision};

use super::{AppliedTxn, requests};
use crate::EtcdApi;
use crate::messages::{key_value, signed};
use crate::status::{Code, Status};

/// A version of a key as a range response contains it.
pub(super) fn range_key_value(request: &pb::RangeRequest, entry: &Arc<Entry>) -> mvccpb::KeyValue {
    let mut kv = key_value(entry);
    if request.keys_only {
        kv.value = Bytes::new();
        // etcd reads these from its index, which has no leases, unless it must sort by value.
        if request.sort_target() != SortTarget::Value {
            kv.lease = 0;
        }
    }
    kv
}

/// The response of a range.
pub(super) fn range(
    mut found: RangeResult,
    request: &pb::RangeRequest,
    header: pb::ResponseHeader,
) -> pb::RangeResponse {
    if let Some(sort) = requests::sort_after_limit(request) {
        let limit = usize::try_from(request.limit).unwrap_or(usize::MAX);
        sort.order(&mut found.entries);
        found.more = found.entries.len() > limit;
        found.entries.truncate(limit);
    }
    pb::RangeResponse {
        header: Some(header),
        kvs: found.entries.iter().map(|entry| range_key_value(request, entry)).collect(),
        more: found.more,
        count: signed(found.count),
    }
}

impl EtcdApi {
    /// The response of a transaction, with the results of its operations.
    pub(super) async fn txn_response(
        &self,
        request: &pb::TxnRequest,
        mut applied: AppliedTxn,
        deadline: Instant,
    ) -> Result<pb::TxnResponse, Status> {
        let mut responses: Vec<_> = applied.result.responses.iter_mut().collect();
        while let Some(response) = responses.pop() {
            match response {
                OpResponse::PastRange(read) => {
                    *response = OpResponse::Range(self.read_range(read, &self.store.snapshot(), deadline).await?)
                }
                OpResponse::Txn(within) => responses.extend(&mut within.responses),
                _ => {}
            }
        }
        let before = applied.revision - u64::from(is_write(&applied.result));
        let mut builder = TxnResponseBuilder { before, has_written: false };
        let response = builder.txn(request, applied.result)?;
        Ok(pb::TxnResponse { header: Some(self.header(applied.revision)), ..response })
    }
}

/// Whether it changed anything, and so has a revision of its own.
fn is_write(result: &TxnResult) -> bool {
    result.responses.iter().any(|result| match result {
        OpResponse::Put(_) => true,
        OpResponse::Delete(deleted, _) => *deleted > 0,
        OpResponse::Txn(within) => is_write(within),
        OpResponse::Range(_) | OpResponse::PastRange(_) => false,
    })
}

/// Builds the responses of a transaction's operations, with the revisions that etcd gives them.
struct TxnResponseBuilder {
    /// The revision before the transaction.
    before: Revision,
    has_written: bool,
}

impl TxnResponseBuilder {
    fn txn(&mut self, request: &pb::TxnRequest, result: TxnResult) -> Result<pb::TxnResponse, Status> {
        let ops = if result.succeeded { &request.success } else { &request.failure };
        let responses = ops.iter().zip(result.responses).map(|(op, result)| self.op(op, result));
        Ok(pb::TxnResponse {
            header: Some(pb::ResponseHeader::default()),
            succeeded: result.succeeded,
            responses: responses.collect::<Result<_, _>>()?,
        })
    }

    fn op(&mut self, op: &pb::RequestOp, result: OpResponse) -> Result<pb::ResponseOp, Status> {
        let response = match (op.request.as_ref(), result) {
            (Some(Request::RequestRange(request)), OpResponse::Range(found)) => {
                Response::ResponseRange(range(found, request, self.header()))
            }
            (Some(Request::RequestPut(_)), OpResponse::Put(previous)) => {
                self.has_written = true;
                let prev_kv = previous.map(|entry| key_value(&entry));
                Response::ResponsePut(pb::PutResponse { header: Some(self.header()), prev_kv })
            }
            (Some(Request::RequestDeleteRange(_)), OpResponse::Delete(deleted, previous)) => {
                self.has_written |= deleted > 0;
                Response::ResponseDeleteRange(pb::DeleteRangeResponse {
                    header: Some(self.header()),
                    deleted: signed(deleted),
                    prev_kvs: previous.iter().map(key_value).collect(),
                })
            }
            (Some(Request::RequestTxn(request)), OpResponse::Txn(within)) => {
                Response::ResponseTxn(self.txn(request, within)?)
            }
            _ => return Err(Status::new(Code::Internal, "etcdserver: a result of another operation")),
        };
        Ok(pb::ResponseOp { response: Some(response) })
    }

    fn header(&self) -> pb::ResponseHeader {
        let revision = self.before + u64::from(self.has_written);
        pb::ResponseHeader { revision: signed(revision), ..Default::default() }
    }
}
