//! openraft's network: votes, log entries, heartbeats and snapshots on their way to the other members.

use std::future::Future;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use api_proto::peer as pb;
use futures::StreamExt;
use futures::future::BoxFuture;
use futures::stream::{BoxStream, Stream};
use openraft::alias::SnapshotOf;
use openraft::error::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendError, StreamAppendResult,
    TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use openraft::{OptionalSend, RaftNetworkFactory, RaftNetworkV2};
use raft_state::Keyring;
use tokio::time::{Instant, timeout_at};
use tonic::{Code, Status};

use crate::damage::DamageReporter;
use crate::environment::state_storage::StateStorage;
use crate::log::retention::LogRetention;
use crate::peer::acks::{SendTime, UnansweredRequests};
use crate::peer::connections::{Client, Lane, Peers};
use crate::peer::heartbeat_stream::{HeartbeatAck, HeartbeatStream};
use crate::peer::snapshot_transfer::{self, TransferError};
use crate::peer::{append_delay, convert};
use crate::state::checkpoint::Checkpoint;
use crate::types::{Address, LeaderId, TypeConfig, Vote};

/// How long a heartbeat waits for its own answer when it has an earlier one. Without this wait a stream would stay behind for
/// ever after one late answer, and the leader would never rest. It is far below the time after which openraft gives up.
const CATCH_UP: Duration = Duration::from_millis(5);

/// Makes a [`PeerNetwork`] for each peer.
#[derive(Clone)]
pub(crate) struct PeerNetworkFactory {
    pub(crate) peers: Arc<Peers>,
    pub(crate) snapshot_check: SentSnapshotCheck,
    pub(crate) retention: LogRetention,
}

/// Checks a snapshot that a peer did not accept: the damage may be on this member's disk.
#[derive(Clone)]
pub(crate) struct SentSnapshotCheck {
    pub(crate) damage: DamageReporter,
    pub(crate) storage: Arc<dyn StateStorage>,
    pub(crate) keyring: Arc<dyn Keyring>,
}

impl SentSnapshotCheck {
    /// Logs why a transfer failed, and reports damage of the checkpoint.
    async fn check(&self, error: &TransferError, checkpoint: &Checkpoint) {
        match error {
            TransferError::Unreadable(error) => self.damage.report(format!("its snapshot cannot be read: {error}")),
            TransferError::Damaged(status) => {
                tracing::error!("a peer refuses this member's snapshot: {}", status.message());
                match checkpoint.verify_checkpoint(self.storage.clone(), self.keyring.clone()).await {
                    Ok(_) => tracing::warn!("the snapshot is sound here: it was damaged on its way"),
                    Err(error) => self.damage.report(format!("its snapshot is damaged: {error}")),
                }
            }
            TransferError::Peer(status) => tracing::warn!("sending a snapshot broke off: {status}"),
        }
    }
}

impl PeerNetworkFactory {
    fn network(&self, peer: u64, node: &Address, lane: Lane) -> PeerNetwork {
        PeerNetwork {
            peers: self.peers.clone(),
            snapshot_check: self.snapshot_check.clone(),
            retention: self.retention.clone(),
            peer,
            address: node.peer.clone(),
            lane,
            failures: 0,
            heartbeats: None,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for PeerNetworkFactory {
    type Network = PeerNetwork;

    /// For replication, and for votes too, which use the control lane all the same.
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
    snapshot_check: SentSnapshotCheck,
    retention: LogRetention,
    peer: u64,
    address: String,
    lane: Lane,
    /// How many streams in a row could not be opened.
    failures: usize,
    /// The stream for heartbeats, until it fails.
    heartbeats: Option<HeartbeatStream>,
}

type AppendResult = Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>;

impl PeerNetwork {
    fn client(&self, lane: Lane) -> Result<Client, Unreachable<TypeConfig>> {
        self.peers.client(self.peer, &self.address, lane).map_err(|e| Unreachable::new(&e))
    }

    fn header(&self) -> Option<pb::Header> {
        self.peers.headers.to(self.peer)
    }

    /// Waits after a stream that could not be opened. openraft waits only between requests of one stream.
    async fn back_off(&mut self) {
        if self.lane == Lane::Replication {
            tokio::time::sleep(backoff().nth(self.failures).unwrap_or_default()).await;
            self.failures += 1;
        }
    }

    /// Sends a heartbeat. An open stream may have broken meanwhile: then another one is opened. openraft may drop this
    /// future before there is an answer, and the stream stays.
    async fn send_heartbeat(&mut self, request: AppendEntriesRequest<TypeConfig>) -> AppendResult {
        let leader = request.vote.leader_id;
        self.peers.begin_replication(self.peer, leader);
        let (message, rest_ms) =
            (convert::append_request_to_pb(request, self.header()), self.peers.rest_ms.load(Ordering::Relaxed));
        let message = pb::AppendRequest { heartbeat: true, rest_ms, ..message };
        if self.heartbeats.as_ref().is_some_and(|stream| stream.is_of(leader))
            && let Ok(result) = self.send_on_stream(message.clone()).await
        {
            return Ok(result);
        }
        self.heartbeats = Some(HeartbeatStream::open(self.client(self.lane)?, leader));
        self.send_on_stream(message).await
    }

    /// Sends a heartbeat on the open stream, and takes the latest answer that has arrived. The peer ends the stream
    /// with its first refusal, so then it is dropped.
    async fn send_on_stream(&mut self, message: pb::AppendRequest) -> AppendResult {
        let (now, deadline) = (self.peers.acks.now(), Instant::now() + CATCH_UP);
        let Some(stream) = &mut self.heartbeats else {
            return Err(self.unreachable(&Status::unavailable("no stream is open")));
        };
        let mut ack = match stream.send(message, now) {
            Ok(()) => stream.next().await,
            Err(status) => Err(status),
        };
        let result = loop {
            let is_late = ack.as_ref().is_ok_and(|ack| ack.is_late);
            let result = ack.map_err(|s| self.unreachable(&s)).and_then(|ack| self.take_heartbeat_ack(ack));
            let stream = self.heartbeats.as_mut().filter(|_| is_late && matches!(result, Ok(Ok(_))));
            let Some(stream) = stream else { break result };
            match timeout_at(deadline, stream.next()).await {
                Ok(next) => ack = next,
                Err(_) => break result,
            }
        };
        if !matches!(result, Ok(Ok(_))) {
            self.heartbeats = None;
        }
        result
    }

    fn take_heartbeat_ack(&self, ack: HeartbeatAck) -> AppendResult {
        let received = convert::received_end_from_pb(&ack.answer).map(|end| end.index);
        let allows_rest = convert::allows_rest_from_pb(&ack.answer);
        let result = self.take_answer(ack.answer, Some((ack.leader, ack.sent)))?;
        if allows_rest {
            self.peers.acks.allow_rest(self.peer, ack.leader, ack.sent);
        }
        self.peers.acks.set_received(self.peer, ack.leader, received);
        if ack.is_late && matches!(result, Err(StreamAppendError::Conflict(_))) {
            // openraft would take it for the answer to a later request, after which the peer may have more of the log.
            return Err(self.unreachable(&Status::aborted("a conflict of before")));
        }
        Ok(result)
    }

    /// Takes an answer to a request that was sent as this leader at that time.
    fn take_answer(&self, answer: pb::AppendResponse, request: Option<(LeaderId, SendTime)>) -> AppendResult {
        self.check(answer.header.as_ref())?;
        let end = convert::log_end_from_pb(&answer);
        let mut result = convert::append_result_from_pb(answer).map_err(|s| self.unreachable(&s))?;
        if let (Ok(upto), Some(end), Some((leader, _))) = (&mut result, end, request)
            && Some(end) > *upto
            && self.peers.log_match.has_entry(leader, &end)
        {
            *upto = Some(end);
        }
        self.check_stored(&result)?;
        // A peer that lacks entries follows too.
        if let (Ok(_) | Err(StreamAppendError::Conflict(_)), Some((leader, sent))) = (&result, request) {
            self.peers.acks.record(self.peer, leader, sent);
        }
        Ok(result)
    }

    async fn request_vote(
        &self,
        request: VoteRequest<TypeConfig>,
        is_pre_vote: bool,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        let mut client = self.client(Lane::Control)?;
        if !is_pre_vote {
            self.peers.log_match.set_candidacy(request.vote.leader_id, request.last_log_id);
        }
        let request = convert::vote_request_to_pb(&request, self.header());
        let response = if is_pre_vote { client.pre_vote(request).await } else { client.vote(request).await };
        let response = response.map_err(|s| self.unreachable(&s))?.into_inner();
        self.check(response.header.as_ref())?;
        convert::vote_response_from_pb(&response).map_err(|s| self.unreachable(&s))
    }

    fn check(&self, header: Option<&pb::Header>) -> Result<(), RPCError<TypeConfig>> {
        self.peers.headers.check(header).map(drop).map_err(|s| self.unreachable(&s))
    }

    /// Checks that a peer still has what it had stored. One that lost entries has also forgotten its vote. openraft
    /// would take that for a bug of its own, and panic. Here the peer counts as unreachable until it rejoins as a new
    /// member.
    fn check_stored(&self, result: &StreamAppendResult<TypeConfig>) -> Result<(), RPCError<TypeConfig>> {
        match result {
            Ok(upto) => self.peers.set_stored(self.peer, upto.map(|id| id.index)),
            Err(StreamAppendError::Conflict(at)) if self.peers.has_lost_entries(self.peer, at.index) => {
                let what = format!(
                    "the disk of the member at {} went back in time: it has lost entries that it had stored, and is left alone until it begins anew under another id",
                    self.address
                );
                self.peers.stored_logs.set_rolled_back(self.peer);
                self.peers.log_refusal(self.peer, &what);
                return Err(RPCError::Unreachable(Unreachable::from_string(what)));
            }
            Err(_) => {}
        }
        Ok(())
    }

    fn unreachable(&self, status: &Status) -> RPCError<TypeConfig> {
        if status.code() == Code::FailedPrecondition {
            let what = format!("the peer at {} refuses us: {}", self.address, status.message());
            self.peers.log_refusal(self.peer, &what);
        }
        RPCError::Unreachable(Unreachable::new(status))
    }
}

/// How long replication waits for a peer that cannot be reached: so short that a restarted one gets entries soon, so
/// long that a dead one costs nothing.
fn backoff() -> impl Iterator<Item = Duration> + Send {
    [5, 10, 20, 40].into_iter().chain(std::iter::repeat(80)).map(Duration::from_millis)
}

impl RaftNetworkV2<TypeConfig> for PeerNetwork {
    type SnapshotData = Checkpoint;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse<TypeConfig>, RPCError<TypeConfig>> {
        let answers = self.stream_append(Box::pin(futures::stream::iter([request])), option).await?;
        let first = { answers }.next().await;
        match first {
            Some(result) => result.map(AppendEntriesResponse::from),
            None => Err(RPCError::Network(NetworkError::from_string("the peer ended the stream without an answer"))),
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
        if self.lane == Lane::Control {
            let answers = futures::stream::unfold((self, input), |(network, mut input)| async move {
                let request = input.next().await?;
                Some((network.send_heartbeat(request).await, (network, input)))
            });
            return Box::pin(async move { Ok(answers.boxed()) });
        }
        let (header, peers, peer) = (self.header(), self.peers.clone(), self.peer);
        // Each stream belongs to one leader.
        let sent = Arc::new((UnansweredRequests::default(), OnceLock::new()));
        let sending = sent.clone();
        let (progress, subscription) = (append_delay::Progress::default(), peers.follower_requests.subscribe(peer));
        let input = Box::pin(append_delay::coalesce(input, progress.clone(), subscription));
        let mut has_had_entries = false;
        let requests = self.peers.pause.gate(input).map(move |request| {
            let leader = *sending.1.get_or_init(|| request.vote.leader_id);
            peers.begin_replication(peer, leader);
            sending.0.push(peers.acks.now());
            // The answer to the last entries says all that the answer to their commit would.
            let needs_no_answer = has_had_entries && request.entries.is_empty();
            has_had_entries |= !request.entries.is_empty();
            pb::AppendRequest { needs_no_answer, ..convert::append_request_to_pb(request, header.clone()) }
        });
        Box::pin(async move {
            let mut client = self.client(self.lane)?;
            let response = match client.append(requests).await {
                Ok(response) => response,
                Err(status) => {
                    self.back_off().await;
                    return Err(self.unreachable(&status));
                }
            };
            self.failures = 0;
            let network = &*self;
            let answers = response.into_inner().map(move |answer| {
                let answer = answer.map_err(|s| network.unreachable(&s))?;
                let request = sent.1.get().copied().zip(sent.0.pop(answer.skipped));
                let result = network.take_answer(answer, request)?;
                Ok(result.map(|end| progress.acknowledge(end)))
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
        let checkpoint = snapshot.snapshot.clone();
        let retained = self.retention.keep_after(snapshot.meta.last_log_id.map_or(0, |last| last.index));
        let send = async move {
            let sent = snapshot_transfer::send(client, self.header(), &self.peers.headers, vote, snapshot).await;
            if let Err(error) = &sent {
                self.snapshot_check.check(error, &checkpoint).await;
            }
            if sent.is_ok() {
                retained.drop_later();
            }
            // `Unreachable` in any case, which openraft tries again: other errors would end the Raft core, while this
            // member may still be needed.
            sent.map_err(|_| StreamingError::Unreachable(Unreachable::from_string("the snapshot did not get through")))
        };
        tokio::select! {
            biased;
            closed = cancel => Err(StreamingError::Closed(closed)),
            sent = send => sent,
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let mut client = self.client(Lane::Control)?;
        let message = convert::transfer_request_to_pb(&request, self.header());
        let response = client.transfer_leader(message).await.map_err(|s| self.unreachable(&s))?.into_inner();
        self.check(response.header.as_ref())?;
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
