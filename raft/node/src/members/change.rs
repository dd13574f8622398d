//! The changes that autopilot plans and that orders ask for.

use std::collections::BTreeSet;

use raft_membership::MemberId;

use crate::raft::types::Address;

/// A change of the membership, or of the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// Adds a learner.
    Add(MemberId, Address),
    /// Replaces a member's entry in the membership.
    Set(MemberId, Address),
    /// Makes these the voters. Those that stop voting become learners.
    SetVoters(BTreeSet<MemberId>),
    /// Finishes a change of voters that was interrupted.
    LeaveJoint,
    /// Removes a learner for good.
    Remove(MemberId),
    /// Transfers leadership to the best of these voters.
    TransferLeadership(BTreeSet<MemberId>),
}
