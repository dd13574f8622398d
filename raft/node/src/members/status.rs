//! The status of the cluster: the leader's view, as other members and clients get it.

use std::time::Duration;

use raft_membership::MemberId;
use raft_proto::peer as pb;
use raft_state::store::Member;

use crate::config::Autopilot;
use crate::members::kind_change::promotion_blocker;
use crate::members::view::{ClusterView, Liveness, MemberView};
use crate::peer::convert;
use crate::raft::types::Address;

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
    /// The members, by id, without a change that this leader has yet to commit.
    pub members: Vec<MemberStatus>,
}

/// The status of a member, as the leader sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberStatus {
    pub member: Member,
    /// How many entries of the leader's log it has.
    pub matched_index: u64,
    pub is_caught_up: bool,
    /// The time since its last answer to this leader, or since the election if it gave none.
    pub silent: Duration,
    pub liveness: Liveness,
    /// What it waits for, or empty.
    pub note: String,
    /// Its measurements and timeouts. Every answer to the leader has them.
    pub timing: Option<pb::MemberTiming>,
}

pub(crate) fn to_pb(view: &ClusterView) -> pb::ClusterStatus {
    // An earlier leader's entry may be committed and acknowledged, although this one does not know.
    let is_own = view.membership_at.is_some_and(|at| at.leader_id.term == view.term);
    let members = if is_own {
        let committed = &view.committed;
        let is_voter = |id| committed.voter_ids().any(|voter| voter == id);
        committed.nodes().map(|(id, it)| member_to_pb(view, *id, it, is_voter(*id))).collect()
    } else {
        let latest = view.members.values();
        latest.map(|it| member_to_pb(view, it.id.get(), &it.address, it.is_voter)).collect()
    };
    pb::ClusterStatus {
        leader: view.leader.get(),
        term: view.term,
        last_index: view.entries(),
        changing: view.is_joint || view.committed.membership().get_joint_config().len() > 1,
        members,
    }
}

fn member_to_pb(view: &ClusterView, id: u64, address: &Address, voter: bool) -> pb::MemberStatus {
    let seen = MemberId::new(id).and_then(|id| view.members.get(&id));
    let silent = seen.map_or(view.leading_for, |seen| view.silent_for(seen));
    pb::MemberStatus {
        member: Some(convert::member_to_pb(id, address)),
        voter,
        matched_index: seen.map_or(0, |seen| view.entries() - view.lag(seen)),
        silent_ms: u64::try_from(silent.as_millis()).unwrap_or(u64::MAX),
        note: seen.and_then(|seen| note(view, seen)).unwrap_or_default(),
        timing: seen.and_then(|seen| seen.report.timing),
    }
}

/// The remark on a member, if there is one.
fn note(view: &ClusterView, member: &MemberView) -> Option<String> {
    if member.is_rolled_back {
        return Some("its disk went back in time: it rejoins with a new id".to_owned());
    }
    if member.is_damaged() {
        return Some("its disk is damaged: it is rebuilt when it can be spared".to_owned());
    }
    if view.is_alive(member) && member.report.unreached.contains(&view.leader.get()) {
        let address = &view.members.get(&view.leader)?.address.peer;
        return Some(format!("it cannot connect to the leader: open {address} to it"));
    }
    if view.is_full(member) {
        return Some("its disk is nearly full".to_owned());
    }
    promotion_blocker(view, member)
}

pub(crate) fn from_pb(status: pb::ClusterStatus, policy: &Autopilot) -> ClusterStatus {
    let pb::ClusterStatus { leader, term, last_index, changing, members } = status;
    let member_status = |status: pb::MemberStatus| {
        let member = status.member.unwrap_or_default();
        let silent = Duration::from_millis(status.silent_ms);
        MemberStatus {
            member: convert::address_from_pb(&member).member(member.id, status.voter),
            matched_index: status.matched_index,
            is_caught_up: policy.is_caught_up(last_index.saturating_sub(status.matched_index)),
            silent,
            liveness: Liveness::of(status.timing.is_some(), silent, policy),
            note: status.note,
            timing: status.timing,
        }
    };
    let members = members.into_iter().map(member_status).collect();
    ClusterStatus { leader, term, last_index, changing, members }
}
