//! Requests for the remaining times of leases, perhaps with a renewal.

use std::time::Duration;

use raft_state::store::LeaseTime;
use tokio::sync::oneshot::error::RecvError;
use tokio::sync::{mpsc, oneshot};

use crate::requests::leases::replication::DeadlineCopy;

/// The least that a renewal promises: etcd's API counts whole seconds, and 0 means that the lease
/// is gone.
const PROMISE_MIN: Duration = Duration::from_secs(1);

pub(crate) struct LeaseRequest {
    pub(crate) ids: Vec<i64>,
    /// Whether to renew them: each gets its full time again.
    pub(crate) renew: bool,
    /// Whether a follower has forwarded it. This member then answers only as the leader.
    pub(crate) leader_only: bool,
    /// Gets one answer for each id. It is dropped when this member cannot answer.
    pub(crate) reply: oneshot::Sender<Vec<Option<LeaseTime>>>,
}

/// Takes requests about leases.
#[derive(Clone)]
pub(crate) struct LeaseQueue {
    queue: mpsc::UnboundedSender<LeaseRequest>,
    /// This member's copy of the leader's deadlines.
    pub(crate) copy: DeadlineCopy,
}

impl LeaseQueue {
    pub(crate) fn new() -> (Self, mpsc::UnboundedReceiver<LeaseRequest>) {
        let (queue, requests) = mpsc::unbounded_channel();
        (Self { queue, copy: DeadlineCopy::default() }, requests)
    }

    /// The times of leases for a client of this member, at most their TTLs. A renewal that took
    /// longer than its margin is repeated once. If that is slow too, the client is told the shorter
    /// time.
    pub(crate) async fn times(
        &self,
        ids: Vec<i64>,
        renew: bool,
    ) -> Result<Vec<Option<LeaseTime>>, RecvError> {
        let mut is_repeated = false;
        loop {
            let mut times = self.request(ids.clone(), renew, false).await?;
            let mut is_short = false;
            for time in times.iter_mut().flatten() {
                let ttl = Duration::from_secs(time.granted_s.unsigned_abs());
                let needed = if is_repeated { PROMISE_MIN } else { ttl };
                is_short |= time.left < needed;
                time.left = time.left.min(ttl);
            }
            if !renew || !is_short {
                return Ok(times);
            }
            tracing::debug!("renewing leases again, because their confirmation was slow");
            is_repeated = true;
        }
    }

    /// Queues a request. The sender is dropped when this member stops, or, with `leader_only`, when
    /// it does not lead.
    pub(crate) fn request(
        &self,
        ids: Vec<i64>,
        renew: bool,
        leader_only: bool,
    ) -> oneshot::Receiver<Vec<Option<LeaseTime>>> {
        let (reply, receiver) = oneshot::channel();
        // Sending fails while this member stops. That drops `reply`, which tells the caller.
        let _ = self.queue.send(LeaseRequest { ids, renew, leader_only, reply });
        receiver
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_slow_renewal_is_repeated_or_promises_less() {
        let times =
            |left_ms| vec![Some(LeaseTime { granted_s: 5, left: Duration::from_millis(left_ms) })];
        for (renew, answers_ms, promised_ms) in [
            (true, &[5190][..], 5000),
            (true, &[2900, 5190], 5000),
            (true, &[2900, 4100], 4100),
            (true, &[2900, 900, 1500], 1500),
            (false, &[300], 300),
        ] {
            let (queue, mut requests) = LeaseQueue::new();
            tokio::spawn(async move {
                for left_ms in answers_ms {
                    requests.recv().await.unwrap().reply.send(times(*left_ms)).unwrap();
                }
            });
            assert_eq!(queue.times(vec![1], renew).await, Ok(times(promised_ms)), "{answers_ms:?}");
        }
    }
}
