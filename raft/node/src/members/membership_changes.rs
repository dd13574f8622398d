//! Changes of the membership in Raft, one at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::Precondition;
use openraft::{ChangeMembers, ReadPolicy};
use tokio::sync::{Mutex, Notify};

use crate::election::handover::successor_among;
use crate::members::autopilot_plan::PlannedChange;
use crate::node::context::Context;
use crate::raft::Raft;
use crate::raft::types::{Address, LogId};

/// How long to wait for a change. One that takes longer goes on.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Changes the membership, while this member leads.
pub(crate) struct MembershipChanges {
    raft: Raft,
    one_at_a_time: Mutex<()>,
    /// Wakes autopilot when a member's kind has changed.
    pub(crate) kind_changed: Notify,
}

/// Why a change was not made. It can be tried again.
pub(crate) struct NotNow(pub(crate) String);

impl MembershipChanges {
    pub(crate) fn new(raft: Raft) -> Self {
        Self { raft, one_at_a_time: Mutex::new(()), kind_changed: Notify::new() }
    }

    /// Makes a change if the membership is still the one of the log entry `at`, and waits until it
    /// is committed.
    pub(crate) async fn apply(
        &self,
        change: ChangeMembers<u64, Address>,
        at: Option<LogId>,
    ) -> Result<(), NotNow> {
        let _one_at_a_time = self.one_at_a_time.lock().await;
        // openraft checks this too, but logs an error. Members that start together often race.
        self.check_unchanged(at)?;

        let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: at };
        let keep_as_learners = true;
        let changing = self.raft.change_membership_if(change, keep_as_learners, [unchanged]);
        match tokio::time::timeout(TIMEOUT, changing).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(NotNow(error.to_string())),
            Err(_) => Err(NotNow("the change is not committed yet".to_owned())),
        }
    }

    /// Confirms with a quorum that the membership of the log entry `at` is the cluster's. A leader
    /// that is cut off does not know what its successor has changed.
    pub(crate) async fn confirm_current(&self, at: Option<LogId>) -> Result<(), NotNow> {
        let confirming = self.raft.get_read_log_id(ReadPolicy::ReadIndex);
        match tokio::time::timeout(TIMEOUT, confirming).await {
            Ok(Ok(_)) => self.check_unchanged(at),
            Ok(Err(_)) | Err(_) => Err(NotNow("the leader reaches no quorum".to_owned())),
        }
    }

    fn check_unchanged(&self, at: Option<LogId>) -> Result<(), NotNow> {
        if *self.raft.metrics().borrow_watched().membership_config.log_id() != at {
            return Err(NotNow("the membership has changed meanwhile".to_owned()));
        }
        Ok(())
    }

    /// Replaces a member's entry in the membership.
    pub(crate) async fn set_member(
        &self,
        id: u64,
        address: Address,
        at: Option<LogId>,
    ) -> Result<(), NotNow> {
        let result = self.apply(ChangeMembers::SetNodes(BTreeMap::from([(id, address)])), at).await;
        self.kind_changed.notify_one();
        result
    }

    /// Makes a change that autopilot has planned.
    pub(crate) async fn apply_planned(
        &self,
        context: &Context,
        change: PlannedChange,
        at: Option<LogId>,
    ) -> Result<(), NotNow> {
        tracing::info!(?change, "autopilot changes the membership");
        match change {
            // Adding no voter leaves the joint configuration.
            PlannedChange::LeaveJoint => {
                self.apply(ChangeMembers::AddVoterIds(BTreeSet::new()), at).await
            }
            PlannedChange::SetVoters(voters) => {
                self.apply(ChangeMembers::ReplaceAllVoters(voters), at).await
            }
            PlannedChange::Remove(id) => {
                self.apply(ChangeMembers::RemoveNodes(BTreeSet::from([id])), at).await
            }
            PlannedChange::TransferLeadership(candidates) => {
                let to = successor_among(context, &candidates)
                    .ok_or_else(|| NotNow("no other voter can lead".to_owned()))?;
                let sent = self.raft.trigger().transfer_leader(to).await;
                sent.map_err(|e| NotNow(e.to_string()))
            }
        }
    }
}
