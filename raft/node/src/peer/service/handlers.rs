//! The handlers of the peer protocol: what a running member answers.

use std::sync::Arc;
use std::time::Duration;

use futures::stream::{self, BoxStream, StreamExt};
use openraft::async_runtime::watch::WatchReceiver;
use raft_proto::peer as pb;
use raft_state::store::MemberKind;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tonic::{Request, Response, Status, Streaming};

use crate::election::voter::{Event, Voter};
use crate::maintenance::consistency_check::HashResponder;
use crate::members::admin::{AdminClient, AdminError};
use crate::membership_check::facts;
use crate::peer::address_book::address_from;
use crate::peer::convert;
use crate::peer::headers::MessageHeaders;
use crate::peer::identity::PeerIdentity;
use crate::peer::service::append::{self, AppendContext, AppendStream};
use crate::peer::service::forward::{self, ForwardContext, ForwardStream};
use crate::peer::service::read_index::ReadIndexHandler;
use crate::peer::snapshot_transfer::SnapshotReceiver;
use crate::peer::state_transfer::{StateSender, StateStream};
use crate::peer::stored_logs::stored_entries;
use crate::raft::{Raft, raft_stopped};
use crate::requests::leases::request::LeaseQueue;
use crate::requests::propose::batch::QueuedProposal;
use crate::requests::propose::key_check;
use crate::requests::propose::manager_window::ManagerWindow;
use crate::requests::read::pair::VoteCache;
use crate::requests::read::read_index::ReadIndexQueue;

/// Answers the requests of other members.
pub(crate) struct PeerHandlers {
    pub(crate) append: AppendContext,
    pub(crate) voter: Arc<Voter>,
    /// Where forwarded proposals go.
    pub(crate) batch: mpsc::UnboundedSender<QueuedProposal>,
    pub(crate) manager_window: Arc<ManagerWindow>,
    pub(crate) read_index: ReadIndexQueue,
    pub(crate) votes: VoteCache,
    pub(crate) leases: LeaseQueue,
    pub(crate) snapshots: SnapshotReceiver,
    pub(crate) states: StateSender,
    pub(crate) admin: AdminClient,
    pub(crate) responder: Arc<HashResponder>,
    /// Whether this is a first member. Then the cluster may not be formed yet.
    pub(crate) is_first_member: bool,
    /// Whether it had entries at its start. Raft's metrics show them a moment later.
    pub(crate) had_entries: bool,
    /// The birth of the data directory.
    pub(crate) birth: u64,
}

/// Answers to requests for a read index.
pub(crate) type ReadIndexStream = BoxStream<'static, Result<pb::ReadIndexResponse, Status>>;

impl PeerHandlers {
    fn raft(&self) -> &Raft {
        &self.append.member.raft
    }

    fn headers(&self) -> &MessageHeaders {
        &self.append.member.peers.headers
    }

    /// Checks the header of a call with one message, and returns the sender.
    fn sender<T>(&self, request: &Request<T>, header: Option<&pb::Header>) -> Result<u64, Status> {
        self.headers().of_call(request).check(header)
    }

    pub(crate) fn check_may_follow(&self) -> Result<(), Status> {
        self.append.member.gate.check_follower(&self.raft().metrics().borrow_watched())
    }

    pub(crate) async fn append(
        &self,
        request: Request<Streaming<pb::AppendRequest>>,
    ) -> Result<Response<AppendStream>, Status> {
        Ok(Response::new(append::answers(self.append.clone(), request)))
    }

    pub(crate) async fn vote(
        &self,
        request: Request<pb::VoteRequest>,
    ) -> Result<Response<pb::VoteResponse>, Status> {
        let from = self.sender(&request, request.get_ref().header.as_ref())?;
        let request = request.into_inner();
        let answer = self.voter.vote(convert::vote_request_from_pb(&request)?).await?;
        Ok(Response::new(convert::vote_response_to_pb(&answer, self.headers().to(from))))
    }

    pub(crate) async fn pre_vote(
        &self,
        request: Request<pb::VoteRequest>,
    ) -> Result<Response<pb::VoteResponse>, Status> {
        let from = self.sender(&request, request.get_ref().header.as_ref())?;
        let request = convert::vote_request_from_pb(request.get_ref())?;
        let answer = self.voter.pre_vote(request).await?;
        Ok(Response::new(convert::vote_response_to_pb(&answer, self.headers().to(from))))
    }

    pub(crate) async fn transfer_leader(
        &self,
        request: Request<pb::TransferLeaderRequest>,
    ) -> Result<Response<pb::TransferLeaderResponse>, Status> {
        let from = self.sender(&request, request.get_ref().header.as_ref())?;
        let request = convert::transfer_request_from_pb(request.get_ref())?;
        self.voter.notify(Event::OtherStands);

        // The transfer runs in a task of its own, because the leader may stop waiting before this
        // member has the log that the request names.
        let raft = self.raft().clone();
        let transfer = tokio::spawn(async move { raft.handle_transfer_leader(request).await });
        let answer = transfer.await.map_err(raft_stopped)?.map_err(raft_stopped)?;
        let refusal = answer.err().map(|e| e.to_string()).unwrap_or_default();
        Ok(Response::new(pb::TransferLeaderResponse { header: self.headers().to(from), refusal }))
    }

    pub(crate) fn check_key(
        &self,
        request: &Request<pb::CheckKeyRequest>,
    ) -> Result<Response<pb::CheckKeyResponse>, Status> {
        let header = self.headers().to(self.sender(request, request.get_ref().header.as_ref())?);
        let has_key = key_check::has_key(&*self.append.member.config.keyring, request.get_ref());
        Ok(Response::new(pb::CheckKeyResponse { header, has_key }))
    }

    pub(crate) async fn offer_snapshot(
        &self,
        request: Request<pb::SnapshotOffer>,
    ) -> Result<Response<pb::SnapshotProgress>, Status> {
        let from = self.sender(&request, request.get_ref().header.as_ref())?;
        let offer = request.into_inner();
        let vote = self.raft().metrics().borrow_watched().vote;
        let header = self.headers().to(from);

        // A deposed leader gets only the vote, from which it learns that it is deposed.
        let is_deposed = convert::vote_from_pb(offer.leader.as_ref())? < vote;
        let held =
            if is_deposed { Vec::new() } else { self.snapshots.offer(offer.meta.as_ref()).await? };
        let vote = Some(convert::vote_to_pb(&vote));
        Ok(Response::new(pb::SnapshotProgress { header, held, vote }))
    }

    pub(crate) async fn install_snapshot(
        &self,
        request: Request<Streaming<pb::SnapshotChunk>>,
    ) -> Result<Response<pb::SnapshotInstalled>, Status> {
        let headers = self.headers().of_call(&request);
        let (from, vote, snapshot) = self.snapshots.receive(&headers, request.into_inner()).await?;
        let installed =
            self.raft().install_full_snapshot(vote, snapshot).await.map_err(raft_stopped)?;
        let header = self.headers().to(from);
        Ok(Response::new(pb::SnapshotInstalled {
            header,
            vote: Some(convert::vote_to_pb(&installed.vote)),
        }))
    }

    pub(crate) fn fetch_state(
        &self,
        request: &Request<pb::FetchStateRequest>,
    ) -> Result<Response<StateStream>, Status> {
        let chunks = self.states.send(&self.headers().of_call(request), request.get_ref())?;
        Ok(Response::new(chunks.map(Ok).boxed()))
    }

    pub(crate) async fn forward(
        &self,
        request: Request<Streaming<pb::ForwardRequest>>,
    ) -> Result<Response<ForwardStream>, Status> {
        let context = ForwardContext {
            headers: self.headers().of_call(&request),
            batch: self.batch.clone(),
            manager_window: self.manager_window.clone(),
        };
        Ok(Response::new(forward::answers(context, request.into_inner())))
    }

    pub(crate) async fn read_index(
        &self,
        request: Request<Streaming<pb::ReadIndexRequest>>,
    ) -> Result<Response<ReadIndexStream>, Status> {
        let handler = Arc::new(ReadIndexHandler {
            votes: self.votes.clone(),
            headers: self.headers().of_call(&request),
            queue: self.read_index.clone(),
        });
        let answers = stream::try_unfold(
            (request.into_inner(), handler),
            |(mut requests, handler)| async move {
                let Some(request) = requests.message().await? else { return Ok(None) };
                Ok(Some((handler.answer(request).await?, (requests, handler))))
            },
        );
        Ok(Response::new(answers.boxed()))
    }

    pub(crate) async fn leases(
        &self,
        request: Request<pb::LeasesRequest>,
    ) -> Result<Response<pb::LeasesResponse>, Status> {
        let header = self.headers().to(self.sender(&request, request.get_ref().header.as_ref())?);
        let request = request.into_inner();
        let timeout = Duration::from_millis(u64::from(request.timeout_ms));

        let renewed = lease_times(&self.leases, request.renew, true, timeout);
        let asked = lease_times(&self.leases, request.ask, false, timeout);
        let (Some(renewed), Some(asked)) = tokio::join!(renewed, asked) else {
            return Ok(Response::new(pb::LeasesResponse {
                header,
                ..pb::LeasesResponse::default()
            }));
        };
        Ok(Response::new(pb::LeasesResponse { header, confirmed: true, renewed, asked }))
    }

    pub(crate) async fn deadlines(
        &self,
        request: Request<pb::DeadlinesRequest>,
    ) -> Result<Response<pb::DeadlinesResponse>, Status> {
        let header = self.headers().to(self.sender(&request, request.get_ref().header.as_ref())?);
        let request = request.into_inner();
        let leader = convert::vote_from_pb(request.leader.as_ref())?.leader_id;

        let is_fetch = request.update.is_none();
        let is_applied = match request.update {
            Some(update) => self.leases.copy.apply(update).await,
            None => false,
        };

        // The vote is read after an update and before a fetch, so that a new leader gets every
        // update that was accepted from the last one.
        let vote = self.votes.current().await.map(|state| state.vote.leader_id);
        let follows = vote == Some(leader);
        let copy = if is_fetch && follows { Some(self.leases.copy.whole().await) } else { None };
        Ok(Response::new(pb::DeadlinesResponse { header, accepted: is_applied && follows, copy }))
    }

    pub(crate) fn hello(
        &self,
        request: &pb::HelloRequest,
        caller: Option<&PeerIdentity>,
    ) -> pb::HelloResponse {
        let from = request.from;
        let id = self.headers().id;
        let addresses = &self.admin.peers.addresses;
        let removed = self.headers().removed_ids.contains(from);

        if let Some(caller) = caller.filter(|caller| !caller.validity.is_valid()) {
            self.headers().revocations.hear_return(&caller.certificate, from);
            // Enough for a removed master to end, or to ask for an id and be told why it gets none.
            return pb::HelloResponse {
                formed: true,
                begun: true,
                removed,
                id,
                ..pb::HelloResponse::default()
            };
        }

        // A member without data says hello under an id that is no longer its own. So a caller that
        // fails this check is answered too.
        let is_genuine =
            caller.is_none_or(|caller| caller.check(from, &self.headers().revocations).is_ok());
        if is_genuine && from != id && !removed {
            let seen = caller.and_then(|caller| address_from(caller.ip?, &request.peer_address));
            if let Some(seen) = &seen {
                addresses.report(from, seen);
            }
            // The address that the member itself reports comes last, and so is tried first.
            addresses.report(from, &request.peer_address);
        }

        let metrics = self.raft().metrics().borrow_watched().clone();
        let logs = &self.admin.peers.stored_logs;
        // A leader knows more than it has told the others.
        logs.update(stored_entries(&metrics));
        let stored = logs.stored(from);
        if is_genuine && (1..stored.entries).contains(&request.entries) {
            logs.set_rolled_back(from);
            let what = format!("member {from} rejoins with a new id: its disk went back in time");
            self.admin.peers.log_refusal(from, &what);
        }

        let membership = metrics.membership_config.membership();
        if from != 0 && from != id && !removed && membership.get_node(&from).is_none() {
            self.append.member.gate.record_caller(&request.peer_address);
        }

        let masters = facts::masters(membership, id, addresses)
            .into_iter()
            .filter(|(master, _)| master.get() != from);
        let is_committed =
            metrics.committed_membership_config.membership().nodes().next().is_some();
        pb::HelloResponse {
            birth: self.birth,
            formed: is_committed || !self.is_first_member,
            yours: membership.get_node(&from).map_or(0, |address| address.birth),
            removed,
            begun: membership.nodes().next().is_some() || self.had_entries || !self.is_first_member,
            has_lost_log: false,
            lineage: facts::lineage(&self.append.member),
            stored: stored.entries,
            stored_by: Some(convert::ballot_to_pb(stored.leader)),
            vote: Some(convert::vote_to_pb(&metrics.vote)),
            last: self
                .raft()
                .data_metrics()
                .borrow_watched()
                .last_log
                .as_ref()
                .map(convert::log_id_to_pb),
            masters: masters
                .map(|(id, address)| pb::PeerAddress { id: id.get(), address })
                .collect(),
            founder_birth: self.headers().founder_birth(from),
            id,
            names: membership
                .nodes()
                .map(|(id, known)| pb::MemberName { id: *id, name: known.name.clone() })
                .collect(),
            others: addresses
                .reached()
                .into_iter()
                .map(|(id, address)| pb::PeerAddress { id, address })
                .collect(),
        }
    }

    /// Adds the caller as a member. A refusal in the answer is temporary; `PERMISSION_DENIED` is
    /// final.
    pub(crate) async fn enlist(
        &self,
        request: pb::EnlistRequest,
        caller: Option<PeerIdentity>,
    ) -> Result<pb::EnlistResponse, Status> {
        let gate = self.headers().levels.check_peer(request.level);
        gate.map_err(|refusal| Status::permission_denied(refusal.message()))?;

        let member = request.member.unwrap_or_default();
        let member = convert::address_from_pb(&member).member(0, false);
        let deadline = Instant::now() + Duration::from_millis(u64::from(request.timeout_ms));
        let not_yet = |error: AdminError| pb::EnlistResponse { id: 0, refusal: error.to_string() };

        if let Some(PeerIdentity { certificate, is_named, .. }) = caller {
            let own = &certificate.user;
            let name = &member.name;
            let is_replica = member.kind == MemberKind::Replica;
            if (is_named && own != name) || !certificate.is_for_kind(is_replica) {
                let why = format!("the certificate of {own} is not that of a member like {name}");
                return Err(Status::permission_denied(why));
            }
            match self.admin.rejoin_refusal(&certificate, &member.peer_address, deadline).await {
                Ok(None) => {}
                Ok(Some(refusal)) => return Err(Status::permission_denied(refusal.to_string())),
                Err(error) => return Ok(not_yet(error)),
            }
        }

        let added = self.admin.add(&member, deadline).await;
        Ok(added.map_or_else(not_yet, |id| pb::EnlistResponse { id, refusal: String::new() }))
    }

    pub(crate) async fn compare(
        &self,
        request: Request<pb::CompareRequest>,
    ) -> Result<Response<pb::CompareResponse>, Status> {
        let header = self.headers().to(self.sender(&request, request.get_ref().header.as_ref())?);
        let request = request.into_inner();

        let gate = &self.append.member.gate;
        let logs = &self.admin.peers.stored_logs;
        let reported = request.logs.iter();
        logs.update(
            reported.map(|log| (log.id, convert::position_from_pb(log.entries, log.stored_by))),
        );
        // A disk can go back in time under a running process, as in a VM that is resumed from a
        // snapshot.
        let stored = logs.stored(self.headers().id);
        if self.responder.applied.borrow().index + 1 < stored.entries {
            gate.record_request(stored);
        }
        self.check_may_follow()?;

        if request.term < self.raft().metrics().borrow_watched().current_term {
            return Err(Status::unavailable("the sender is a deposed leader"));
        }
        Ok(Response::new(self.responder.respond(&request, header).await))
    }

    pub(crate) async fn administer(
        &self,
        request: Request<pb::AdministerRequest>,
    ) -> Result<Response<pb::AdministerResponse>, Status> {
        let header = self.headers().to(self.sender(&request, request.get_ref().header.as_ref())?);
        let request = request.into_inner();
        let order =
            request.order.ok_or_else(|| Status::invalid_argument("the admin request is empty"))?;
        let result = Some(self.admin.handler.handle(order).await);
        Ok(Response::new(pb::AdministerResponse { header, result }))
    }
}

async fn lease_times(
    leases: &LeaseQueue,
    ids: Vec<i64>,
    renew: bool,
    timeout: Duration,
) -> Option<Vec<pb::LeaseTime>> {
    if ids.is_empty() {
        return Some(Vec::new());
    }
    let times = tokio::time::timeout(timeout, leases.request(ids, renew, true)).await.ok()?.ok()?;
    Some(times.into_iter().map(convert::lease_time_to_pb).collect())
}
