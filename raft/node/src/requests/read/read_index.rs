//! ReadIndex: the log index that a linearizable read must wait for, confirmed by a quorum, for many
//! reads at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::iter;
use std::sync::Arc;
use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use openraft::ReadPolicy;
use planted_bugs::planted;
use raft_proto::peer as pb;
use tokio::sync::oneshot::error::RecvError;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use crate::election::leader::LeaderView;
use crate::election::timeouts::CALL_TIMEOUT;
use crate::membership_check::gate::Gate;
use crate::node::metrics::Metrics;
use crate::peer::connections::{Lane, Peers};
use crate::peer::convert;
use crate::peer::request_stream::RequestStream;
use crate::raft::Raft;
use crate::raft::types::{NodeId, StoredMembership, Vote, is_quorum};
use crate::requests::burst::{self, BurstSender};
use crate::requests::propose::window::LONG_ROUND_TRIP;
use crate::requests::read::pair::{VoteCache, VoteState};

/// How long until a failed confirmation is tried again, unless the leader changes first.
const RETRY_AFTER: Duration = Duration::from_millis(10);

/// How long the leader waits for its partner, before it asks all followers too.
const PARTNER_WAIT: Duration = Duration::from_millis(10);

/// On a long link, this many rounds begin in a round trip. A read then waits for an eighth of one
/// on average, before its own round.
const ROUNDS_PER_ROUND_TRIP: u32 = 4;

/// Among five voters, a follower's round takes two round trips.
const ROUNDS_MAX: usize = 2 * ROUNDS_PER_ROUND_TRIP as usize;

/// A read that waits for its index.
pub(crate) struct PendingRead {
    source: Source,
    index: oneshot::Sender<u64>,
}

/// Which leader may give a read its index.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    /// The read waits through elections.
    AnyLeader,
    /// The read fails unless this member leads.
    ThisLeader,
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

    /// Requests the index that a read which begins now must see applied. Fails when this member
    /// stops.
    pub(crate) async fn request(&self) -> Result<u64, RecvError> {
        self.request_from(Source::AnyLeader).await
    }

    /// As [`Self::request`], and fails unless a quorum confirms this member as the leader.
    pub(crate) async fn request_as_leader(&self) -> Result<u64, RecvError> {
        self.request_from(Source::ThisLeader).await
    }

    async fn request_from(&self, source: Source) -> Result<u64, RecvError> {
        let (index, receiver) = oneshot::channel();
        // A member that stops drops the sender, which tells the reader.
        self.queue.send(PendingRead { source, index }).await;
        receiver.await
    }
}

/// Confirms read indexes in rounds. Reads that arrive during a round share the next one, which
/// begins when that round has ended, or on a long link a moment after it began.
///
/// They must not join a running round: the leader takes its index, a write commits and is
/// acknowledged, its client begins a read, and the round ends with the index from before the write.
pub(crate) struct ReadIndexConfirmer {
    pub(crate) gate: Arc<Gate>,
    pub(crate) raft: Raft,
    pub(crate) votes: VoteCache,
    pub(crate) peers: Arc<Peers>,
    pub(crate) leader: watch::Receiver<LeaderView>,
    pub(crate) metrics: Arc<Metrics>,
}

/// A round that has ended, with its reads.
struct EndedRound {
    requests: PeerRequests,
    reads: Vec<PendingRead>,
    started: Instant,
    result: RoundResult,
}

enum RoundResult {
    Confirmed(u64),
    Failed,
    RaftStopped,
}

/// Requests to the leader, or as the leader to followers. Each round in flight has its own, because
/// a peer answers the requests of a stream one after the other.
#[derive(Default)]
struct PeerRequests {
    streams: BTreeMap<NodeId, PeerStream>,
    /// How many times a partner has failed: it chooses the next one.
    failures: usize,
}

impl PeerRequests {
    /// Keeps the streams to the followers that the leader asks: one partner, or without partners,
    /// as among five voters, all other voters.
    fn choose_followers(&mut self, leader: NodeId, state: &VoteState) {
        let partner = state.partners.get(self.failures % state.partners.len().max(1));
        let is_asked = |id: &NodeId| *id != leader && partner.is_none_or(|partner| partner == id);
        let asked = state.membership.voter_ids().filter(is_asked);
        self.streams = asked.map(|id| (id, self.streams.remove(&id).unwrap_or_default())).collect();
    }
}

/// The stream to one peer. It stays open until it fails.
#[derive(Default)]
struct PeerStream(Option<RequestStream<pb::ReadIndexRequest, pb::ReadIndexResponse>>);

impl PeerStream {
    async fn send(
        &mut self,
        peers: &Peers,
        peer: NodeId,
        address: &str,
        vote: &Vote,
    ) -> Option<pb::ReadIndexResponse> {
        let request = pb::ReadIndexRequest {
            header: peers.headers.to(peer),
            timeout_ms: u32::try_from(CALL_TIMEOUT.as_millis()).unwrap_or(u32::MAX),
            vote: Some(convert::vote_to_pb(vote)),
        };
        if self.0.is_none() {
            let mut client = peers.client(peer, address, Lane::Control).ok()?;
            let open = |requests| async move { client.read_index(requests).await };
            self.0 = Some(RequestStream::open(open));
        }

        match self.0.as_mut()?.request(request).await {
            Ok(response) if peers.headers.check(response.header.as_ref()).is_ok() => Some(response),
            _ => {
                self.0 = None;
                None
            }
        }
    }
}

impl ReadIndexConfirmer {
    /// Runs until all queues are dropped, or Raft stops.
    pub(crate) async fn run(self, mut queue: mpsc::UnboundedReceiver<Vec<PendingRead>>) {
        let mut reads: Vec<PendingRead> = Vec::new();
        let mut idle: Vec<PeerRequests> = Vec::new();
        let mut rounds = FuturesUnordered::new();
        let mut last_started = Instant::now();
        loop {
            let may_begin = self.room_for_round(rounds.len(), last_started);
            let has_reads = async {
                may_begin.await;
                if reads.is_empty() {
                    reads.extend(queue.recv().await?);
                }
                Some(())
            };
            let ended: Option<EndedRound> = tokio::select! {
                biased;
                Some(ended) = rounds.next() => Some(ended),
                has_reads = has_reads => if has_reads.is_some() { None } else { return },
            };
            reads.extend(iter::from_fn(|| queue.try_recv().ok()).flatten());

            if let Some(mut ended) = ended {
                match ended.result {
                    RoundResult::Confirmed(index) => {
                        if planted!(StaleReadIndex) {
                            ended.reads.append(&mut reads);
                        }
                        self.answer(&mut ended.reads, index, ended.started);
                    }
                    RoundResult::Failed => reads.append(&mut ended.reads),
                    RoundResult::RaftStopped => return,
                }
                idle.push(ended.requests);
                continue;
            }

            let mut leader = self.leader.clone();
            let view = leader.borrow_and_update().clone();
            reads.retain(|read| !read.index.is_closed());
            if view.leader != Some(self.id()) {
                reads.retain(|read| read.source == Source::AnyLeader);
            }
            if !reads.is_empty() {
                last_started = Instant::now();
                let requests = idle.pop().unwrap_or_default();
                rounds.push(self.round(requests, std::mem::take(&mut reads), leader, view));
            }
        }
    }

    /// Waits until another round may begin beside those in flight. On a short link none may, so
    /// that reads gather.
    async fn room_for_round(&self, in_flight: usize, last_started: Instant) {
        if in_flight == 0 {
            return;
        }
        let round_trip = self.peers.timeouts.round_trip();
        if round_trip < LONG_ROUND_TRIP || in_flight >= ROUNDS_MAX {
            return std::future::pending().await;
        }
        tokio::time::sleep_until(last_started + round_trip / ROUNDS_PER_ROUND_TRIP).await;
    }

    fn id(&self) -> NodeId {
        *self.raft.node_id()
    }

    fn answer(&self, reads: &mut Vec<PendingRead>, index: u64, started: Instant) {
        self.metrics.read_index_us.record_elapsed(started);
        self.metrics.batch_reads.record(reads.len() as u64);
        for read in reads.drain(..) {
            // Sending fails if the reader has given up.
            let _ = read.index.send(index);
        }
    }

    /// One attempt to confirm an index for reads that have begun before it. It ends early when the
    /// leader changes from `view`. An index that the old leader has confirmed by then is still
    /// valid.
    async fn round(
        &self,
        mut requests: PeerRequests,
        mut reads: Vec<PendingRead>,
        mut leader: watch::Receiver<LeaderView>,
        view: LeaderView,
    ) -> EndedRound {
        let started = Instant::now();
        let mut same_leader = leader.clone();
        let confirmation = self.confirm(&mut requests, &view);
        let confirmed = tokio::select! {
            biased;
            confirmed = tokio::time::timeout(CALL_TIMEOUT, confirmation) => confirmed.ok().flatten(),
            _ = same_leader.changed() => None,
        };
        if let Some(index) = confirmed {
            return EndedRound { requests, reads, started, result: RoundResult::Confirmed(index) };
        }

        requests.streams.clear();
        // A follower that has asked this leader asks again by itself, perhaps another one.
        reads.retain(|read| read.source == Source::AnyLeader);
        let result = match tokio::time::timeout(RETRY_AFTER, leader.changed()).await {
            Ok(Err(_)) => RoundResult::RaftStopped,
            Ok(Ok(())) | Err(_) => RoundResult::Failed,
        };
        EndedRound { requests, reads, started, result }
    }

    async fn confirm(&self, requests: &mut PeerRequests, view: &LeaderView) -> Option<u64> {
        // This member's vote counts for the quorum, so it must be known not to be an old one: it
        // votes for a new leader, its disk is put back from a copy, and it confirms the old leader.
        if !self.gate.is_open() {
            return None;
        }
        let leader = view.leader?;
        if leader == self.id() {
            self.confirm_as_leader(requests).await
        } else {
            self.ask_leader(requests, leader, &view.address).await
        }
    }

    /// As a follower: sends this member's vote to the leader, which answers with a confirmed index.
    async fn ask_leader(
        &self,
        requests: &mut PeerRequests,
        leader: NodeId,
        address: &str,
    ) -> Option<u64> {
        let vote = self.votes.current().await?.vote;
        let stream = requests.streams.entry(leader).or_default();
        let response = stream.send(&self.peers, leader, address, &vote).await?;
        response.confirmed.then_some(response.index)
    }

    /// As the leader: asks followers for their votes. Heartbeats are only the fallback, because
    /// each waits for the answer to the one before.
    async fn confirm_as_leader(&self, requests: &mut PeerRequests) -> Option<u64> {
        // A leader that gives way is silent, so that its followers elect another.
        if self.peers.pause.is_silent() {
            return None;
        }
        let state = self.votes.current().await?;
        let Some(index) = state.read_index else {
            // openraft then gives the index of this term's first entry, which the read waits for.
            return self.confirm_by_heartbeats().await;
        };

        requests.choose_followers(self.id(), &state);
        let by_heartbeats = {
            let is_followed =
                self.is_followed(&mut requests.streams, &state.membership, &state.vote);
            let mut is_followed = std::pin::pin!(is_followed.fuse());
            if tokio::time::timeout(PARTNER_WAIT, &mut is_followed).await == Ok(true) {
                return Some(index);
            }
            tokio::select! {
                biased;
                true = is_followed => return Some(index),
                confirmed = self.confirm_by_heartbeats() => confirmed,
            }
        };
        requests.failures += 1;
        by_heartbeats
    }

    /// Whether enough of these peers for a quorum still have this vote.
    async fn is_followed(
        &self,
        streams: &mut BTreeMap<NodeId, PeerStream>,
        membership: &StoredMembership,
        vote: &Vote,
    ) -> bool {
        let mut answers = FuturesUnordered::new();
        for (id, stream) in streams {
            answers.push(async move {
                let address = &membership.get_node(id)?.peer;
                let answer = stream.send(&self.peers, *id, address, vote).await?;
                answer.follows.then_some(*id)
            });
        }

        let mut following = BTreeSet::from([self.id()]);
        while !is_quorum(membership, |id| following.contains(id)) {
            let Some(answer) = answers.next().await else { return false };
            following.extend(answer);
        }
        true
    }

    /// As the leader: a quorum must answer a heartbeat that is sent from now on.
    async fn confirm_by_heartbeats(&self) -> Option<u64> {
        let (read, _) = self.raft.get_read_log_id(ReadPolicy::ReadIndex).await.ok()?;
        Some(read.index())
    }
}
