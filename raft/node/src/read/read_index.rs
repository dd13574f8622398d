//! ReadIndex: the log index that a linearizable read must wait for, confirmed by a quorum, for many reads at a time.

use std::sync::Arc;
use std::time::Duration;

use api_proto::peer as pb;
use openraft::ReadPolicy;
use openraft::async_runtime::watch::WatchReceiver;
use planted_bugs::planted;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use crate::burst::{self, BurstSender};
use crate::cpu_pressure::CpuPressure;
use crate::leader::LeaderView;
use crate::metrics::Metrics;
use crate::peer::acks::SendTime;
use crate::peer::connections::{Lane, Peers};
use crate::peer::request_stream::RequestStream;
use crate::propose::pacing::{BatchPacing, PacingPolicy};
use crate::raft::Raft;

/// How long until a failed confirmation is tried again, unless the leader changes first.
const RETRY_AFTER: Duration = Duration::from_millis(10);

/// A round is a confirmation. It mostly takes less than the resolution of timers, so that waiting pays only for many
/// reads.
const PACING: PacingPolicy = PacingPolicy { rounds: 2.0, callers_min: 64 };

/// A read that waits for its index.
pub(crate) struct PendingRead {
    /// Whether this member must confirm it as the leader: a follower asks.
    leader_only: bool,
    index: oneshot::Sender<u64>,
}

#[cfg(test)]
impl PendingRead {
    /// Confirms the index of the read.
    pub(crate) fn confirm(self, index: u64) {
        // An error: the reader has given up.
        let _ = self.index.send(index);
    }
}

/// Takes requests for a read index.
#[derive(Clone)]
pub(crate) struct ReadIndexQueue {
    queue: BurstSender<PendingRead>,
}

impl ReadIndexQueue {
    pub(crate) fn new() -> (Self, mpsc::UnboundedReceiver<Vec<PendingRead>>) {
        let (queue, reads) = burst::channel();
        (Self { queue }, reads)
    }

    /// Requests the index that a read which begins now must see applied. The sender is dropped when this member stops,
    /// or, with `leader_only`, when it does not lead.
    pub(crate) async fn request(&self, leader_only: bool) -> Result<u64, oneshot::error::RecvError> {
        let (index, receiver) = oneshot::channel();
        // A member that stops drops the sender, which tells the reader.
        self.queue.send(PendingRead { leader_only, index }).await;
        receiver.await
    }
}

/// Confirms read indexes, one round after the other. Reads that arrive during a round share the next one, for a round
/// may serve only reads that began before it.
pub(crate) struct ReadIndexConfirmer {
    pub(crate) raft: Raft,
    pub(crate) peers: Arc<Peers>,
    pub(crate) leader: watch::Receiver<LeaderView>,
    pub(crate) metrics: Arc<Metrics>,
    /// The longest that one attempt may take.
    pub(crate) timeout: Duration,
    /// While it is true, this member as the leader sends nothing to followers.
    pub(crate) is_paused: watch::Receiver<bool>,
    /// As a follower: the open stream to the leader.
    pub(crate) stream: Option<LeaderStream>,
}

/// A stream of read index requests to a leader.
pub(crate) struct LeaderStream {
    leader: u64,
    address: String,
    stream: RequestStream<pb::ReadIndexRequest, pb::ReadIndexResponse>,
}

impl LeaderStream {
    fn open(peers: &Peers, leader: u64, address: &str) -> Option<Self> {
        let mut client = peers.client(leader, address, Lane::Control).ok()?;
        let stream = RequestStream::open(|requests| async move { client.read_index(requests).await });
        Some(Self { leader, address: address.to_owned(), stream })
    }
}

impl ReadIndexConfirmer {
    /// Runs until all queues are dropped.
    pub(crate) async fn run(mut self, mut queue: mpsc::UnboundedReceiver<Vec<PendingRead>>) {
        let mut reads: Vec<PendingRead> = Vec::new();
        let (mut pacing, mut pressure) = (BatchPacing::new(PACING), CpuPressure::of_this_thread());
        loop {
            if reads.is_empty() {
                match queue.recv().await {
                    Some(burst) => reads.extend(burst),
                    None => return,
                }
            }
            pacing.wait(|| pressure.is_high()).await;
            while let Ok(burst) = queue.try_recv() {
                reads.extend(burst);
            }
            reads.retain(|read| !read.index.is_closed());
            let view = self.leader.borrow_and_update().clone();
            let leads = view.leader == Some(*self.raft.node_id());
            if !leads {
                reads.retain(|read| !read.leader_only);
            }
            if reads.is_empty() {
                continue;
            }
            let started = Instant::now();
            pacing.begin_round(reads.len());
            let mut change = self.leader.clone();
            let confirmation = async {
                match (leads, view.leader) {
                    (true, _) => self.confirm().await,
                    (false, Some(leader)) => self.ask_leader(leader, &view.address).await,
                    (false, None) => None,
                }
            };
            // An answer of a leader that was deposed meanwhile still counts, but none is waited for.
            let confirmed = tokio::select! {
                biased;
                confirmed = confirmation => confirmed,
                _ = change.changed() => None,
            };
            match confirmed {
                Some(index) => {
                    if planted!(StaleReadIndex) {
                        while let Ok(burst) = queue.try_recv() {
                            reads.extend(burst);
                        }
                    }
                    self.metrics.read_index_us.record_elapsed(started);
                    pacing.round_time().record(started.elapsed());
                    self.metrics.batch_reads.record(reads.len() as u64);
                    for read in reads.drain(..) {
                        // An error: the reader has given up.
                        let _ = read.index.send(index);
                    }
                }
                None => {
                    // A follower asks again by itself, and perhaps another member.
                    reads.retain(|read| !read.leader_only);
                    if let Ok(Err(_)) = tokio::time::timeout(RETRY_AFTER, self.leader.changed()).await {
                        // Raft has stopped.
                        return;
                    }
                }
            }
        }
    }

    /// As the leader: a quorum must answer a request that is sent from now on.
    async fn confirm(&self) -> Option<u64> {
        if *self.is_paused.borrow() {
            return None;
        }
        let begun = self.peers.acks.now();
        let confirmation = async {
            let (read, _) = self.raft.get_read_log_id(ReadPolicy::ReadIndex).await.ok()?;
            // openraft may count older answers. Then those to its latest requests are still on the way.
            self.peers.acks.wait_until(|| self.is_followed_since(begun)).await;
            Some(read.index())
        };
        tokio::time::timeout(self.timeout, confirmation).await.ok().flatten()
    }

    /// Whether a quorum has answered requests that were sent after this time.
    fn is_followed_since(&self, begun: SendTime) -> bool {
        if planted!(OldAnswerConfirms) {
            return true;
        }
        let metrics = self.raft.metrics();
        let now = metrics.borrow_watched();
        let voters = now.membership_config.membership().get_joint_config();
        self.peers.acks.last_quorum(now.vote.leader_id, now.id, voters).is_some_and(|sent| sent > begun)
    }

    /// As a follower: the leader confirms.
    async fn ask_leader(&mut self, leader: u64, address: &str) -> Option<u64> {
        let request = pb::ReadIndexRequest {
            header: self.peers.headers.to(leader),
            timeout_ms: u32::try_from(self.timeout.as_millis()).unwrap_or(u32::MAX),
        };
        let open = self.stream.take().filter(|stream| stream.leader == leader && stream.address == address);
        let exchange = async {
            let mut stream = match open {
                Some(stream) => stream,
                None => LeaderStream::open(&self.peers, leader, address)?,
            };
            let response = stream.stream.request(request).await.ok()?;
            Some((stream, response))
        };
        let (stream, response) = tokio::time::timeout(self.timeout, exchange).await.ok()??;
        self.peers.headers.check(response.header.as_ref()).ok()?;
        self.stream = Some(stream);
        response.confirmed.then_some(response.index)
    }
}
