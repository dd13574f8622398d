//! The inputs of the membership check: a member's settings, its disk, and the replies of its peers.

use crate::ids::{Birth, MemberId};

/// A term and a candidate. Raft's votes and leaders are ordered by it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ballot {
    pub term: u64,
    /// The candidate; `None` before the first vote.
    pub candidate: Option<MemberId>,
}

impl Ballot {
    /// The ballot with these stored numbers.
    pub fn new(term: u64, candidate: u64) -> Self {
        Self { term, candidate: MemberId::new(candidate) }
    }

    /// The candidate as it is stored and sent.
    pub fn candidate_number(self) -> u64 {
        self.candidate.map_or(0, MemberId::get)
    }
}

/// The end of a log, ordered as Raft orders the logs of candidates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// The leader that wrote the last entry. Zero in a member list that 0.3.0 has stored.
    pub leader: Ballot,
    /// The number of entries.
    pub entries: u64,
}

impl Position {
    /// Whether a log that ends here lacks a committed entry. An old log can be long enough, with
    /// entries that were replaced since.
    pub fn lacks(self, committed: Self) -> bool {
        self.entries < committed.entries || self.leader < committed.leader
    }
}

/// What a member knows from outside its data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Settings<A> {
    /// Its id, if it is configured as a founder.
    pub founder: Option<MemberId>,
    /// Its id, if it has joined through a cluster's API. It counts only for a directory that has
    /// none.
    pub granted: Option<MemberId>,
    /// The ids and addresses of the other founders.
    pub founders: Vec<(MemberId, A)>,
    /// Other configured addresses.
    pub peers: Vec<A>,
    /// The addresses in its member list.
    pub listed: Vec<A>,
    /// Whether its cluster is known to exist, so that an empty directory is an accident and not a
    /// request for a new cluster.
    pub forbids_founding: bool,
}

/// The data directory, as a starting process finds it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Disk {
    /// The member id in `identity`.
    pub id: Option<MemberId>,
    /// Its birth. Only a directory with entries can lack one.
    pub birth: Option<Birth>,
    /// Whether the log has a vote. A blank vote is stored before the id is, so that a deleted log
    /// differs from a new one.
    pub has_vote: bool,
    /// The end of its log, or of its state if that is ahead.
    pub last: Position,
    /// A committed position that the member list says this directory had stored.
    pub listed: Position,
    /// Why it is fenced or damaged.
    pub damage: Option<String>,
}

/// A member's log, as it is now.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Log<A> {
    /// The member's vote.
    pub vote: Ballot,
    /// The end of the log.
    pub last: Position,
    /// The other members that vote, or that may be promoted by themselves, in the latest
    /// membership.
    pub masters: Vec<(MemberId, A)>,
    /// Whether this member is a quorum by itself.
    pub is_only_voter: bool,
    /// Whether this member serves, and so has applied what its cluster has committed.
    pub is_ready: bool,
    /// The highest member id that it knows to be issued.
    pub last_id: Option<MemberId>,
    /// The id of its cluster's lineage, if it has applied one.
    pub lineage: Option<u64>,
}

/// What a peer's address replied. Silence, and a peer that is still starting, are no reply.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Reply<A> {
    /// No process of this cluster listens there.
    Absent,
    /// The peer has never had a log in its data directory, which has this birth.
    Empty(Birth),
    /// The peer had a log, and has lost it.
    Lost,
    /// The peer is a member.
    Member(PeerReport<A>),
}

/// What a member says of itself, and of the process that asks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct PeerReport<A> {
    /// Its member id, if it has one.
    pub id: Option<MemberId>,
    /// Whether it knows of a committed membership.
    pub is_formed: bool,
    /// Its vote.
    pub vote: Ballot,
    /// The end of its log.
    pub last: Position,
    /// As [`Log::masters`], without the asker.
    pub masters: Vec<(MemberId, A)>,
    /// As [`Log::lineage`].
    pub lineage: Option<u64>,
    /// The birth with which the asker's id is a founder, if it is one.
    pub your_birth: Option<Birth>,
    /// A committed position that the asker had stored.
    pub you_stored: Position,
    /// Whether the asker's id was removed.
    pub you_were_removed: bool,
}

/// Whether two members can belong to one cluster, given the birth that each has recorded for the
/// same founder. Clusters that were founded with the same settings have the same cluster id and
/// member ids, and differ only in this.
pub fn is_same_founding(ours: Option<Birth>, theirs: Option<Birth>) -> bool {
    ours.is_none() || theirs.is_none() || ours == theirs
}
