//! Requests for the remaining times of leases, perhaps with a renewal.

use std::sync::Arc;

use parking_lot::Mutex;
use raft_state::store::LeaseTime;
use tokio::sync::{mpsc, oneshot};

use crate::leases::replication::DeadlineTable;

/// A request about leases.
pub(crate) struct LeaseRequest {
    /// The leases.
    pub(crate) ids: Vec<i64>,
    /// Whether to renew them: each gets its full time again.
    pub(crate) renew: bool,
    /// Whether this member must answer as the leader: a follower asks.
    pub(crate) leader_only: bool,
    /// Gets one answer for each id. It is dropped when this member cannot answer.
    pub(crate) reply: oneshot::Sender<Vec<Option<LeaseTime>>>,
}

/// Takes requests about leases.
#[derive(Clone)]
pub(crate) struct LeaseQueue {
    queue: mpsc::UnboundedSender<LeaseRequest>,
    /// This member's copy of the leader's deadlines.
    pub(crate) copy: Arc<Mutex<DeadlineTable>>,
}

impl LeaseQueue {
    pub(crate) fn new() -> (Self, mpsc::UnboundedReceiver<LeaseRequest>) {
        let (queue, requests) = mpsc::unbounded_channel();
        (Self { queue, copy: Arc::default() }, requests)
    }

    /// Queues a request. The sender is dropped when this member stops, or, with `leader_only`, when it does not lead.
    pub(crate) fn request(
        &self,
        ids: Vec<i64>,
        renew: bool,
        leader_only: bool,
    ) -> oneshot::Receiver<Vec<Option<LeaseTime>>> {
        let (reply, receiver) = oneshot::channel();
        // An error: the member stops. It drops the sender, which tells the caller.
        let _ = self.queue.send(LeaseRequest { ids, renew, leader_only, reply });
        receiver
    }
}
