//! The gRPC service of the peer protocol. It is open before this member knows its id. Until then it answers hello
//! alone.

use std::sync::{Arc, OnceLock};

use api_proto::peer as pb;
use api_proto::peer::peer_server::Peer;
use tonic::{Request, Response, Status, Streaming};

use crate::members::join::Callers;
use crate::peer::headers::check_cluster;
use crate::peer::identity::PeerIdentity;
use crate::service::append::AppendStream;
use crate::service::forward::ForwardStream;
use crate::service::handlers::{PeerHandlers, ReadIndexStream};

/// Serves the peer protocol.
#[derive(Clone)]
pub(crate) struct PeerService {
    pub(crate) cluster: String,
    /// The birth of the data folder, see `members/join.rs`.
    pub(crate) birth: u64,
    pub(crate) callers: Arc<Callers>,
    /// Set once this member runs.
    pub(crate) handlers: Arc<OnceLock<PeerHandlers>>,
}

impl PeerService {
    fn handlers(&self) -> Result<&PeerHandlers, Status> {
        self.handlers.get().ok_or_else(|| Status::unavailable("this member has not started"))
    }
}

#[tonic::async_trait]
impl Peer for PeerService {
    type AppendStream = AppendStream;
    type ForwardStream = ForwardStream;
    type ReadIndexStream = ReadIndexStream;

    async fn append(&self, request: Request<Streaming<pb::AppendRequest>>) -> Result<Response<AppendStream>, Status> {
        self.handlers()?.append(request).await
    }

    async fn vote(&self, request: Request<pb::VoteRequest>) -> Result<Response<pb::VoteResponse>, Status> {
        self.handlers()?.vote(request).await
    }

    async fn pre_vote(&self, request: Request<pb::VoteRequest>) -> Result<Response<pb::VoteResponse>, Status> {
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
        self.handlers()?.offer_snapshot(request).await
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<pb::SnapshotChunk>>,
    ) -> Result<Response<pb::SnapshotInstalled>, Status> {
        self.handlers()?.install_snapshot(request).await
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

    async fn leases(&self, request: Request<pb::LeasesRequest>) -> Result<Response<pb::LeasesResponse>, Status> {
        self.handlers()?.leases(request).await
    }

    async fn deadlines(
        &self,
        request: Request<pb::DeadlinesRequest>,
    ) -> Result<Response<pb::DeadlinesResponse>, Status> {
        self.handlers()?.deadlines(request).await
    }

    async fn hello(&self, request: Request<pb::HelloRequest>) -> Result<Response<pb::HelloResponse>, Status> {
        let caller = PeerIdentity::of(&request);
        let request = request.into_inner();
        check_cluster(&self.cluster, request.protocol, &request.cluster)?;
        let empty = || {
            self.callers.lock().insert(request.from, request.peer_address.clone());
            pb::HelloResponse { birth: self.birth, ..pb::HelloResponse::default() }
        };
        let answer = |handlers: &PeerHandlers| handlers.hello(&request, caller.as_ref(), self.birth);
        Ok(Response::new(self.handlers.get().map_or_else(empty, answer)))
    }

    async fn enlist(&self, request: Request<pb::EnlistRequest>) -> Result<Response<pb::EnlistResponse>, Status> {
        let caller = PeerIdentity::of(&request);
        let request = request.into_inner();
        check_cluster(&self.cluster, request.protocol, &request.cluster)?;
        self.handlers()?.enlist(request, caller).await.map(Response::new)
    }

    async fn compare(&self, request: Request<pb::CompareRequest>) -> Result<Response<pb::CompareResponse>, Status> {
        self.handlers()?.compare(request).await
    }

    async fn administer(
        &self,
        request: Request<pb::AdministerRequest>,
    ) -> Result<Response<pb::AdministerResponse>, Status> {
        self.handlers()?.administer(request).await
    }
}
