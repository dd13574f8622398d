//! Reads that two members confirm between them: among three voters, the leader and any one other
//! are a quorum.
//!
//! A read is linearizable at the leader's commit index if no later leader was elected before it
//! began. A later leader needs the vote of one of the pair, and votes only rise. So it is enough
//! that each of the two, at some moment after the read began, still has its vote for this leader.
//! No clock is involved. For a follower's read, the follower sends its vote along with its request.
//! For the leader's own read, the leader asks one follower, its *partner*.

use std::collections::BTreeSet;
use std::sync::Arc;

use openraft::{RaftState, ServerState};
use parking_lot::Mutex;
use planted_bugs::planted;

use crate::raft::types::{
    LeaderId, LogId, NodeId, StoredMembership, TypeConfig, Vote, is_joint_quorum,
};
use crate::raft::{Raft, read_state};
use crate::storage::log::pending_writes::PendingWrites;

/// A member's vote and what follows from it, at one moment.
#[derive(Clone)]
pub(crate) struct VoteState {
    pub(crate) vote: Vote,
    /// Its commit index, if it leads and has committed an entry of its own term.
    ///
    /// Before that the index may be too low: the old leader commits and acknowledges an entry, and
    /// dies before it tells anybody. The new leader has the entry, and does not know that it
    /// counts.
    pub(crate) read_index: Option<u64>,
    /// With a read index, the voters of which each is a quorum together with this member.
    pub(crate) partners: Vec<NodeId>,
    pub(crate) membership: Arc<StoredMembership>,
}

impl VoteState {
    fn of(own: NodeId, state: &RaftState<TypeConfig>) -> Self {
        let vote = *state.vote_ref();
        let membership = state.membership_state.effective().clone();
        let leads = state.server_state == ServerState::Leader && vote.leader_id.node_id == own;

        match committed(state) {
            Some(entry) if leads && entry.leader_id == vote.leader_id => {
                let partners = partners(own, membership.membership().get_joint_config());
                Self { vote, read_index: Some(entry.index), partners, membership }
            }
            _ => Self { vote, read_index: None, partners: Vec::new(), membership },
        }
    }

    /// Whether this stays true until the member's next write to its log. A vote and an entry are
    /// both such writes, and no other member learns of them before the write begins.
    ///
    /// A commit does not write to the log. So a leader's index lasts only while all of its log is
    /// committed. Otherwise: the index is cached, the last entry commits and is acknowledged, and a
    /// read at the cached index lacks it.
    fn lasts_until_next_write(&self, own: NodeId, state: &RaftState<TypeConfig>) -> bool {
        let is_follower = self.vote.leader_id.node_id != own;
        let is_all_committed =
            committed(state) == state.log_ids.last() || planted!(IndexKeptBeforeCommit);
        is_follower || (self.read_index.is_some() && is_all_committed)
    }

    /// Whether this member's vote is for this leader.
    pub(crate) fn follows(&self, leader: LeaderId) -> bool {
        self.vote.leader_id == leader || planted!(PartnerVoteIgnored)
    }

    /// As the leader: the index for the reads of a follower, if the two confirm it between them.
    /// `followers_vote` is from after those reads began.
    pub(crate) fn index_for(&self, follower: NodeId, followers_vote: LeaderId) -> Option<u64> {
        let have_same_vote = self.follows(followers_vote);
        let are_quorum = self.partners.contains(&follower);
        if have_same_vote && are_quorum { self.read_index } else { None }
    }
}

/// The last entry that this member knows to be committed.
fn committed(state: &RaftState<TypeConfig>) -> Option<&LogId> {
    state.cluster_committed().max(state.local_committed())
}

/// The source of this member's [`VoteState`]. It spares most reads a call to the Raft core.
#[derive(Clone)]
pub(crate) struct VoteCache {
    raft: Raft,
    writes: Arc<PendingWrites>,
    cached: Arc<Mutex<Option<Cached>>>,
}

struct Cached {
    /// The state is valid while no further write to the log has begun.
    writes_begun: u64,
    state: VoteState,
}

impl VoteCache {
    pub(crate) fn new(raft: Raft, writes: Arc<PendingWrites>) -> Self {
        Self { raft, writes, cached: Arc::default() }
    }

    /// The state at some moment of this call; `None` when Raft has stopped.
    pub(crate) async fn current(&self) -> Option<VoteState> {
        let writes_begun = self.writes.begun();
        if let Some(cached) = &*self.cached.lock()
            && cached.writes_begun == writes_begun
        {
            return Some(cached.state.clone());
        }

        // This asks the core itself, because its metrics may be older than a vote that it has
        // granted.
        let own = *self.raft.node_id();
        let writes = self.writes.clone();
        let cached = self.cached.clone();
        let refresh = move |raft_state: &RaftState<TypeConfig>| {
            let state = VoteState::of(own, raft_state);
            *cached.lock() = state
                .lasts_until_next_write(own, raft_state)
                .then(|| Cached { writes_begun: writes.begun(), state: state.clone() });
            state
        };
        read_state(&self.raft, refresh).await
    }
}

/// The voters that are a quorum together with `own`, in each set while the membership is changing.
fn partners(own: NodeId, voters: &[BTreeSet<NodeId>]) -> Vec<NodeId> {
    let is_partner =
        |other: &NodeId| *other != own && is_joint_quorum(voters, |id| [own, *other].contains(id));
    voters.first().into_iter().flatten().copied().filter(is_partner).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partner_makes_a_quorum_of_each_set_of_voters() {
        for (voters, expected) in [
            (vec![vec![1]], vec![]),
            (vec![vec![1, 2]], vec![2]),
            (vec![vec![1, 2, 3]], vec![2, 3]),
            (vec![vec![2, 3, 4]], vec![]),
            (vec![vec![1, 2, 3, 4]], vec![]),
            (vec![vec![1, 2, 3, 4, 5]], vec![]),
            (vec![vec![1, 2, 3], vec![1, 2, 4]], vec![2]),
            (vec![vec![1, 2, 3], vec![1, 4, 5]], vec![]),
            (vec![vec![1, 2, 3], vec![1, 2, 3, 4, 5]], vec![]),
        ] {
            let sets: Vec<_> = voters.iter().map(|set| set.iter().copied().collect()).collect();
            assert_eq!(partners(1, &sets), expected, "{voters:?}");
        }
    }
}
