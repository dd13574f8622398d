//! The types that openraft is instantiated with.

use std::collections::BTreeSet;
use std::fmt;

use bytes::Bytes;
use openraft::alias::{CommittedLeaderIdOf, LogIdOf, StoredMembershipOf, VoteOf};
use openraft::impls::leader_id_adv;
use raft_membership::{Ballot, Position, majority};
use raft_state::store::{Member, MemberKind};
use serde::{Deserialize, Serialize};

openraft::declare_raft_types!(
    /// Leaders of one term are told apart by their id (`leader_id_adv`): of two candidates in a
    /// term the one with the higher id wins the votes, so that elections do not split.
    pub(crate) TypeConfig:
        D = Commands,
        R = (),
        Node = Address,
        AsyncRuntime = crate::raft::runtime::Runtime,
);

/// The payload of a log entry with commands, see `storage/log/payload.rs`. The log stores these bytes,
/// peers exchange them, and only the state machine decodes them.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Commands(pub(crate) Bytes);

impl fmt::Debug for Commands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

impl fmt::Display for Commands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.0.len())
    }
}

/// What the replicated membership says of a member, beside its id.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Address {
    pub(crate) name: String,
    /// host:port of the peer port.
    pub(crate) peer: String,
    /// host:port of the API.
    pub(crate) api: String,
    /// URL of the etcd API; empty when the member does not serve it.
    pub(crate) etcd: String,
    pub(crate) kind: MemberKind,
    /// The birth of a first member's data directory, see `docs/internals/membership.md`; 0 for
    /// members that joined later.
    pub(crate) birth: u64,
}

impl From<&Member> for Address {
    fn from(member: &Member) -> Self {
        Self {
            name: member.name.clone(),
            peer: member.peer_address.clone(),
            api: member.api_address.clone(),
            etcd: member.etcd_url.clone(),
            kind: member.kind,
            birth: 0,
        }
    }
}

impl Address {
    /// Whether no member has joined under this id yet: it is reserved for the one that joins with
    /// this peer address.
    pub(crate) fn is_reserved(&self) -> bool {
        self.name.is_empty()
    }

    /// The member as the layers above see it.
    pub(crate) fn member(&self, id: u64, voter: bool) -> Member {
        Member {
            id,
            name: self.name.clone(),
            peer_address: self.peer.clone(),
            api_address: self.api.clone(),
            etcd_url: self.etcd.clone(),
            voter,
            kind: self.kind,
        }
    }
}

pub(crate) type LeaderId = leader_id_adv::LeaderId<u64, u64>;
pub(crate) type LogId = LogIdOf<TypeConfig>;
pub(crate) type Vote = VoteOf<TypeConfig>;
pub(crate) type Entry = openraft::alias::EntryOf<TypeConfig>;
pub(crate) type Payload = openraft::EntryPayload<Commands, Membership>;
pub(crate) type Membership = openraft::Membership<u64, Address>;
pub(crate) type StoredMembership = StoredMembershipOf<TypeConfig>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<TypeConfig>;
pub(crate) type Fatal = openraft::error::Fatal<TypeConfig>;

/// The id of a member, as openraft and the peer protocol carry it. No id is used twice.
pub(crate) type NodeId = u64;

pub(crate) fn log_id(term: u64, leader: u64, index: u64) -> LogId {
    let leader: CommittedLeaderIdOf<TypeConfig> = LeaderId { term, node_id: leader };
    LogId { leader_id: leader, index }
}

pub(crate) fn ballot(leader: LeaderId) -> Ballot {
    Ballot::new(leader.term, leader.node_id)
}

/// The end of a log with this last entry.
pub(crate) fn position(last: Option<LogId>) -> Position {
    last.map_or_else(Position::default, |id| Position {
        leader: ballot(id.leader_id),
        entries: id.index + 1,
    })
}

/// The metrics of the Raft core: its role, its term, its log, and as the leader the progress of its
/// followers.
pub(crate) type RaftMetrics = openraft::RaftMetrics<TypeConfig>;

/// The id and the peer address of a member. The id is 0 where only the address is known.
pub(crate) type MemberAddress = (u64, String);

/// Whether the members for which `has` is true are a majority, of each set of voters while the
/// membership is changing.
pub(crate) fn is_quorum(membership: &StoredMembership, has: impl Fn(&NodeId) -> bool) -> bool {
    is_joint_quorum(membership.membership().get_joint_config(), has)
}

/// As [`is_quorum`], for the sets of voters themselves.
pub(crate) fn is_joint_quorum(sets: &[BTreeSet<NodeId>], has: impl Fn(&NodeId) -> bool) -> bool {
    sets.iter().all(|set| set.iter().filter(|id| has(id)).count() >= majority(set.len()))
}

/// The members of a membership, as the layers above see them.
pub(crate) fn members(membership: &StoredMembership) -> Vec<Member> {
    let voters: Vec<NodeId> = membership.voter_ids().collect();
    membership.nodes().map(|(id, address)| address.member(*id, voters.contains(id))).collect()
}

/// Whether no other member votes.
pub(crate) fn is_only_voter(membership: &StoredMembership, id: NodeId) -> bool {
    membership.voter_ids().eq([id])
}
