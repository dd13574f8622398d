//! The gRPC service of the peer protocol. It is open before this member knows its id. Until it is
//! active it answers hello alone, and takes a state that it has asked for.

use std::sync::{Arc, OnceLock};

use raft_membership::Reply;
use raft_proto::peer as pb;
use raft_proto::peer::peer_server::Peer;
use tonic::{Request, Response, Status, Streaming};

use crate::config::NodeConfig;
use crate::membership_check::gate::Gate;
use crate::peer::headers::check_cluster;
use crate::peer::identity::PeerIdentity;
use crate::peer::service::append::AppendStream;
use crate::peer::service::forward::ForwardStream;
use crate::peer::service::handlers::{PeerHandlers, ReadIndexStream};
use crate::peer::state_push::PushPort;
use crate::peer::state_transfer::StateStream;

/// Serves the peer protocol.
#[derive(Clone)]
pub(crate) struct PeerService {
    pub(crate) cluster: String,
    pub(crate) config: Arc<NodeConfig>,
    pub(crate) gate: Arc<Gate>,
    pub(crate) pushes: PushPort,
    /// Set once this member runs.
    pub(crate) handlers: Arc<OnceLock<PeerHandlers>>,
}

impl PeerService {
    /// The handlers of an active member.
    fn handlers(&self) -> Result<&PeerHandlers, Status> {
        let handlers = self.handlers.get().ok_or_else(not_started)?;
        self.gate.check()?;
        Ok(handlers)
    }

    /// The handlers of a member that may follow another.
    fn follower(&self) -> Result<&PeerHandlers, Status> {
        let handlers = self.handlers.get().ok_or_else(not_started)?;
        handlers.check_may_follow()?;
        Ok(handlers)
    }

    fn hello_before_raft(&self, request: &pb::HelloRequest) -> Result<pb::HelloResponse, Status> {
        if let Some(invitation) = self.pushes.invitation(request.from) {
            return Err(invitation);
        }
        let answer = match self.gate.reply().ok_or_else(not_started)? {
            Reply::Empty(birth) => {
                pb::HelloResponse { birth: birth.get(), ..pb::HelloResponse::default() }
            }
            _ => pb::HelloResponse {
                begun: true,
                has_lost_log: true,
                ..pb::HelloResponse::default()
            },
        };
        if request.from != 0 && !self.config.is_first_member(request.from) {
            self.gate.record_caller(&request.peer_address);
        }
        Ok(answer)
    }
}

fn not_started() -> Status {
    Status::unavailable("this member has not started")
}

#[tonic::async_trait]
impl Peer for PeerService {
    type AppendStream = AppendStream;
    type FetchStateStream = StateStream;
    type ForwardStream = ForwardStream;
    type ReadIndexStream = ReadIndexStream;

    async fn append(
        &self,
        request: Request<Streaming<pb::AppendRequest>>,
    ) -> Result<Response<AppendStream>, Status> {
        self.follower()?.append(request).await
    }

    async fn vote(
        &self,
        request: Request<pb::VoteRequest>,
    ) -> Result<Response<pb::VoteResponse>, Status> {
        self.follower()?.vote(request).await
    }

    async fn pre_vote(
        &self,
        request: Request<pb::VoteRequest>,
    ) -> Result<Response<pb::VoteResponse>, Status> {
        self.handlers()?.pre_vote(request).await
    }

    async fn transfer_leader(
        &self,
        request: Request<pb::TransferLeaderRequest>,
    ) -> Result<Response<pb::TransferLeaderResponse>, Status> {
        self.handlers()?.transfer_leader(request).await
    }

    async fn offer_snapshot(
        &self,
        request: Request<pb::SnapshotOffer>,
    ) -> Result<Response<pb::SnapshotProgress>, Status> {
        self.follower()?.offer_snapshot(request).await
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<pb::SnapshotChunk>>,
    ) -> Result<Response<pb::SnapshotInstalled>, Status> {
        self.follower()?.install_snapshot(request).await
    }

    /// Answered with a closed gate too: the asker may be the witness that this member waits for.
    async fn fetch_state(
        &self,
        request: Request<pb::FetchStateRequest>,
    ) -> Result<Response<StateStream>, Status> {
        self.handlers.get().ok_or_else(not_started)?.fetch_state(&request)
    }

    async fn push_state(
        &self,
        request: Request<Streaming<pb::SnapshotChunk>>,
    ) -> Result<Response<pb::PushStateResponse>, Status> {
        self.pushes.receive(request).await?;
        Ok(Response::new(pb::PushStateResponse {}))
    }

    async fn forward(
        &self,
        request: Request<Streaming<pb::ForwardRequest>>,
    ) -> Result<Response<ForwardStream>, Status> {
        self.handlers()?.forward(request).await
    }

    async fn read_index(
        &self,
        request: Request<Streaming<pb::ReadIndexRequest>>,
    ) -> Result<Response<ReadIndexStream>, Status> {
        self.handlers()?.read_index(request).await
    }

    async fn leases(
        &self,
        request: Request<pb::LeasesRequest>,
    ) -> Result<Response<pb::LeasesResponse>, Status> {
        self.handlers()?.leases(request).await
    }

    async fn check_key(
        &self,
        request: Request<pb::CheckKeyRequest>,
    ) -> Result<Response<pb::CheckKeyResponse>, Status> {
        self.handlers()?.check_key(&request)
    }

    async fn deadlines(
        &self,
        request: Request<pb::DeadlinesRequest>,
    ) -> Result<Response<pb::DeadlinesResponse>, Status> {
        self.handlers()?.deadlines(request).await
    }

    async fn hello(
        &self,
        request: Request<pb::HelloRequest>,
    ) -> Result<Response<pb::HelloResponse>, Status> {
        let caller = PeerIdentity::of(&request);
        let request = request.into_inner();
        check_cluster(&self.cluster, request.protocol, &request.cluster)?;
        match self.handlers.get() {
            Some(handlers) => Ok(Response::new(handlers.hello(&request, caller.as_ref()))),
            None => self.hello_before_raft(&request).map(Response::new),
        }
    }

    async fn enlist(
        &self,
        request: Request<pb::EnlistRequest>,
    ) -> Result<Response<pb::EnlistResponse>, Status> {
        let caller = PeerIdentity::of(&request);
        let request = request.into_inner();
        check_cluster(&self.cluster, request.protocol, &request.cluster)?;
        self.handlers()?.enlist(request, caller).await.map(Response::new)
    }

    async fn compare(
        &self,
        request: Request<pb::CompareRequest>,
    ) -> Result<Response<pb::CompareResponse>, Status> {
        self.handlers.get().ok_or_else(not_started)?.compare(request).await
    }

    async fn administer(
        &self,
        request: Request<pb::AdministerRequest>,
    ) -> Result<Response<pb::AdministerResponse>, Status> {
        self.handlers()?.administer(request).await
    }
}
