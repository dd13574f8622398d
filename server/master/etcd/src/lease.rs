//! The service `etcdserverpb.Lease`: grants, renews, revokes and lists leases.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use api_proto::etcd::authpb::permission::Type;
use api_proto::etcd::etcdserverpb as pb;
use bytes::{Bytes, BytesMut};
use raft_state::store::{LEASE_MARGIN, LeaseTime, ReadError};
use raft_state::{Command, Outcome};

use crate::EtcdApi;
use crate::api::deadline;
use crate::auth::Caller;
use crate::grpc::{self, FrameStream, Requests};
use crate::messages::signed;
use crate::status::Status;

/// etcd's longest time to live.
pub(crate) const TTL_MAX_S: i64 = 9_000_000_000;
/// The shortest time to live, as in etcd with its default election timeout. Lower ones are raised
/// to it.
pub(crate) const TTL_MIN_S: i64 = 2;
/// The most renewals in one request to the leader: enough for all that arrive together, with a
/// bounded size.
const RENEWALS_MAX: usize = 4096;

impl EtcdApi {
    pub(crate) async fn lease_grant(
        &self,
        request: pb::LeaseGrantRequest,
        deadline: Instant,
    ) -> Result<pb::LeaseGrantResponse, Status> {
        if request.ttl > TTL_MAX_S {
            return Err(Status::LEASE_TTL_TOO_LARGE);
        }
        self.check_alarms(true, deadline).await?;
        let ttl = request.ttl.max(TTL_MIN_S);

        loop {
            let id = if request.id == 0 { rand::random_range(1..=i64::MAX) } else { request.id };
            let grant = match id {
                ..0 => Command::LeaseGrantSigned { id, ttl_s: ttl },
                _ => Command::LeaseGrant { id, ttl_s: ttl },
            };
            let proposed = Instant::now();
            match self.propose(grant, deadline).await {
                Ok(Outcome::LeaseGranted { revision, .. }) => {
                    let header = Some(self.header(revision));
                    let is_late = proposed.elapsed() > LEASE_MARGIN;
                    let ttl =
                        if is_late { self.renew_late_grant(id, deadline).await? } else { ttl };
                    return Ok(pb::LeaseGrantResponse { header, id, ttl, error: String::new() });
                }
                Ok(other) => {
                    return Err(Status::internal(format_args!(
                        "unexpected result of a lease grant: {other:?}"
                    )));
                }
                // The random id is taken: try another one.
                Err(status) if request.id == 0 && status == Status::LEASE_EXISTS => {}
                Err(status) => return Err(status),
            }
        }
    }

    /// Renews a lease whose grant took long, and returns the TTL to answer with. The leader counts
    /// from when it applied the grant, which may be long before this member did.
    async fn renew_late_grant(&self, id: i64, deadline: Instant) -> Result<i64, Status> {
        let times = self.store.lease_keep_alive(vec![id], deadline).await;
        // A timeout tells the client that the grant may have been applied.
        let time = times.ok().and_then(|mut times| times.pop()?).ok_or(Status::TIMEOUT)?;
        Ok(signed(time.left.as_secs()))
    }

    pub(crate) async fn lease_revoke(
        &self,
        request: pb::LeaseRevokeRequest,
        deadline: Instant,
    ) -> Result<pb::LeaseRevokeResponse, Status> {
        let revision = match self.propose(Command::LeaseRevoke { id: request.id }, deadline).await?
        {
            Outcome::LeaseEnded { revision, .. } => revision,
            _ => self.store.snapshot().revision(),
        };
        Ok(pb::LeaseRevokeResponse { header: Some(self.header(revision)) })
    }

    pub(crate) async fn lease_time_to_live(
        &self,
        request: pb::LeaseTimeToLiveRequest,
        deadline: Instant,
    ) -> Result<pb::LeaseTimeToLiveResponse, Status> {
        let state = self.linearizable_state(deadline).await?;
        let time = self.store.lease_times(vec![request.id], deadline).await?.pop().flatten();
        let header = Some(self.header(state.revision()));
        let Some(time) = time else {
            return Ok(pb::LeaseTimeToLiveResponse {
                header,
                id: request.id,
                ttl: -1,
                ..Default::default()
            });
        };

        let keys =
            if request.keys { state.attached(request.id).cloned().collect() } else { Vec::new() };
        let ttl = signed(time.left.as_secs());
        Ok(pb::LeaseTimeToLiveResponse {
            header,
            id: request.id,
            ttl,
            granted_ttl: time.granted_s,
            keys,
        })
    }

    /// Lists leases in the order of their expiry.
    pub(crate) async fn lease_leases(
        &self,
        deadline: Instant,
    ) -> Result<pb::LeaseLeasesResponse, Status> {
        let state = self.linearizable_state(deadline).await?;
        let ids: Vec<i64> = state.leases().keys().copied().collect();
        let times = self.store.lease_times(ids.clone(), deadline).await?;
        let mut running: Vec<(Duration, i64)> =
            ids.into_iter().zip(times).filter_map(|(id, time)| Some((time?.left, id))).collect();
        running.sort_unstable();
        Ok(pb::LeaseLeasesResponse {
            header: Some(self.header(state.revision())),
            leases: running.into_iter().map(|(_, id)| pb::LeaseStatus { id }).collect(),
        })
    }

    /// Answers renewals until the client ends the stream. Those that arrive together share one
    /// request to the leader, and one response frame.
    pub(crate) fn lease_keep_alive<B>(
        self: &Arc<Self>,
        body: B,
        needs_leader: bool,
        caller: Caller,
    ) -> Box<dyn FrameStream>
    where
        B: http_body::Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: fmt::Display,
    {
        let (caller, bytes_max) = self.stream_caller(caller);
        Box::new(KeepAliveStream {
            api: self.clone(),
            requests: Requests::new(body, bytes_max),
            needs_leader,
            caller,
            renewal: None,
        })
    }
}

type RenewalFuture = Pin<Box<dyn Future<Output = Result<Bytes, Status>> + Send>>;

struct KeepAliveStream<B> {
    api: Arc<EtcdApi>,
    requests: Requests<B>,
    needs_leader: bool,
    caller: Caller,
    renewal: Option<RenewalFuture>,
}

impl<B> FrameStream for KeepAliveStream<B>
where
    B: http_body::Body<Data = Bytes> + Send + Unpin,
    B::Error: fmt::Display,
{
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, Status>>> {
        loop {
            if let Some(renewal) = &mut self.renewal {
                let response = std::task::ready!(renewal.as_mut().poll(cx));
                self.renewal = None;
                return Poll::Ready(Some(response));
            }

            let mut ids = Vec::new();
            let ended = loop {
                match self.requests.poll_next::<pb::LeaseKeepAliveRequest>(cx) {
                    Poll::Pending if ids.is_empty() => return Poll::Pending,
                    Poll::Pending => break false,
                    Poll::Ready(Some(Ok(request))) => {
                        ids.push(request.id);
                        if ids.len() > RENEWALS_MAX {
                            break false;
                        }
                    }
                    Poll::Ready(Some(Err(status))) => return Poll::Ready(Some(Err(status))),
                    Poll::Ready(None) => break true,
                }
            };
            if ended && ids.is_empty() {
                return Poll::Ready(None);
            }

            self.renewal = Some(Box::pin(renew(
                self.api.clone(),
                ids,
                self.needs_leader,
                self.caller.clone(),
            )));
        }
    }
}

async fn renew(
    api: Arc<EtcdApi>,
    ids: Vec<i64>,
    needs_leader: bool,
    caller: Caller,
) -> Result<Bytes, Status> {
    if needs_leader && !api.store_status().borrow().ready {
        return Err(Status::NO_LEADER);
    }
    if !matches!(caller, Caller::Certified) {
        let state = api.store.snapshot();
        let access = api.access(&caller, &state)?;
        ids.iter().try_for_each(|id| access.lease(*id, &state, Type::Write))?;
    }

    // The header is older than the renewal: a lease must not seem to be renewed at the revision of
    // its end or later.
    let header = api.current_header();
    let times = match api.store.lease_keep_alive(ids.clone(), deadline(None)).await {
        Ok(times) => times,
        Err(ReadError::Compacted { .. } | ReadError::DeadlineExceeded { .. }) => {
            return Err(Status::TIMEOUT);
        }
        Err(error) => return Err(error.into()),
    };

    let mut out = BytesMut::new();
    for (id, time) in ids.into_iter().zip(times) {
        let ttl = time.map_or(0, |time: LeaseTime| signed(time.left.as_secs()));
        grpc::append(&pb::LeaseKeepAliveResponse { header: Some(header), id, ttl }, &mut out);
    }
    Ok(out.freeze())
}
