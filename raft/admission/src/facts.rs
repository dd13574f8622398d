//! The inputs of admission: a member's settings, its disk, and the replies of its peers.

/// A term and a candidate. Raft's votes and leaders are ordered by it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Ballot {
    /// The term.
    pub term: u64,
    /// The candidate's member id.
    pub candidate: u64,
}

/// The end of a log, ordered as Raft orders the logs of candidates.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Position {
    /// The leader that wrote the last entry. Releases up to 0.3.0 report zero.
    pub leader: Ballot,
    /// The number of entries.
    pub entries: u64,
}

impl Position {
    /// Whether a log that ends here lacks a committed entry. An old log can be long enough, with entries that were replaced since.
    pub fn lacks(self, committed: Self) -> bool {
        self.entries < committed.entries || self.leader < committed.leader
    }
}

/// What a member knows from outside its data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Settings<A> {
    /// Its id, if it is configured as a founder.
    pub founder: Option<u64>,
    /// The ids and addresses of the other founders.
    pub founders: Vec<(u64, A)>,
    /// Other configured addresses.
    pub peers: Vec<A>,
    /// The addresses in its member list.
    pub listed: Vec<A>,
}

/// The data directory, as a starting process finds it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Disk {
    /// The member id in `identity`; 0 without one.
    pub id: u64,
    /// The random number that the directory drew at its first use.
    pub birth: u64,
    /// Whether the log has a vote. A blank vote is stored before the id is, so that a deleted log differs from a new one.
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
    /// The other members that vote, or that may be promoted by themselves, in the latest membership.
    pub masters: Vec<(u64, A)>,
    /// Whether this member is a quorum by itself.
    pub is_only_voter: bool,
    /// The highest member id that its cluster has issued; `None` unless it is ready.
    pub last_id: Option<u64>,
    /// The id of its cluster's lineage, if it has applied one.
    pub lineage: Option<u64>,
}

/// What a peer's address replied. Silence, and a peer that is still starting, are no reply.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Reply<A> {
    /// No process of this cluster listens there.
    Absent,
    /// The peer has never had a log in its data directory, which has this birth.
    Empty(u64),
    /// The peer had a log, and has lost it.
    Lost,
    /// The peer is a member.
    Member(Testimony<A>),
}

/// What a member says of itself, and of the process that asks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Testimony<A> {
    /// Its member id.
    pub id: u64,
    /// Whether it knows of a committed membership.
    pub is_formed: bool,
    /// Its vote.
    pub vote: Ballot,
    /// The end of its log.
    pub last: Position,
    /// As [`Log::masters`], without the asker.
    pub masters: Vec<(u64, A)>,
    /// As [`Log::lineage`].
    pub lineage: Option<u64>,
    /// Whether it leads, and a quorum without the asker has confirmed that.
    pub leads: bool,
    /// The birth with which the asker's id is a founder; 0 if it is none.
    pub your_birth: u64,
    /// A committed position that the asker had stored.
    pub you_stored: Position,
    /// Whether the asker's id was removed.
    pub you_were_removed: bool,
}

/// Whether two members can belong to one cluster, given the birth that each has recorded for the same founder; 0 if it has none.
/// Clusters that were founded with the same settings have the same cluster id and member ids, and differ only in this.
pub fn is_same_founding(ours: u64, theirs: u64) -> bool {
    ours == 0 || theirs == 0 || ours == theirs
}
