//! The client for requests about the membership, on any member. It sends them to the leader, and
//! tries again through elections until the deadline. Each request is idempotent.

use std::sync::{Arc, Weak};
use std::time::Duration;

use pb::administer_request::Order;
use pb::administer_response::Result as Answer;
use raft_proto::peer as pb;
use raft_state::store::{Member, MemberKind, Store, StoreStatus};
use raft_state::{Command, Outcome};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::election::leader::LeaderView;
use crate::members::admin_handler::AdminHandler;
use crate::peer::connections::{Lane, Peers};
use crate::peer::convert;
use crate::raft::types::Address;

/// How long until a request is tried again that found no leader, or that the leader could not carry
/// out yet.
const RETRY_AFTER: Duration = Duration::from_millis(20);
/// How long one attempt may take.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(6);

/// Why a request was not carried out.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// There is no such member.
    #[error("{0}")]
    Unknown(String),
    /// The request makes no sense, or is not safe now. The text says what to do.
    #[error("{0}")]
    Refused(String),
    /// No leader carried it out before the deadline. It may still be carried out.
    #[error("timed out, but the change may still complete: {0}")]
    DeadlineExceeded(String),
    /// This member is stopping.
    #[error("this member is stopping")]
    Stopping,
}

/// The status of the cluster, as its leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterStatus {
    /// The leader's id.
    pub leader: u64,
    pub term: u64,
    /// How many entries the leader's log has.
    pub last_index: u64,
    /// Whether a change of the voters is in progress.
    pub changing: bool,
    /// The members, by id.
    pub members: Vec<MemberStatus>,
}

/// The status of a member, as the leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberStatus {
    pub member: Member,
    /// How many entries of the leader's log it has.
    pub matched_index: u64,
    /// How long ago it last answered the leader.
    pub silent: Duration,
    /// What it waits for, or empty.
    pub note: String,
    /// Its measurements and timeouts, if it has reported them.
    pub timing: Option<pb::MemberTiming>,
}

/// Sends requests about the membership to the leader.
#[derive(Clone)]
pub(crate) struct AdminClient {
    pub(crate) id: u64,
    /// Carries requests out while this member itself leads.
    pub(crate) handler: Arc<AdminHandler>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) leader: watch::Receiver<LeaderView>,
    pub(crate) status: watch::Receiver<StoreStatus>,
    /// This member itself.
    pub(crate) store: Weak<dyn Store>,
}

impl AdminClient {
    pub(crate) async fn status(&self, deadline: Instant) -> Result<ClusterStatus, AdminError> {
        match self.request(Order::Status(true), deadline).await? {
            Answer::Status(status) => Ok(status_from(status)),
            other => Err(AdminError::Refused(format!("unexpected response: {other:?}"))),
        }
    }

    /// Adds a member as a learner, under an id that was never used or that was reserved for it. A
    /// member without a name reserves an id for the one that joins with this peer address.
    pub(crate) async fn add(&self, member: &Member, deadline: Instant) -> Result<u64, AdminError> {
        let address = Address::from(member);
        // Ask without an id first, so that a refusal uses up no id.
        if let Answer::Reserved(id) =
            self.request(Order::Add(convert::member_to_pb(0, &address)), deadline).await?
        {
            return Ok(id);
        }

        let id = self.allocate_id(deadline).await?;
        self.request(Order::Add(convert::member_to_pb(id, &address)), deadline).await?;
        Ok(id)
    }

    async fn allocate_id(&self, deadline: Instant) -> Result<u64, AdminError> {
        let store = self.store.upgrade().ok_or(AdminError::Stopping)?;
        let outcomes = store.propose(vec![Command::AllocateMemberId], deadline.into_std()).await;
        match outcomes.as_deref() {
            Ok([Outcome::MemberIdAllocated { id }]) => Ok(*id),
            Ok(other) => Err(AdminError::Refused(format!(
                "unexpected result of allocating an id: {other:?}"
            ))),
            Err(error) => Err(AdminError::DeadlineExceeded(error.to_string())),
        }
    }

    /// Sets the peer address of a member, and waits until this member sees it.
    pub(crate) async fn set_address(
        &self,
        id: u64,
        peer: &str,
        deadline: Instant,
    ) -> Result<(), AdminError> {
        let order = pb::AddressOrder { id, peer_address: peer.to_owned() };
        self.request(Order::Address(order), deadline).await?;
        let reached = |status: &StoreStatus| {
            let member = status.members.iter().find(|member| member.id == id);
            member.is_none_or(|member| member.peer_address == peer)
        };
        self.wait_until(reached, deadline).await
    }

    /// Tells the leader which addresses this member was started with.
    pub(crate) async fn report_addresses(
        &self,
        member: pb::Member,
        deadline: Instant,
    ) -> Result<(), AdminError> {
        self.request(Order::Started(member), deadline).await.map(drop)
    }

    /// Sets a member's kind, and waits until the change has taken effect. If it cannot take effect
    /// yet, returns at once with the reason.
    pub(crate) async fn set_kind(
        &self,
        id: u64,
        kind: MemberKind,
        deadline: Instant,
    ) -> Result<String, AdminError> {
        let order = pb::KindOrder { id, kind: convert::kind_to_pb(kind).into() };
        let answer = self.request(Order::Kind(order), deadline).await?;
        let Answer::Done(note) = answer else { return Ok(String::new()) };
        if note.is_empty() {
            self.wait_for_kind(id, kind, deadline).await?;
        }
        Ok(note)
    }

    /// Waits until this member sees that another is of this kind.
    async fn wait_for_kind(
        &self,
        id: u64,
        kind: MemberKind,
        deadline: Instant,
    ) -> Result<(), AdminError> {
        let reached = |status: &StoreStatus| {
            let member = status.members.iter().find(|m| m.id == id);
            match kind {
                // A member that is being removed itself hears nothing more once it does not vote.
                MemberKind::Leaving => member.is_none_or(|m| id == self.id && !m.voter),
                MemberKind::Master => member.is_some_and(|m| m.voter),
                MemberKind::Standby | MemberKind::Replica => member.is_some_and(|m| !m.voter),
            }
        };
        self.wait_until(reached, deadline).await
    }

    async fn wait_until(
        &self,
        reached: impl FnMut(&StoreStatus) -> bool,
        deadline: Instant,
    ) -> Result<(), AdminError> {
        let mut status = self.status.clone();
        match tokio::time::timeout_at(deadline, status.wait_for(reached)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(AdminError::Stopping),
            Err(_) => Err(AdminError::DeadlineExceeded(
                "the request is committed, and autopilot is applying it".to_owned(),
            )),
        }
    }

    /// Transfers leadership to a member, and waits until it leads.
    pub(crate) async fn transfer(&self, to: u64, deadline: Instant) -> Result<(), AdminError> {
        let mut status = self.status.clone();
        loop {
            self.request(Order::Transfer(to), deadline).await?;
            // The transfer is one message without an answer, so it may have to be sent again.
            let attempt = deadline.min(Instant::now() + Duration::from_secs(1));
            let has_taken_over = status.wait_for(|status| status.leader == Some(to));
            match tokio::time::timeout_at(attempt, has_taken_over).await {
                Ok(Ok(_)) => return Ok(()),
                Ok(Err(_)) => return Err(AdminError::Stopping),
                Err(_) if Instant::now() < deadline => {}
                Err(_) => {
                    return Err(AdminError::DeadlineExceeded(
                        "the successor has not taken over".to_owned(),
                    ));
                }
            }
        }
    }

    /// Tells the leader that this member, which is being removed, has stopped serving.
    pub(crate) async fn leave(&self, deadline: Instant) -> Result<(), AdminError> {
        self.request(Order::Left(self.id), deadline).await.map(drop)
    }

    /// Asks the leader for the permit to step down, because this member is damaged.
    pub(crate) async fn step_down(&self, deadline: Instant) -> Result<(), AdminError> {
        self.request(Order::Retreat(self.id), deadline).await.map(drop)
    }

    /// Sends a request to the leader until it is carried out or refused.
    async fn request(&self, order: Order, deadline: Instant) -> Result<Answer, AdminError> {
        let mut leader = self.leader.clone();
        let mut obstacle = "there is no leader".to_owned();
        loop {
            let view = leader.borrow_and_update().clone();
            let attempt = deadline.min(Instant::now() + ATTEMPT_TIMEOUT);
            let answer = match view.leader {
                None => None,
                Some(id) if id == self.id => Some(self.handler.handle(order.clone()).await),
                Some(id) => self.send(id, &view.address, &order, attempt).await,
            };
            match answer {
                Some(Answer::Refused(why)) => return Err(AdminError::Refused(why)),
                Some(Answer::Unknown(why)) => return Err(AdminError::Unknown(why)),
                Some(Answer::Later(why)) => obstacle = why,
                Some(answer) => return Ok(answer),
                None => {}
            }

            if Instant::now() >= deadline {
                return Err(AdminError::DeadlineExceeded(obstacle));
            }
            if let Ok(Err(_)) = tokio::time::timeout(RETRY_AFTER, leader.changed()).await {
                return Err(AdminError::Stopping);
            }
        }
    }

    async fn send(
        &self,
        leader: u64,
        address: &str,
        order: &Order,
        until: Instant,
    ) -> Option<Answer> {
        let mut client = self.peers.client(leader, address, Lane::Control).ok()?;
        let timeout = until.saturating_duration_since(Instant::now());
        let request = pb::AdministerRequest {
            header: self.peers.headers.to(leader),
            timeout_ms: u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX),
            order: Some(order.clone()),
        };

        let response = tokio::time::timeout(timeout, client.administer(request)).await;
        let response = response.ok()?.ok()?.into_inner();
        self.peers.headers.check(response.header.as_ref()).ok()?;
        response.result
    }
}

fn status_from(status: pb::ClusterStatus) -> ClusterStatus {
    let member_status = |status: pb::MemberStatus| {
        let member = status.member.unwrap_or_default();
        MemberStatus {
            member: convert::address_from_pb(&member).member(member.id, status.voter),
            matched_index: status.matched_index,
            silent: Duration::from_millis(status.silent_ms),
            note: status.note,
            timing: status.timing,
        }
    };
    ClusterStatus {
        leader: status.leader,
        term: status.term,
        last_index: status.last_index,
        changing: status.changing,
        members: status.members.into_iter().map(member_status).collect(),
    }
}
