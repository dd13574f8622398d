//! The service `etcdserverpb.KV`: ranges, puts, deletions, transactions and compaction.

mod range;
mod range_stream;
mod read_only_txn;
pub(crate) mod requests;
mod responses;
mod validation;

use std::sync::Arc;
use std::time::Instant;

use api_memory::{MemoryStage, Reservation};
use api_proto::etcd::etcdserverpb as pb;
use prost::Message;
use raft_state::txn::{Op, OpResponse, OpResponses, Txn, TxnResult};
use raft_state::{Command, Entry, Outcome, Revision};

pub(crate) use self::validation::is_serializable;
use crate::EtcdApi;
use crate::grpc::LazyMessage;
use crate::status::{Code, Status};

/// The approximate memory of one operation: as a request and a command, or as a result and a
/// response.
const OPERATION_BYTES: usize = 1 << 10;

/// The result of a transaction.
struct AppliedTxn {
    /// The revision after it.
    revision: Revision,
    result: TxnResult,
    /// The memory reserved for the result.
    room: Option<Reservation>,
}

impl EtcdApi {
    pub(crate) async fn put(
        &self,
        request: pb::PutRequest,
        deadline: Instant,
    ) -> Result<LazyMessage, Status> {
        validation::put(&request)?;
        check_size(&request, self.settings.request_bytes_max)?;
        let put = requests::put(request);
        self.check_writable(|range| range.contains(&put.key))?;

        let applied =
            self.apply(Txn { then: vec![Op::Put(put)], ..Txn::default() }, deadline).await?;
        let previous = match applied.result.responses.into_iter().next() {
            Some(OpResponse::Put(previous)) => previous,
            _ => None,
        };
        let mut response = responses::put(previous, self.header(applied.revision));
        response.room = applied.room;
        Ok(response)
    }

    pub(crate) async fn delete_range(
        &self,
        request: pb::DeleteRangeRequest,
        deadline: Instant,
    ) -> Result<LazyMessage, Status> {
        validation::delete(&request)?;
        let delete = requests::delete(request);
        self.check_writable(|range| range.overlaps(&delete.keys))?;

        let applied =
            self.apply(Txn { then: vec![Op::Delete(delete)], ..Txn::default() }, deadline).await?;
        let (deleted, previous) = match applied.result.responses.into_iter().next() {
            Some(OpResponse::Delete(deleted, previous)) => (deleted, previous),
            _ => (0, Vec::new()),
        };
        let mut response = responses::delete(deleted, previous, self.header(applied.revision));
        response.room = applied.room;
        Ok(response)
    }

    pub(crate) async fn txn(
        &self,
        request: pb::TxnRequest,
        deadline: Instant,
    ) -> Result<LazyMessage, Status> {
        validation::txn(&request, self.settings.txn_ops_max)?;
        check_size(&request, self.settings.request_bytes_max)?;
        let txn = requests::txn(&request, &|| self.store.snapshot().compacted() > 0)?;

        if txn.is_read_only() {
            let newest = read_only_txn::max_revision(&txn);
            let snapshot = self.latest_for(newest, is_serializable(&request), deadline).await?;
            let mut room = self.account().empty(MemoryStage::Data);
            let evaluate = || {
                let result = read_only_txn::evaluate(
                    &txn,
                    &snapshot,
                    &mut self.account().request_bytes_max(),
                );
                let bytes = result.as_ref().map_or(0, |result| kept_bytes(&result.responses));
                (result, bytes)
            };
            let result = Box::pin(room.add_made(deadline, evaluate)).await??;
            let applied = AppliedTxn { revision: snapshot.revision(), result, room: Some(room) };
            return self.txn_response(&request, applied, deadline).await;
        }

        self.check_writable(|range| txn.writes_to(range))?;
        let applied = self.apply(txn, deadline).await?;
        // Clients take "too many requests" to mean that nothing was written.
        let response = self.txn_response(&request, applied, deadline).await;
        response.map_err(|status| {
            if status.code == Code::ResourceExhausted { Status::TIMEOUT } else { status }
        })
    }

    pub(crate) async fn compact(
        &self,
        request: pb::CompactionRequest,
        deadline: Instant,
    ) -> Result<pb::CompactionResponse, Status> {
        let revision = u64::try_from(request.revision).map_err(|_| Status::COMPACTED)?;
        // As in etcd, compacting an uncompacted store at revision 0 succeeds without effect.
        if revision > 0 || self.store.snapshot().compacted() > 0 {
            self.propose(Command::Compact { revision }, deadline).await?;
        }
        Ok(pb::CompactionResponse { header: Some(self.current_header()) })
    }

    /// Estimates the memory that the operations of an encoded transaction take once they are
    /// decoded.
    pub(crate) fn decoded_txn_bytes(&self, message: &[u8]) -> Result<usize, Status> {
        let bytes = api_memory::count_operations(message) * OPERATION_BYTES;
        if bytes > self.account().request_bytes_max() {
            Err(Status::TOO_MANY_OPS)
        } else {
            Ok(bytes)
        }
    }

    /// Commits a transaction through the log.
    async fn apply(&self, txn: Txn, deadline: Instant) -> Result<AppliedTxn, Status> {
        self.check_alarms(has_put(&txn), deadline).await?;
        match self.propose(Command::EtcdTxn(txn), deadline).await? {
            Outcome::Txn { revision, succeeded, responses: OpResponses(Some(responses)) } => {
                let responses =
                    Arc::try_unwrap(responses).unwrap_or_else(|shared| (*shared).clone());
                let bytes = kept_bytes(&responses);
                let room = (bytes > api_memory::UNCOUNTED_BYTES_MAX)
                    .then(|| self.account().count(MemoryStage::Data, bytes));
                Ok(AppliedTxn { revision, result: TxnResult { succeeded, responses }, room })
            }
            // It was applied while this member installed a Raft snapshot: its results are not known
            // here.
            Outcome::Txn { .. } => Err(Status::TIMEOUT),
            other => {
                Err(Status::internal(format_args!("unexpected result of a transaction: {other:?}")))
            }
        }
    }
}

/// The memory that results hold: pointers to live entries, and the values of superseded ones.
fn kept_bytes(responses: &[OpResponse]) -> usize {
    let whole = |entries: &[Arc<Entry>]| entries.iter().map(|entry| entry.value_len()).sum();
    let bytes = responses.iter().map(|response| match response {
        OpResponse::Range(found) => size_of_val(&found.entries[..]),
        OpResponse::Put(previous) => whole(previous.as_slice()),
        OpResponse::Delete(_, previous) => whole(previous),
        OpResponse::Txn(within) => kept_bytes(&within.responses),
        OpResponse::PastRange(_) => 0,
    });
    bytes.sum::<usize>() + responses.len() * OPERATION_BYTES
}

fn has_put(txn: &Txn) -> bool {
    txn.then.iter().chain(&txn.otherwise).any(|op| match op {
        Op::Put(_) => true,
        Op::Range(_) | Op::Delete(_) => false,
        Op::Txn(inner) => has_put(inner),
    })
}

fn check_size(request: &impl Message, bytes_max: usize) -> Result<(), Status> {
    if request.encoded_len() > bytes_max { Err(Status::REQUEST_TOO_LARGE) } else { Ok(()) }
}
