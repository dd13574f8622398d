//! Request dispatch: from the path of a request to the method that answers it.

use std::fmt;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use api_memory::{MemoryStage, Reservation, STREAM_BYTES};
use api_proto::etcd::etcdserverpb as pb;
use bytes::Bytes;
use futures::FutureExt;
use futures::future::BoxFuture;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{Request, Response};
use http_body_util::BodyExt;
use panic_boundary::{Panic, Part, contain_future};
use prost::Message;

use crate::EtcdApi;
use crate::api::{ACCOUNT, KV_TIMEOUT, while_connected};
use crate::auth::Caller;
use crate::gateway;
use crate::grpc::{self, Body, FrameStream, LazyMessage};
use crate::health::HealthCheckRequest;
use crate::status::{Code, Status};

/// Paths of the most frequent calls, whose futures are small and not boxed.
const PUT: &str = "/etcdserverpb.KV/Put";
const RANGE: &str = "/etcdserverpb.KV/Range";
pub(crate) const TXN: &str = "/etcdserverpb.KV/Txn";

/// How often a long message is copied: into the command, into the log entry, and on the way to
/// another member.
const MESSAGE_COPIES: usize = 3;

fn error_response(is_grpc: bool, status: &Status) -> Response<Body> {
    if is_grpc { grpc::status_response(status) } else { gateway::error_response(status) }
}

impl EtcdApi {
    /// Answers a request: gRPC by its content type, the JSON gateway or an HTTP endpoint by its
    /// path.
    pub async fn call<B>(self: Arc<Self>, request: Request<B>) -> Response<Body>
    where
        B: http_body::Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: fmt::Display,
    {
        let is_grpc = is_grpc(&request);
        let (parts, body) = request.into_parts();

        // Renewals and health checks do not wait for memory.
        let path = parts.uri.path();
        let is_urgent = path.ends_with("/LeaseKeepAlive")
            || path.ends_with("/keepalive")
            || path.ends_with("Health/Watch");
        let account = self.account_of(&parts);
        let paced = |body: Body| if is_urgent { body } else { body.paced(&account) };

        if is_grpc {
            return self.clone().grpc_call(parts, body).await.map(paced);
        }
        if gateway::is_gateway(path) {
            let body = body.map_err(|error| error.to_string()).boxed_unsync();
            return self.clone().gateway(parts, body).await.map(paced);
        }
        let query = parts.uri.query().unwrap_or_default();
        Box::pin(self.http_endpoint(parts.uri.path(), query)).await
    }

    /// Answers a gRPC call after checking the caller's permissions.
    pub(crate) async fn grpc_call<B>(self: Arc<Self>, parts: Parts, body: B) -> Response<Body>
    where
        B: http_body::Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: fmt::Display,
    {
        let call = self.calls.start(parts.uri.path());
        let account = self.account_of(&parts);
        let response = if self.is_auth_enabled() {
            ACCOUNT.scope(account, Box::pin(self.guarded(parts, body))).await
        } else {
            ACCOUNT.scope(account, self.dispatch(parts, body)).await
        };
        match call {
            Some(call) => call.finish(response),
            None => response,
        }
    }

    /// Answers a gRPC call whose permissions are checked. Streams check each of their requests
    /// themselves.
    pub(crate) async fn dispatch<B>(self: Arc<Self>, parts: Parts, body: B) -> Response<Body>
    where
        B: http_body::Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: fmt::Display,
    {
        let needs_leader = grpc::require_leader(&parts.headers);
        if needs_leader && !self.store_status().borrow().ready {
            return grpc::status_response(&Status::NO_LEADER);
        }

        let timeout = grpc::timeout(&parts.headers);
        let deadline =
            Instant::now() + timeout.map_or(KV_TIMEOUT, |timeout| timeout.min(KV_TIMEOUT));
        let status = &self.headers.status;
        let result = match parts.uri.path() {
            PUT => {
                return grpc::lazy_response(
                    while_connected(status, self.call_put(body, deadline)).await,
                );
            }
            RANGE => while_connected(status, self.call_range(body, deadline)).await,
            TXN => {
                return grpc::lazy_response(
                    while_connected(status, self.call_txn(body, deadline)).await,
                );
            }
            path => {
                Box::pin(self.call_other(path, body, needs_leader, timeout, Caller::of(&parts)))
                    .await
            }
        };
        result.unwrap_or_else(|status| grpc::status_response(&status))
    }

    /// The response of a stream, which also ends when the API stops.
    pub(crate) fn stream(&self, source: Box<dyn FrameStream>) -> Response<Body> {
        let mut stopping = self.stopping();
        let stopped = async move {
            if stopping.wait_for(|stopping| *stopping).await.is_err() {
                std::future::pending::<()>().await;
            }
        };
        let open = self.account().count(MemoryStage::Open, STREAM_BYTES);
        grpc::stream_response(Box::new(UntilStopped {
            source,
            stopped: Box::pin(stopped),
            _open: open,
        }))
    }

    /// The future that a call must await while this member catches up after its start, before the
    /// caller is identified: in an old state, authentication may be off and a certificate not
    /// revoked. The future yields an error response if catching up takes too long.
    pub fn hold<B>(
        self: &Arc<Self>,
        request: &Request<B>,
    ) -> Option<BoxFuture<'static, Option<Response<Body>>>> {
        if !self.headers.status.borrow().is_catching_up {
            return None;
        }

        let path = request.uri().path();
        let is_grpc = is_grpc(request);
        let is_call = if is_grpc {
            !path.starts_with("/grpc.health.v1.Health/")
        } else {
            gateway::is_gateway(path)
        };
        if !is_call {
            return None;
        }

        let api = self.clone();
        let mut status = self.store_status();
        let (deadline, failure) = if grpc::require_leader(request.headers()) {
            (Instant::now(), Status::NO_LEADER)
        } else {
            (crate::api::deadline(grpc::timeout(request.headers())), Status::TIMEOUT)
        };
        let held = async move {
            let caught_up = tokio::time::timeout_at(
                deadline.into(),
                status.wait_for(|status| !status.is_catching_up),
            );
            let has_caught_up = matches!(caught_up.await, Ok(Ok(_)));
            api.auth.expire();
            api.has_alarm.expire();
            if has_caught_up { None } else { Some(error_response(is_grpc, &failure)) }
        };
        Some(held.boxed())
    }

    /// The response to a client that may not use this API.
    pub fn deny<B>(request: &Request<B>) -> Response<Body> {
        error_response(is_grpc(request), &Status::PERMISSION_DENIED)
    }

    /// The response to a call that panicked.
    pub fn panicked(is_grpc: bool, panic: Panic) -> Response<Body> {
        error_response(is_grpc, &Status::from(panic))
    }

    /// Reads the message of a unary call. For a long message, it also waits for memory to work on
    /// it.
    async fn read_message<B>(
        &self,
        path: &str,
        body: B,
        deadline: Instant,
    ) -> Result<(RawMessage, Option<Reservation>), Status>
    where
        B: http_body::Body<Data = Bytes> + Unpin,
        B::Error: fmt::Display,
    {
        let (message, mut room) =
            grpc::unary(body, self.settings.message_max(), &self.account()).await?;
        if room.is_some() {
            let decoded_bytes = if path == TXN { self.decoded_txn_bytes(&message)? } else { 0 };
            let bytes = decoded_bytes + (1 + MESSAGE_COPIES) * message.len();
            room =
                Some(Box::pin(self.account().reserve(MemoryStage::Work, bytes, deadline)).await?);
        }
        Ok((RawMessage(message), room))
    }

    async fn call_put<B>(&self, body: B, deadline: Instant) -> Result<LazyMessage, Status>
    where
        B: http_body::Body<Data = Bytes> + Unpin,
        B::Error: fmt::Display,
    {
        let (message, _work) = self.read_message(PUT, body, deadline).await?;
        self.put(message.parse()?, deadline).await
    }

    async fn call_range<B>(
        self: &Arc<Self>,
        body: B,
        deadline: Instant,
    ) -> Result<Response<Body>, Status>
    where
        B: http_body::Body<Data = Bytes> + Unpin,
        B::Error: fmt::Display,
    {
        let (message, _room) =
            grpc::unary(body, self.settings.message_max(), &self.account()).await?;
        let request: pb::RangeRequest = grpc::decode(message)?;
        if request.range_end.is_empty() {
            return Ok(grpc::lazy_response(self.range(request, deadline).await));
        }

        // A long range gets a task of its own: the task of the connection has other calls to serve.
        let api = self.clone();
        let range = ACCOUNT.scope(self.account(), async move {
            grpc::lazy_response(api.range(request, deadline).await)
        });
        let answer = tokio::spawn(contain_future(Part::Request, range)).await;
        Ok(answer.map_err(Status::internal)??)
    }

    async fn call_txn<B>(&self, body: B, deadline: Instant) -> Result<LazyMessage, Status>
    where
        B: http_body::Body<Data = Bytes> + Unpin,
        B::Error: fmt::Display,
    {
        let (message, _work) = self.read_message(TXN, body, deadline).await?;
        self.txn(message.parse()?, deadline).await
    }

    async fn call_other<B>(
        self: &Arc<Self>,
        path: &str,
        body: B,
        needs_leader: bool,
        timeout: Option<Duration>,
        caller: Caller,
    ) -> Result<Response<Body>, Status>
    where
        B: http_body::Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: fmt::Display,
    {
        let deadline = crate::api::deadline(timeout);
        let Some((service, method)) = path.strip_prefix('/').and_then(|path| path.split_once('/'))
        else {
            return Err(Status::unknown_method("", path));
        };

        // These calls can stay open for ever.
        let _open = match method {
            "Watch" | "LeaseKeepAlive" | "Lock" | "Campaign" | "Observe" => {
                Some(self.account().open(STREAM_BYTES)?)
            }
            _ => None,
        };
        match (service, method) {
            ("etcdserverpb.Watch", "Watch") => {
                return Ok(self.stream(self.watch(body, needs_leader, caller)));
            }
            ("etcdserverpb.Lease", "LeaseKeepAlive") => {
                return Ok(self.stream(self.lease_keep_alive(body, needs_leader, caller)));
            }
            _ => {}
        }

        let (message, _work) = self.read_message(path, body, deadline).await?;
        let call: BoxFuture<'_, Result<Response<Body>, Status>> = match service {
            "etcdserverpb.KV" => Box::pin(self.kv_call(method, message, deadline)),
            "etcdserverpb.Lease" => Box::pin(self.lease_call(method, message, deadline)),
            "etcdserverpb.Cluster" => Box::pin(self.cluster_call(method, message, deadline)),
            "etcdserverpb.Maintenance" => {
                Box::pin(self.maintenance_call(method, message, deadline))
            }
            "etcdserverpb.Auth" => Box::pin(self.auth_call(method, message, deadline)),
            "v3lockpb.Lock" => Box::pin(self.lock_call(method, message, timeout)),
            "v3electionpb.Election" => Box::pin(self.election_call(method, message, timeout)),
            "grpc.health.v1.Health" => Box::pin(async move { self.health_call(method, &message) }),
            _ => return Err(Status::unknown_method(service, method)),
        };
        call.await
    }

    async fn kv_call(
        &self,
        method: &str,
        message: RawMessage,
        deadline: Instant,
    ) -> Result<Response<Body>, Status> {
        match method {
            "DeleteRange" => {
                Ok(grpc::lazy_response(self.delete_range(message.parse()?, deadline).await))
            }
            "Compact" => unary(self.compact(message.parse()?, deadline).await),
            "RangeStream" => self
                .range_stream(message.parse()?, deadline)
                .await
                .map(|pieces| self.stream(pieces)),
            _ => Err(Status::unknown_method("etcdserverpb.KV", method)),
        }
    }

    async fn lease_call(
        &self,
        method: &str,
        message: RawMessage,
        deadline: Instant,
    ) -> Result<Response<Body>, Status> {
        match method {
            "LeaseGrant" => unary(self.lease_grant(message.parse()?, deadline).await),
            "LeaseRevoke" => unary(self.lease_revoke(message.parse()?, deadline).await),
            "LeaseTimeToLive" => unary(self.lease_time_to_live(message.parse()?, deadline).await),
            "LeaseLeases" => unary(self.lease_leases(deadline).await),
            _ => Err(Status::unknown_method("etcdserverpb.Lease", method)),
        }
    }

    async fn cluster_call(
        &self,
        method: &str,
        message: RawMessage,
        deadline: Instant,
    ) -> Result<Response<Body>, Status> {
        match method {
            "MemberList" => unary(self.member_list(message.parse()?, deadline).await),
            "MemberAdd" => unary(self.member_add(message.parse()?, deadline).await),
            "MemberRemove" => unary(self.member_remove(message.parse()?, deadline).await),
            "MemberUpdate" => unary(self.member_update(message.parse()?, deadline).await),
            "MemberPromote" => unary(self.member_promote(message.parse()?, deadline).await),
            _ => Err(Status::unknown_method("etcdserverpb.Cluster", method)),
        }
    }

    async fn maintenance_call(
        &self,
        method: &str,
        message: RawMessage,
        deadline: Instant,
    ) -> Result<Response<Body>, Status> {
        match method {
            "Status" => unary(Ok(self.status())),
            "Hash" => unary(Ok(self.hash())),
            "HashKV" => unary(self.hash_kv(message.parse()?, deadline).await),
            "Alarm" => unary(self.alarm(message.parse()?, deadline).await),
            "Defragment" => unary(self.defragment().await),
            "Snapshot" => Ok(self.stream(self.snapshot(deadline).await?)),
            "MoveLeader" => unary(self.move_leader(message.parse()?, deadline).await),
            "Downgrade" => unary(self.downgrade(&message.parse()?)),
            _ => Err(Status::unknown_method("etcdserverpb.Maintenance", method)),
        }
    }

    /// Locks and elections wait until the client's own timeout, which is not capped as for other
    /// calls.
    async fn lock_call(
        self: &Arc<Self>,
        method: &str,
        message: RawMessage,
        timeout: Option<Duration>,
    ) -> Result<Response<Body>, Status> {
        match method {
            "Lock" => unary(self.lock(message.parse()?, timeout).await.map_err(client_error)),
            "Unlock" => unary(self.unlock(message.parse()?).await.map_err(client_error)),
            _ => Err(Status::unknown_method("v3lockpb.Lock", method)),
        }
    }

    async fn election_call(
        self: &Arc<Self>,
        method: &str,
        message: RawMessage,
        timeout: Option<Duration>,
    ) -> Result<Response<Body>, Status> {
        match method {
            "Campaign" => {
                unary(self.campaign(message.parse()?, timeout).await.map_err(client_error))
            }
            "Proclaim" => unary(self.proclaim(message.parse()?).await.map_err(client_error)),
            "Leader" => unary(self.leader(message.parse()?).await.map_err(client_error)),
            "Observe" => Ok(self.stream(self.observe(&message.parse()?))),
            "Resign" => unary(self.resign(message.parse()?).await.map_err(client_error)),
            _ => Err(Status::unknown_method("v3electionpb.Election", method)),
        }
    }

    fn health_call(&self, method: &str, message: &RawMessage) -> Result<Response<Body>, Status> {
        let _: HealthCheckRequest = message.parse()?;
        match method {
            "Check" => unary(Ok(self.health())),
            "Watch" => Ok(self.stream(self.health_watch())),
            _ => Err(Status::unknown_method("grpc.health.v1.Health", method)),
        }
    }
}

/// The error of a lock or an election. In etcd these services are clients of the others, and pass
/// on their errors without the code.
fn client_error(status: Status) -> Status {
    match status.code {
        Code::InvalidArgument | Code::NotFound | Code::FailedPrecondition => {
            Status { code: Code::Unknown, ..status }
        }
        _ => status,
    }
}

fn is_grpc<B>(request: &Request<B>) -> bool {
    request
        .headers()
        .get(CONTENT_TYPE)
        .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

pub(crate) fn unary(result: Result<impl Message, Status>) -> Result<Response<Body>, Status> {
    result.map(|message| grpc::unary_response(Ok(message)))
}

/// A stream that ends when the API stops.
struct UntilStopped {
    source: Box<dyn FrameStream>,
    stopped: BoxFuture<'static, ()>,
    _open: Reservation,
}

impl FrameStream for UntilStopped {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, Status>>> {
        match self.stopped.as_mut().poll(cx) {
            Poll::Ready(()) => Poll::Ready(Some(Err(Status::STOPPED))),
            Poll::Pending => self.source.poll_next(cx),
        }
    }
}

/// An encoded message, whose type depends on the method.
pub(crate) struct RawMessage(pub(crate) Bytes);

impl RawMessage {
    pub(crate) fn parse<M: Message + Default>(&self) -> Result<M, Status> {
        grpc::decode(self.0.clone())
    }
}
