//! The executor of decisions about the members: it commits a change, or confirms an answer by the
//! read index.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::Precondition;
use pb::administer_response::Result as Answer;
use raft_membership::MemberId;
use raft_proto::peer as pb;
use tokio::sync::{Mutex, Notify};
use tokio::time::timeout;

use crate::election::handover::successor_among;
use crate::members::change::Change;
use crate::members::orders::Decision;
use crate::members::view::ClusterView;
use crate::node::context::Context;
use crate::raft::types::Address;
use crate::requests::read::read_index::ReadIndexQueue;

/// How long to wait for a quorum. A change that takes longer goes on.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Carries out decisions while this member leads.
pub(crate) struct Executor {
    context: Context,
    read_index: ReadIndexQueue,
    one_at_a_time: Mutex<()>,
    /// Wakes autopilot when an order has changed the membership.
    pub(crate) ordered: Notify,
}

/// Why a decision was not carried out. It can be tried again.
pub(crate) struct NotNow(pub(crate) String);

impl Executor {
    pub(crate) fn new(context: Context, read_index: ReadIndexQueue) -> Self {
        Self { context, read_index, one_at_a_time: Mutex::new(()), ordered: Notify::new() }
    }

    /// Carries out the decision about an order, which was made in this view.
    pub(crate) async fn execute(&self, view: &ClusterView, decision: Decision) -> Answer {
        let answer = match decision {
            Decision::Later(why) => Err(NotNow(why)),
            Decision::Answer(answer) => self.confirm(view).await.map(|()| answer),
            // A change is confirmed by its commit, and must not wait for a quorum before: a
            // member's new address may be what restores one.
            Decision::Change(change, answer) => {
                let applied = self.apply(view, change).await;
                self.ordered.notify_one();
                applied.map(|()| answer)
            }
        };
        answer.unwrap_or_else(|NotNow(why)| Answer::Later(why))
    }

    /// Makes a change if the membership is still that of the view, and waits for its commit. A
    /// transfer of leadership is only begun.
    pub(crate) async fn apply(&self, view: &ClusterView, change: Change) -> Result<(), NotNow> {
        let change = match change {
            Change::TransferLeadership(candidates) => return self.transfer(&candidates).await,
            Change::Add(id, address) => {
                ChangeMembers::AddNodes(BTreeMap::from([(id.get(), address)]))
            }
            Change::Set(id, address) => {
                ChangeMembers::SetNodes(BTreeMap::from([(id.get(), address)]))
            }
            Change::SetVoters(voters) => {
                ChangeMembers::ReplaceAllVoters(voters.into_iter().map(MemberId::get).collect())
            }
            // Adding no voter leaves the joint configuration.
            Change::LeaveJoint => ChangeMembers::AddVoterIds(BTreeSet::new()),
            Change::Remove(id) => ChangeMembers::RemoveNodes(BTreeSet::from([id.get()])),
        };
        self.commit(view, change).await
    }

    async fn commit(
        &self,
        view: &ClusterView,
        change: ChangeMembers<u64, Address>,
    ) -> Result<(), NotNow> {
        let _one_at_a_time = self.one_at_a_time.lock().await;
        // openraft checks this too, but logs an error. Members that start together often race.
        self.check_unchanged(view)?;

        let unchanged =
            Precondition::LastMembershipLogId { last_membership_log_id: view.membership_at };
        let keep_as_learners = true;
        let changing =
            self.context.raft.change_membership_if(change, keep_as_learners, [unchanged]);
        let entry = match timeout(TIMEOUT, changing).await {
            Ok(Ok(response)) => Some(response.log_id),
            Ok(Err(error)) => return Err(NotNow(error.to_string())),
            Err(_) => return Err(NotNow("the change is not committed yet".to_owned())),
        };

        // The next status must list the change. Waiting fails only while this member stops.
        let mut metrics = self.context.raft.metrics();
        drop(metrics.wait_until(|it| *it.committed_membership_config.log_id() >= entry).await);
        Ok(())
    }

    async fn transfer(&self, candidates: &BTreeSet<MemberId>) -> Result<(), NotNow> {
        let to = successor_among(&self.context, candidates)
            .ok_or_else(|| NotNow("no other voter can lead".to_owned()))?;
        let sent = self.context.raft.trigger().transfer_leader(to.get()).await;
        sent.map_err(|error| NotNow(error.to_string()))
    }

    /// Confirms with a quorum that the view's membership is the cluster's. A leader that is cut off
    /// does not know what its successor has changed.
    async fn confirm(&self, view: &ClusterView) -> Result<(), NotNow> {
        match timeout(TIMEOUT, self.read_index.request_as_leader()).await {
            Ok(Ok(_)) => self.check_unchanged(view),
            Ok(Err(_)) | Err(_) => Err(NotNow("the leader reaches no quorum".to_owned())),
        }
    }

    fn check_unchanged(&self, view: &ClusterView) -> Result<(), NotNow> {
        let metrics = self.context.raft.metrics();
        let metrics = metrics.borrow_watched();
        if metrics.current_term != view.term {
            return Err(NotNow("the leader has changed meanwhile".to_owned()));
        }
        if *metrics.membership_config.log_id() != view.membership_at {
            return Err(NotNow("the membership has changed meanwhile".to_owned()));
        }
        Ok(())
    }
}
