//! The client for requests about the membership, on any member. It sends them to the leader, and
//! tries again through elections until the deadline. Each request is idempotent.

use std::sync::{Arc, Weak};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use pb::administer_request::Order;
use pb::administer_response::Result as Answer;
use planted_bugs::planted;
use raft_membership::majority;
use raft_proto::peer as pb;
use raft_state::store::{Member, MemberKind, ReadLevel, Store, StoreStatus};
use raft_state::{Command, Outcome, Snapshot};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::election::leader::LeaderView;
use crate::members::admin_handler::AdminHandler;
use crate::members::orders::TOO_FEW_VOTERS;
use crate::members::status::{self, ClusterStatus, MemberStatus};
use crate::members::view::Liveness;
use crate::peer::connections::{Lane, Peers};
use crate::peer::convert;
use crate::raft::read_state;
use crate::raft::types::{Address, members};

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
            Answer::Status(status) => {
                Ok(status::from_pb(status, &self.handler.context.config.autopilot))
            }
            other => Err(AdminError::Refused(format!("unexpected response: {other:?}"))),
        }
    }

    /// As [`Self::status`], once a new leader can tell of each member whether it is alive.
    pub(crate) async fn settled_status(
        &self,
        deadline: Instant,
    ) -> Result<ClusterStatus, AdminError> {
        loop {
            let status = self.status(deadline).await?;
            if status.members.iter().all(|member| member.liveness != Liveness::Unheard) {
                return Ok(status);
            }
            if Instant::now() >= deadline {
                return Err(AdminError::DeadlineExceeded("the leader has just changed".to_owned()));
            }
            tokio::time::sleep(RETRY_AFTER).await;
        }
    }

    /// The latest committed members, confirmed by the read index.
    pub(crate) async fn confirmed_members(
        &self,
        deadline: Instant,
    ) -> Result<Vec<Member>, AdminError> {
        self.latest_state(deadline).await?;
        let raft = &self.handler.context.raft;
        let committed = read_state(raft, |state| members(state.membership_state.committed()));
        committed.await.ok_or(AdminError::Stopping)
    }

    pub(super) async fn latest_state(&self, deadline: Instant) -> Result<Snapshot, AdminError> {
        let store = self.store.upgrade().ok_or(AdminError::Stopping)?;
        let state = store.read(ReadLevel::Linearizable, deadline.into_std()).await;
        state.map_err(|error| AdminError::DeadlineExceeded(error.to_string()))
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
        let reached = |member: Option<&Member>| member.is_none_or(|it| it.peer_address == peer);
        self.wait_until_committed(id, reached, deadline).await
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
        if kind == MemberKind::Leaving && id == self.id {
            // This member may hear nothing more once it does not vote. The entry that says so
            // follows a committed joint configuration, which every leader finishes.
            return self.wait_until_seen(id, |it| it.is_none_or(|it| !it.voter), deadline).await;
        }
        let reached = |member: Option<&Member>| match kind {
            MemberKind::Leaving => member.is_none(),
            MemberKind::Master => member.is_some_and(|it| it.voter),
            MemberKind::Standby | MemberKind::Replica => member.is_some_and(|it| !it.voter),
        };
        self.wait_until_committed(id, reached, deadline).await
    }

    /// Waits until a member is as wanted in this member's status, and in a committed membership.
    async fn wait_until_committed(
        &self,
        id: u64,
        reached: impl Fn(Option<&Member>) -> bool + Sync,
        deadline: Instant,
    ) -> Result<(), AdminError> {
        self.wait_until_seen(id, &reached, deadline).await?;
        if planted!(UncommittedChangeAcknowledged) {
            return Ok(());
        }
        let mut metrics = self.handler.context.raft.server_metrics();
        let committed = metrics.wait_until(|metrics| {
            reached(members(&metrics.committed_membership_config).iter().find(|it| it.id == id))
        });
        wait_for_autopilot(committed, deadline).await
    }

    /// Waits until a member is as wanted in this member's status, which has the latest membership.
    async fn wait_until_seen(
        &self,
        id: u64,
        reached: impl Fn(Option<&Member>) -> bool,
        deadline: Instant,
    ) -> Result<(), AdminError> {
        let mut status = self.status.clone();
        let seen = status.wait_for(|status| reached(status.members.iter().find(|it| it.id == id)));
        wait_for_autopilot(seen, deadline).await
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

    /// Asks the leader whether this member, which is damaged, may stop.
    pub(crate) async fn step_down(&self, deadline: Instant) -> Result<(), AdminError> {
        let status = self.status(deadline).await?;
        check_spare(self.id, &status).map_err(|why| AdminError::Refused(why.to_owned()))?;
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

async fn wait_for_autopilot<T, E>(
    change: impl Future<Output = Result<T, E>>,
    deadline: Instant,
) -> Result<(), AdminError> {
    match tokio::time::timeout_at(deadline, change).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(_)) => Err(AdminError::Stopping),
        Err(_) => Err(AdminError::DeadlineExceeded(
            "the request is committed, and autopilot is applying it".to_owned(),
        )),
    }
}

/// Checks that the other voters are a quorum without this member. A leader of 0.6.0 lets a damaged
/// member stop without that check.
fn check_spare(id: u64, status: &ClusterStatus) -> Result<(), &'static str> {
    let voters = || status.members.iter().filter(|it| it.member.voter);
    if status.leader == id || voters().all(|voter| voter.member.id != id) {
        return Ok(());
    }
    if status.changing {
        return Err("the voters are changing");
    }
    let can_stay = |voter: &&MemberStatus| {
        voter.member.id != id && voter.liveness == Liveness::Alive && voter.is_caught_up
    };
    if voters().filter(can_stay).count() < majority(voters().count()) {
        return Err(TOO_FEW_VOTERS);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_voter_that_a_leader_has_not_heard_is_no_spare() {
        let check = |has_third_answered: bool| {
            let voter = |id| pb::MemberStatus {
                member: Some(pb::Member { id, ..pb::Member::default() }),
                voter: true,
                timing: (id < 3 || has_third_answered).then(pb::MemberTiming::default),
                ..pb::MemberStatus::default()
            };
            let members = [1, 2, 3].map(voter).into();
            let status =
                pb::ClusterStatus { leader: 1, last_index: 9, members, ..Default::default() };
            check_spare(2, &status::from_pb(status, &crate::Autopilot::default()))
        };
        assert_eq!(check(true), Ok(()));
        assert_eq!(check(false), Err(TOO_FEW_VOTERS));
    }
}
