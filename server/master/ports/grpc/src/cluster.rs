//! `trireme.v1.Cluster`: the members, and changes of the membership.

use std::sync::Arc;
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use api_proto::v1;
use raft_node::Node;
use raft_state::store::{MemberKind, Store};
use raft_state::{Command, JoinToken};
use tonic::{Request, Response, Status};
use trireme_join::Token;

use crate::audit::annotate;
use crate::deadline::deadline;
use crate::join::{self, JoinCredentials};
use crate::revocations;
use crate::status::{self, from_admin_error};

/// How long a token is valid by default, seconds: long enough to start a machine.
const TTL_S: u64 = 600;
/// The longest validity, seconds: tokens are secrets, and get lost.
const TTL_MAX_S: u64 = 7 * 86_400;

pub(super) struct Service {
    node: Arc<Node>,
    credentials: Arc<JoinCredentials>,
}

impl Service {
    pub(super) fn new(node: Arc<Node>, credentials: Arc<JoinCredentials>) -> Self {
        Self { node, credentials }
    }

    /// The id of a member, given by id or name.
    async fn member(&self, text: &str, until: Instant) -> Result<u64, Status> {
        annotate("member", text);
        if let Ok(id) = text.parse() {
            return Ok(id);
        }

        let status =
            self.node.cluster_status(until).await.map_err(|error| from_admin_error(&error))?;
        let mut members: Vec<_> = status.members.into_iter().map(|it| it.member).collect();
        // The leader's list may be outdated, so a refusal needs a quorum.
        if members.iter().all(|member| member.name != text) {
            let confirmed = self.node.confirmed_members(until).await;
            members = confirmed.map_err(|error| from_admin_error(&error))?;
        }
        // While a replaced master is a member under two ids, its name means the newer.
        if let Some(named) = members.iter().rev().find(|member| member.name == text) {
            return Ok(named.id);
        }

        let names: Vec<&str> = members.iter().map(|member| member.name.as_str()).collect();
        let names = names.join(", ");
        Err(Status::not_found(format!("no member is called {text}: the members are {names}")))
    }

    async fn change(
        &self,
        request: Request<v1::MemberRequest>,
        kind: MemberKind,
    ) -> Result<Response<v1::ChangeResponse>, Status> {
        let until = deadline(request.metadata());
        let id = self.member(&request.get_ref().member, until).await?;
        let changed = match kind {
            MemberKind::Master => self.node.promote(id, until).await,
            MemberKind::Leaving => self.node.remove(id, until).await.map(|()| String::new()),
            MemberKind::Standby | MemberKind::Replica => {
                self.node.demote(id, until).await.map(|()| String::new())
            }
        };
        let note = changed.map_err(|error| from_admin_error(&error))?;
        Ok(Response::new(v1::ChangeResponse { note }))
    }
}

#[tonic::async_trait]
impl v1::cluster_server::Cluster for Service {
    async fn status(
        &self,
        request: Request<v1::ClusterStatusRequest>,
    ) -> Result<Response<v1::ClusterStatusResponse>, Status> {
        let until = deadline(request.metadata());
        let status =
            self.node.cluster_status(until).await.map_err(|error| from_admin_error(&error))?;
        let members = status.members.into_iter().map(|progress| v1::ClusterMember {
            id: progress.member.id,
            name: progress.member.name,
            kind: kind(progress.member.kind).into(),
            voter: progress.member.voter,
            api_address: progress.member.api_address,
            peer_address: progress.member.peer_address,
            matched_index: progress.matched_index,
            silent_ms: u64::try_from(progress.silent.as_millis()).unwrap_or(u64::MAX),
            note: progress.note,
            timing: progress.timing.map(|timing| v1::MemberTiming {
                round_trip_us: timing.round_trip_us,
                sync_us: timing.sync_us,
                heartbeat_interval_us: timing.heartbeat_interval_us,
                election_timeout_us: timing.election_timeout_us,
                leader_priority: timing.leader_priority,
            }),
        });
        Ok(Response::new(v1::ClusterStatusResponse {
            cluster_id: self.node.cluster_id().to_owned(),
            leader: status.leader,
            term: status.term,
            last_index: status.last_index,
            changing: status.changing,
            members: members.collect(),
            level: self.node.levels().cluster(),
        }))
    }

    async fn create_token(
        &self,
        request: Request<v1::CreateTokenRequest>,
    ) -> Result<Response<v1::CreateTokenResponse>, Status> {
        let until = deadline(request.metadata());
        join::require_certified_administrator(&request, "making a join token")?;
        let request = request.into_inner();
        annotate("member", &request.name);
        let ttl_s = if request.ttl_s == 0 { TTL_S } else { u64::from(request.ttl_s) };
        if ttl_s > TTL_MAX_S {
            return Err(Status::invalid_argument(format!(
                "a token's lifetime must be at most {TTL_MAX_S} s"
            )));
        }

        let token = Token::generate(&self.credentials.ca.borrow().ca_pem)
            .map_err(|error| Status::internal(error.to_string()))?;
        annotate("token-id", &token.id);
        let expires_s = now_s() + ttl_s;
        let name = Some(request.name).filter(|name| !name.is_empty());
        let stored = JoinToken { hash: token.hash(), replica: request.replica, name, expires_s };

        // Expired tokens are removed with the same entry.
        let snapshot = self.node.snapshot();
        let expired =
            snapshot.cluster_metadata().tokens().filter(|(_, token)| token.expires_s <= now_s());
        let mut commands: Vec<Command> =
            expired.map(|(id, _)| Command::JoinToken { id: id.clone(), token: None }).collect();
        commands.push(Command::JoinToken { id: token.id.clone(), token: Some(stored) });
        let proposed = self.node.propose(commands, until).await;
        // A token that was stored and not returned is known to nobody: the call may be repeated.
        proposed.map_err(|error| status::from_repeatable_propose_error(&error))?;

        let status = self.node.status().borrow().clone();
        let masters = status
            .members
            .into_iter()
            .filter(|member| member.kind != MemberKind::Leaving)
            .map(|member| member.api_address);
        // A member that was added and has not started has no address yet.
        let masters = masters.filter(|address| !address.is_empty()).collect();
        Ok(Response::new(v1::CreateTokenResponse { token: token.to_string(), expires_s, masters }))
    }

    async fn authority(
        &self,
        _: Request<v1::AuthorityRequest>,
    ) -> Result<Response<v1::AuthorityResponse>, Status> {
        Ok(Response::new(v1::AuthorityResponse {
            ca_pem: self.credentials.ca.borrow().ca_pem.clone(),
        }))
    }

    async fn join(
        &self,
        request: Request<v1::JoinRequest>,
    ) -> Result<Response<v1::JoinResponse>, Status> {
        Box::pin(join::join(&self.node, &self.credentials, request)).await.map(Response::new)
    }

    async fn promote(
        &self,
        request: Request<v1::MemberRequest>,
    ) -> Result<Response<v1::ChangeResponse>, Status> {
        self.change(request, MemberKind::Master).await
    }

    async fn demote(
        &self,
        request: Request<v1::MemberRequest>,
    ) -> Result<Response<v1::ChangeResponse>, Status> {
        self.change(request, MemberKind::Standby).await
    }

    async fn remove(
        &self,
        request: Request<v1::MemberRequest>,
    ) -> Result<Response<v1::ChangeResponse>, Status> {
        self.change(request, MemberKind::Leaving).await
    }

    async fn transfer_leadership(
        &self,
        request: Request<v1::MemberRequest>,
    ) -> Result<Response<v1::ChangeResponse>, Status> {
        let until = deadline(request.metadata());
        let to = self.member(&request.get_ref().member, until).await?;
        self.node.transfer(to, until).await.map_err(|error| from_admin_error(&error))?;
        Ok(Response::new(v1::ChangeResponse::default()))
    }

    async fn revoke(
        &self,
        request: Request<v1::RevokeRequest>,
    ) -> Result<Response<v1::ChangeResponse>, Status> {
        revocations::revoke(&self.node, request.get_ref(), deadline(request.metadata())).await?;
        Ok(Response::new(v1::ChangeResponse::default()))
    }

    async fn list_revocations(
        &self,
        request: Request<v1::ListRevocationsRequest>,
    ) -> Result<Response<v1::ListRevocationsResponse>, Status> {
        let revocations = revocations::list(&self.node, deadline(request.metadata())).await?;
        Ok(Response::new(v1::ListRevocationsResponse { revocations }))
    }
}

fn kind(kind: MemberKind) -> v1::cluster_member::Kind {
    match kind {
        MemberKind::Master => v1::cluster_member::Kind::Master,
        MemberKind::Standby => v1::cluster_member::Kind::Standby,
        MemberKind::Replica => v1::cluster_member::Kind::Replica,
        MemberKind::Leaving => v1::cluster_member::Kind::Leaving,
    }
}

fn now_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}
