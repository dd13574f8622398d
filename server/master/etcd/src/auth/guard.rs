//! The permission check of calls while authentication is enabled.

use std::fmt;
use std::sync::Arc;

use api_proto::etcd::authpb::permission::Type;
use api_proto::etcd::{etcdserverpb as pb, v3electionpb as election, v3lockpb};
use bytes::Bytes;
use http::request::Parts;
use http_body_util::Full;
use pb::alarm_request::AlarmAction;
use raft_state::Snapshot;

use super::access::Access;
use super::caller::Caller;
use crate::EtcdApi;
use crate::concurrency::keys_of;
use crate::dispatch::{RawMessage, TXN};
use crate::grpc::{self, Body};
use crate::kv;
use crate::status::Status;

/// The largest message of a caller who is not known: a name with a password, or the keys of a
/// watch.
const UNKNOWN_MESSAGE_MAX: usize = 16 << 10;

impl EtcdApi {
    /// The permissions of a caller at a state.
    ///
    /// # Errors
    /// When the caller is unknown, or the token invalid.
    pub(crate) fn access(&self, caller: &Caller, state: &Snapshot) -> Result<Access, Status> {
        match caller {
            Caller::Certified => Ok(Access::Everything),
            caller => Access::new(self.auth.at(state)?, caller, &self.tokens),
        }
    }

    /// The caller of a new stream, and the size limit of its messages. An unknown caller may open a
    /// stream too, because each request on it is checked separately.
    pub(crate) fn stream_caller(&self, caller: Caller) -> (Caller, usize) {
        let bytes_max = self.settings.message_max();
        let state = self.store.snapshot();
        let is_enabled = self.auth.at(&state).map_or(true, |users| users.enabled);
        match (self.access(&caller, &state), caller) {
            (Ok(_), Caller::Token(token)) if is_enabled => (Caller::StreamToken(token), bytes_max),
            (Ok(_), caller) => (caller, bytes_max),
            (Err(_), caller) => (caller, UNKNOWN_MESSAGE_MAX),
        }
    }

    /// Answers a call if its caller has permission. Users are read as linearizably as the keys of
    /// the call: a permission that was revoked is gone on every member.
    pub(crate) async fn guarded<B>(self: Arc<Self>, parts: Parts, body: B) -> http::Response<Body>
    where
        B: http_body::Body<Data = Bytes> + Send + Unpin + 'static,
        B::Error: fmt::Display,
    {
        let path = parts.uri.path();
        // These streams check each request themselves.
        if matches!(path, "/etcdserverpb.Watch/Watch" | "/etcdserverpb.Lease/LeaseKeepAlive") {
            return self.dispatch(parts, body).await;
        }

        let caller = Caller::of(&parts);
        let deadline = crate::api::deadline(grpc::timeout(&parts.headers));
        let checked = async {
            let bytes_max = match self.access(&caller, &self.store.snapshot()) {
                Ok(_) => self.settings.message_max(),
                Err(_) if is_public(path) => UNKNOWN_MESSAGE_MAX,
                // Another member may have issued the token a moment ago.
                Err(_) => {
                    self.access(&caller, &self.linearizable_state(deadline).await?)?;
                    self.settings.message_max()
                }
            };
            let (message, _room) = grpc::unary(body, bytes_max, &self.account()).await?;
            if path == TXN {
                // Refuses too many operations before `permit` decodes them.
                self.decoded_txn_bytes(&message)?;
            }

            let state = self.latest(is_serializable_read(path, &message), deadline).await?;
            permit(path, &RawMessage(message.clone()), || self.access(&caller, &state), &state)?;
            Ok(grpc::frame(&message))
        };

        match checked.await {
            Ok(framed) => self.clone().dispatch(parts, Full::new(framed)).await,
            Err(status) => grpc::status_response(&status),
        }
    }
}

/// Health checks and authentication need no permission.
fn is_public(path: &str) -> bool {
    path.starts_with("/grpc.health.v1.Health/")
        || matches!(path, "/etcdserverpb.Auth/Authenticate" | "/etcdserverpb.Auth/AuthStatus")
}

/// Whether a call is a serializable read: it does not wait for a quorum, so its check must not
/// either.
fn is_serializable_read(path: &str, message: &Bytes) -> bool {
    match path {
        "/etcdserverpb.KV/Range" | "/etcdserverpb.KV/RangeStream" => {
            grpc::decode::<pb::RangeRequest>(message.clone()).is_ok_and(|range| range.serializable)
        }
        TXN => grpc::decode(message.clone()).is_ok_and(|txn| kv::is_serializable(&txn)),
        _ => false,
    }
}

/// Checks that the caller has permission for a call.
fn permit(
    path: &str,
    message: &RawMessage,
    access: impl FnOnce() -> Result<Access, Status>,
    state: &Snapshot,
) -> Result<(), Status> {
    let Some((service, method)) = path.strip_prefix('/').and_then(|path| path.split_once('/'))
    else {
        return Ok(());
    };
    if is_public(path) {
        return Ok(());
    }

    let access = access()?;
    match (service, method) {
        ("etcdserverpb.KV", "Range" | "RangeStream") => {
            let request: pb::RangeRequest = message.parse()?;
            access.read(&request.key, &request.range_end)
        }
        ("etcdserverpb.KV", "Put") => access.put(&message.parse()?, state),
        ("etcdserverpb.KV", "DeleteRange") => access.delete(&message.parse()?),
        ("etcdserverpb.KV", "Txn") => access.txn(&message.parse()?, state),
        // Permitted to every user.
        ("etcdserverpb.Lease", "LeaseGrant")
        | ("etcdserverpb.Cluster", "MemberList")
        | ("etcdserverpb.Maintenance", "Status") => Ok(()),
        ("etcdserverpb.Maintenance", "Alarm")
            if message.parse::<pb::AlarmRequest>()?.action() == AlarmAction::Get =>
        {
            Ok(())
        }
        ("etcdserverpb.Lease", "LeaseRevoke") => {
            access.lease(message.parse::<pb::LeaseRevokeRequest>()?.id, state, Type::Write)
        }
        ("etcdserverpb.Lease", "LeaseTimeToLive") => match message.parse()? {
            pb::LeaseTimeToLiveRequest { id, keys: true } => access.lease(id, state, Type::Read),
            _ => Ok(()),
        },
        ("etcdserverpb.Lease", "LeaseLeases") => {
            state.leases().keys().try_for_each(|id| access.lease(*id, state, Type::Read))
        }
        ("etcdserverpb.Auth", "UserGet")
            if access.is_user(&message.parse::<pb::AuthUserGetRequest>()?.name) =>
        {
            Ok(())
        }
        ("etcdserverpb.Auth", "RoleGet")
            if access.has_role(&message.parse::<pb::AuthRoleGetRequest>()?.role) =>
        {
            Ok(())
        }
        ("v3lockpb.Lock" | "v3electionpb.Election", _) => {
            permit_concurrency(method, message, &access)
        }
        _ => access.require_root(),
    }
}

/// Checks a lock or an election: a participant reads all keys of the name and writes one.
fn permit_concurrency(method: &str, message: &RawMessage, access: &Access) -> Result<(), Status> {
    let no_range_end = Bytes::new();
    let (name, participates) = match method {
        "Unlock" => {
            let request: v3lockpb::UnlockRequest = message.parse()?;
            return access.write(&request.key, &no_range_end);
        }
        "Proclaim" | "Resign" => {
            // Both requests have the leader's key as their first field, so one type decodes both.
            let leader = message.parse::<election::ResignRequest>()?.leader.unwrap_or_default();
            access.read(&leader.key, &no_range_end)?;
            return access.write(&leader.key, &no_range_end);
        }
        "Lock" => (message.parse::<v3lockpb::LockRequest>()?.name, true),
        "Campaign" => (message.parse::<election::CampaignRequest>()?.name, true),
        _ => (message.parse::<election::LeaderRequest>()?.name, false),
    };

    let pb::RangeRequest { key, range_end, .. } = keys_of(&name);
    access.read(&key, &range_end)?;
    if participates { access.write(&key, &range_end) } else { Ok(()) }
}
