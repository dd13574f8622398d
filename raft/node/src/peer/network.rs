//! openraft's network: votes, log entries, heartbeats and snapshots on their way to the other
//! members.

use std::future::Future;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, Stream};
use openraft::alias::SnapshotOf;
use openraft::error::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendError, SnapshotResponse, TransferLeaderError,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use raft_proto::peer as pb;
use tokio::time::{Instant, timeout};
use tonic::{Code, Status};

use crate::election::timeouts::CALL_TIMEOUT;
use crate::peer::connections::{Client, Lane, Peers};
use crate::peer::convert;
use crate::peer::followers::BULK_BYTES;
use crate::peer::heartbeat_stream::HeartbeatStream;
use crate::peer::snapshot_sender::SnapshotSender;
use crate::raft::types::{Address, LeaderId, TypeConfig, Vote};
use crate::storage::log::entry::entry_size;
use crate::storage::state::checkpoint::Checkpoint;

/// Makes a [`PeerNetwork`] for each peer.
#[derive(Clone)]
pub(crate) struct PeerNetworkFactory {
    pub(crate) peers: Arc<Peers>,
    pub(crate) snapshots: SnapshotSender,
}

impl PeerNetworkFactory {
    fn network(&self, peer: u64, node: &Address, lane: Lane) -> PeerNetwork {
        PeerNetwork {
            peers: self.peers.clone(),
            snapshots: self.snapshots.clone(),
            peer,
            address: node.peer.clone(),
            lane,
            heartbeats: None,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for PeerNetworkFactory {
    type Network = PeerNetwork;

    /// openraft uses this client for replication and for votes. Votes use the control lane anyway.
    async fn new_client(&mut self, target: u64, node: &Address) -> PeerNetwork {
        self.network(target, node, Lane::Replication)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Address) -> PeerNetwork {
        self.network(target, node, Lane::Control)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &Address) -> PeerNetwork {
        self.network(target, node, Lane::Bulk)
    }
}

/// openraft's client of one peer.
pub(crate) struct PeerNetwork {
    peers: Arc<Peers>,
    snapshots: SnapshotSender,
    peer: u64,
    address: String,
    lane: Lane,
    /// The stream for heartbeats, until it fails.
    heartbeats: Option<HeartbeatStream>,
}

type AppendResult = Result<openraft::raft::AppendResult<TypeConfig>, RPCError<TypeConfig>>;

impl PeerNetwork {
    fn client(&self, lane: Lane) -> Result<Client, Unreachable<TypeConfig>> {
        self.peers.client(self.peer, &self.address, lane).map_err(|e| Unreachable::new(&e))
    }

    fn header(&self) -> Option<pb::Header> {
        self.peers.headers.to(self.peer)
    }

    /// Sends a heartbeat. If the open stream turns out to be broken, a new one is tried once.
    async fn send_heartbeat(&mut self, request: AppendEntriesRequest<TypeConfig>) -> AppendResult {
        let leader = request.vote.leader_id;
        let message = convert::append_request_to_pb(request, self.header());
        loop {
            let is_new = self.heartbeats.is_none();
            let mut stream = match self.heartbeats.take() {
                Some(stream) => stream,
                None => HeartbeatStream::open(self.client(self.lane)?),
            };
            match stream.exchange(&self.peers, self.peer, message.clone()).await {
                Ok(answer) => {
                    let result = self.check_answer(answer, leader)?;
                    self.heartbeats = result.is_ok().then_some(stream);
                    return Ok(result);
                }
                Err(status) if is_new => return Err(self.unreachable(&status)),
                Err(_) => {}
            }
        }
    }

    /// Checks an answer to this leader. A peer that has lost entries has also forgotten its vote.
    /// openraft would take that for a bug of its own, and panic. Here the peer counts as
    /// unreachable until it rejoins as a new member.
    fn check_answer(&self, answer: pb::AppendResponse, leader: LeaderId) -> AppendResult {
        self.check_header(answer.header.as_ref())?;
        let result =
            convert::append_result_from_pb(answer).map_err(|status| self.unreachable(&status))?;
        match &result {
            Ok(upto) => self.peers.set_stored(self.peer, leader, upto.map(|id| id.index)),
            Err(AppendError::Conflict { log_id, .. })
                if self.peers.has_lost_entries(self.peer, leader, log_id.index) =>
            {
                let what = format!(
                    "the disk of the member at {} went back in time: it has lost entries that it had stored, and is left alone until it rejoins with a new id",
                    self.address
                );
                self.peers.stored_logs.set_rolled_back(self.peer);
                self.peers.log_refusal(self.peer, &what);
                return Err(RPCError::Unreachable(Unreachable::from_string(what)));
            }
            Err(_) => {}
        }
        Ok(result)
    }

    async fn request_vote(
        &self,
        request: VoteRequest<TypeConfig>,
        is_pre_vote: bool,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let mut client = self.client(Lane::Control)?;
        let request = convert::vote_request_to_pb(&request, self.header());
        let call = async {
            if is_pre_vote { client.pre_vote(request).await } else { client.vote(request).await }
        };

        // Pre-votes are repeated, and would pile up at a stopped process. A vote takes as long as
        // the voter's disk.
        let limit = if is_pre_vote { CALL_TIMEOUT } else { Duration::MAX };
        let response = timeout(limit, call).await;
        let response = response.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")));
        let response = response.map_err(|status| self.unreachable(&status))?.into_inner();
        self.check_header(response.header.as_ref())?;
        convert::vote_response_from_pb(&response).map_err(|status| self.unreachable(&status))
    }

    fn check_header(&self, header: Option<&pb::Header>) -> Result<(), RPCError<TypeConfig>> {
        self.peers.headers.check(header).map(drop).map_err(|status| self.unreachable(&status))
    }

    fn unreachable(&self, status: &Status) -> RPCError<TypeConfig> {
        if status.code() == Code::FailedPrecondition {
            let what = format!("the peer at {} refuses us: {}", self.address, status.message());
            self.peers.log_refusal(self.peer, &what);
        }
        RPCError::Unreachable(Unreachable::new(status))
    }
}

/// How long replication waits for a peer that cannot be reached: short enough that a restarted peer
/// gets entries soon, and long enough that a dead one costs nothing.
fn backoff() -> impl Iterator<Item = Duration> + Send {
    [5, 10, 20, 40].into_iter().chain(std::iter::repeat(80)).map(Duration::from_millis)
}

impl RaftNetworkV2<TypeConfig> for PeerNetwork {
    type SnapshotData = Checkpoint;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> AppendResult {
        let mut answers =
            self.stream_append(Box::pin(futures::stream::iter([request])), option).await?;
        match answers.next().await {
            Some(result) => result,
            None => Err(RPCError::Network(NetworkError::from_string(
                "the peer ended the stream without an answer",
            ))),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, AppendResult>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        // Only the heartbeat client has this lane.
        if self.lane == Lane::Control {
            let answers =
                futures::stream::unfold((self, input), |(network, mut input)| async move {
                    let request = input.next().await?;
                    Some((network.send_heartbeat(request).await, (network, input)))
                });
            return Box::pin(async move { Ok(answers.boxed()) });
        }

        let header = self.header();
        let peers = self.peers.clone();
        // Each stream belongs to one leader.
        let leader = Arc::new(OnceLock::new());
        let leader_of_requests = leader.clone();
        let mut has_had_entries = false;
        let requests = self.peers.pause.gate(input).map(move |request| {
            leader_of_requests.get_or_init(|| request.vote.leader_id);
            if request.entries.iter().map(entry_size).sum::<usize>() >= BULK_BYTES {
                *peers.followers.bulk_sent.lock() = Some(Instant::now());
            }
            // An empty request after entries only announces their commit. Its answer would repeat
            // the answer to those entries.
            let needs_no_answer = has_had_entries && request.entries.is_empty();
            has_had_entries |= !request.entries.is_empty();
            let lacks_quorum = peers.followers.lacks_quorum.load(Ordering::Relaxed);
            pb::AppendRequest {
                needs_no_answer,
                lacks_quorum,
                ..convert::append_request_to_pb(request, header.clone())
            }
        });

        Box::pin(async move {
            let network = &*self;
            let response = network.client(network.lane)?.append(requests).await;
            let response = response.map_err(|status| network.unreachable(&status))?;
            let answers = response.into_inner().map(move |answer| {
                let answer = answer.map_err(|status| network.unreachable(&status))?;
                let leader = leader.get().ok_or_else(|| {
                    network.unreachable(&Status::internal("a response without a request"))
                })?;
                network.check_answer(answer, *leader)
            });
            Ok(answers.boxed())
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(request, false).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.request_vote(request, true).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, Checkpoint>,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let client = self.client(Lane::Bulk)?;
        let answer = tokio::select! {
            biased;
            closed = cancel => return Err(StreamingError::Closed(closed)),
            answer = self.snapshots.send(self.peer, client, vote, snapshot) => answer,
        };
        // Every failure becomes `Unreachable`, which openraft retries. Other errors would end the
        // Raft core, while this member may still be needed.
        answer.ok_or_else(|| {
            StreamingError::Unreachable(Unreachable::from_string("the snapshot transfer failed"))
        })
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let mut client = self.client(Lane::Control)?;
        let message = convert::transfer_request_to_pb(&request, self.header());
        let response = client.transfer_leader(message).await;
        let response = response.map_err(|status| self.unreachable(&status))?.into_inner();
        self.check_header(response.header.as_ref())?;
        if response.refusal.is_empty() {
            return Ok(Ok(()));
        }

        // openraft does not distinguish the variants of the error. The reason goes to the log.
        tracing::warn!(peer = self.peer, "the chosen successor refuses: {}", response.refusal);
        let expected = request.last_log_id().copied();
        Ok(Err(TransferLeaderError::LogNotFlushed { expected, actual: None }))
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(backoff()))
    }
}
