//! What clients asked for and what they were answered.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use raft_state::object_history::Change;
use raft_state::store::ReadLevel;
use raft_state::{Command, Event, Outcome, Revision};

/// One write of a client.
#[derive(Clone, Debug)]
pub struct Write {
    /// When it was sent, microseconds.
    pub sent_us: u64,
    /// The highest revision that any client knew of at that time.
    pub floor: Revision,
    /// The command.
    pub command: Command,
    /// Its outcome; `None` when the client got none.
    pub outcome: Option<Outcome>,
    /// The client was told that the command was not applied and never will be.
    pub not_applied: bool,
}

/// One read of a client.
#[derive(Clone, Debug)]
pub struct Read {
    /// When it was sent, microseconds.
    pub sent_us: u64,
    /// The highest revision that any client knew of at that time.
    pub floor: Revision,
    /// How fresh the answer had to be.
    pub level: ReadLevel,
    /// The revision of the answer.
    pub revision: Revision,
    /// The prefix that was listed.
    pub prefix: Bytes,
    /// The entries of the answer: key, mod revision, value.
    pub entries: Vec<(Bytes, Revision, Bytes)>,
}

/// The changes that a member's history of objects listed.
#[derive(Clone, Debug)]
pub struct ChangeList {
    /// They are those above this revision,
    pub after: Revision,
    /// and up to this one.
    pub until: Revision,
    /// In order.
    pub changes: Vec<Change>,
}

/// What a watcher received.
#[derive(Clone, Debug)]
pub enum WatchItem {
    /// An event.
    Event(Event),
    /// Progress: the watcher has every event up to this revision.
    Progress(Revision),
    /// The watcher resumed after this revision, perhaps at another member.
    Resumed(Revision),
    /// The watch was refused: this revision is below the compaction floor, which follows.
    Compacted(Revision, Revision),
}

/// One watcher.
#[derive(Clone, Debug)]
pub struct Watch {
    /// The prefix that is watched.
    pub prefix: Bytes,
    /// What was received, in order.
    pub items: Vec<WatchItem>,
}

/// The final answer to a transfer of the workload `ledger`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TransferAnswer {
    /// It is applied, and ends at this revision.
    Applied(Revision),
    /// Its guard does not hold.
    Unmet,
    /// It is refused with this status.
    Refused(String),
}

/// A lease's holder was told that the lease lives.
#[derive(Clone, Copy, Debug)]
pub struct LeaseRenewal {
    /// The lease's id.
    pub id: i64,
    /// From when the holder may count, microseconds: its request, or the answer.
    pub from_us: u64,
    /// The time that it was promised from then on.
    pub ttl_us: u64,
}

/// The time in which the containers of a fenced pod can have run, microseconds.
#[derive(Clone, Debug)]
pub struct PodRun {
    /// The pod's name.
    pub name: String,
    /// When the first one started.
    pub from_us: u64,
    /// When the last one has ended at the latest.
    pub until_us: u64,
}

/// The calls of all clients.
#[derive(Debug, Default)]
pub struct ClientHistory {
    /// The highest revision that any client knows of.
    pub known_revision: Revision,
    /// In the order in which they ended.
    pub writes: Vec<Write>,
    /// In the order in which they ended.
    pub reads: Vec<Read>,
    /// In the order in which they were read.
    pub change_lists: Vec<ChangeList>,
    /// By the watcher's number.
    pub watches: Vec<Watch>,
    /// Each progress of a watch that a cache may report: none should lie within a transaction.
    pub cache_versions: BTreeSet<Revision>,
    /// The answers to transfers, each with its request id.
    pub transfers: Vec<(String, TransferAnswer)>,
    /// In the order in which they were made.
    pub lease_renewals: Vec<LeaseRenewal>,
    /// By the pod's UID.
    pub pod_runs: BTreeMap<String, PodRun>,
    /// The first request that a controller at rest would have sent.
    pub missed_work: Option<String>,
    /// What clients that are still busy wait for.
    pub waits_for: BTreeMap<String, String>,
    /// Clients that are still busy.
    pub busy: u64,
    /// Clients begin no more work.
    pub closing: bool,
}

impl ClientHistory {
    /// A client learns of a revision.
    pub fn learn(&mut self, revision: Revision) {
        self.known_revision = self.known_revision.max(revision);
    }
}
