//! The Store trait: the replicated store as the layers above see it, without anything of Raft.

pub mod memory_budget;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use tokio::sync::watch;

pub use crate::entry::derived_size;
use crate::object_history::HistoryTable;
use crate::store::memory_budget::{Exemption, MemoryUsage};
use crate::{Command, Epoch, Event, KeyRange, Outcome, Revision, Snapshot};

/// A boxed future: it keeps the store usable as a trait object.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The replicated store on one member. Every member serves every call: proposals and linearizable
/// reads are forwarded to the leader, and retried through elections until the deadline. Each
/// command is applied at most once.
pub trait Store: Send + Sync + 'static {
    /// Proposes commands and returns their outcomes, in order. The commands share a log entry if
    /// possible; other callers' commands may be applied between them. It returns when they are
    /// applied **on this member**, so that a later [`Store::snapshot`] holds them. An error applies
    /// to all of the commands, and says whether they may have been applied.
    fn propose(
        &self,
        commands: Vec<Command>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Outcome>, ProposeError>>;

    /// As [`Store::propose`], for writes that may take a full store above its memory budget.
    fn propose_exempt(
        &self,
        commands: Vec<Command>,
        _exemption: Exemption,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Outcome>, ProposeError>> {
        self.propose(commands, deadline)
    }

    /// Returns a snapshot that is as fresh as `level` requires.
    fn read(
        &self,
        level: ReadLevel,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Snapshot, ReadError>>;

    /// Reads a part of the state at an exact revision. Unlike [`ReadLevel::Exact`], it need not
    /// load the old values of other keys.
    fn read_past(
        &self,
        read: PastRead,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<PastState, ReadError>> {
        let whole = self.read(ReadLevel::Exact(read.revision), deadline);
        Box::pin(async move { Ok(PastState::whole(whole.await?)) })
    }

    /// This member's latest applied state, without waiting: for reads that may be stale
    /// (`resourceVersion=0`), and for callers that know it to be fresh.
    fn snapshot(&self) -> Snapshot;

    /// Watches the events of `prefix` with revisions above `after`, which may be any uncompacted
    /// revision. A cursor ahead of this member waits.
    fn watch(&self, prefix: &[u8], after: Revision) -> Result<Box<dyn Cursor>, WatchError>;

    /// Watches the events of `prefix` from revision `first` on. Unlike [`Store::watch`] it may
    /// start at the compaction floor itself, as etcd's watches do. Events at the floor may lack
    /// [`Event::previous`], because the superseded versions are compacted.
    fn watch_from(&self, prefix: &[u8], first: Revision) -> Result<Box<dyn Cursor>, WatchError>;

    /// Renews leases, and returns the time that each has left; `None` for one that does not exist.
    /// It makes no log entry: the leader measures the time, and answers only after a quorum has
    /// confirmed its leadership.
    fn lease_keep_alive(
        &self,
        ids: Vec<i64>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Option<LeaseTime>>, ReadError>>;

    /// The time that leases have left; `None` for one that does not exist.
    fn lease_times(
        &self,
        ids: Vec<i64>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Option<LeaseTime>>, ReadError>>;

    /// The state of this member and its cluster. Changes can be awaited, except for changes of only
    /// the applied index and the revision.
    fn status(&self) -> watch::Receiver<StoreStatus>;

    /// The mean time that this member's recent proposals have taken; `None` when it measures none.
    fn commit_time(&self) -> Option<Duration> {
        None
    }

    /// The size of the store and its memory budget; `None` when it has no budget.
    fn memory_usage(&self) -> Option<MemoryUsage> {
        None
    }

    /// This member's history of objects; `None` when it has no table, or has stopped.
    fn history_table(&self) -> Option<Arc<dyn HistoryTable>> {
        None
    }
}

/// A lease outlasts its TTL by at least this, so that the TTL still holds when the answer to a
/// grant or a renewal is sent. It covers a commit within one region. etcd looks for expired leases
/// every 500 ms, which adds about as much on average.
pub const LEASE_MARGIN: Duration = Duration::from_millis(200);

/// A lease's TTL, and how much of it is left.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseTime {
    /// Time to live as granted, seconds.
    pub granted_s: i64,
    /// Time left, by the leader's clock. After a renewal it counts from the return of the call, and
    /// is at least a second.
    pub left: Duration,
}

/// The consistency level of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadLevel {
    /// Reflects every write that was acknowledged before the call (read index).
    Linearizable,
    /// Reflects this revision or a later one.
    AtLeast(Revision),
    /// Exactly the state at this revision, rebuilt from history when it is not the latest.
    Exact(Revision),
}

/// A read of the first keys of a range, at an exact revision.
#[derive(Clone, Debug)]
pub struct PastRead {
    pub revision: Revision,
    pub keys: KeyRange,
    /// The number of keys that the caller looks at.
    pub limit: usize,
    /// The read is cut once it has loaded this many bytes of old versions from disk.
    pub bytes_max: usize,
}

impl PastRead {
    /// A read of a whole range.
    pub fn of(keys: KeyRange, revision: Revision) -> Self {
        Self { revision, keys, limit: usize::MAX, bytes_max: usize::MAX }
    }
}

/// The result of a [`PastRead`].
#[derive(Clone, Debug)]
pub struct PastState {
    /// Has the requested keys at the requested revision. Keys outside the range or beyond the limit
    /// may be at a later revision.
    pub snapshot: Snapshot,
    /// The number of keys that the range had. `None` when the whole range is as it was, so that the
    /// caller can count.
    pub count: Option<usize>,
    /// The size of the versions that only this snapshot has in memory.
    pub loaded_bytes: usize,
    /// The last key that is as it was, if the read was cut at its [`PastRead::bytes_max`].
    pub cut_after: Option<Arc<[u8]>>,
}

impl PastState {
    /// A state in which all keys are as they were.
    pub fn whole(snapshot: Snapshot) -> Self {
        Self { snapshot, count: None, loaded_bytes: 0, cut_after: None }
    }
}

/// A watch: a position in the events of a prefix, without a buffer of its own.
pub trait Cursor: Send {
    /// Waits for events after the position and takes about `max` of them, in order. It returns
    /// without events when the store's revision has moved on before the call; changes of other keys
    /// need not end the wait. Dropping the future loses no event.
    ///
    /// Only a revision with many or large changes is split, see [`EventBatch::partial_revision`].
    /// Each write of an object has a revision of its own.
    fn next(&mut self, max: usize) -> BoxFuture<'_, Result<EventBatch, WatchError>>;

    /// Makes a wait for events also end every few seconds while the store's revision moves on.
    fn enable_progress(&mut self) {}

    /// Lets the cursor read less: it may leave out the events outside of `keys`, which
    /// must all have its prefix. Unless `with_previous` is set, it may also leave out
    /// [`Event::previous`], and the last value of a deleted key.
    fn narrow(&mut self, _keys: KeyRange, _with_previous: bool) {}

    /// Leaves out the events up to a revision, and gives up the last batch's permit. Only the
    /// store's own cursors do so.
    fn skip_to(&mut self, _revision: Revision) {}

    /// Makes the cursor wait for a permit before it reads events from disk. It keeps the permit
    /// until the next batch is requested.
    fn limit_disk_reads(&mut self, _limit: Arc<dyn DiskReadLimit>) {}
}

/// A limit on the memory of watches that read from disk, each of which gets its own copy of the
/// events.
pub trait DiskReadLimit: Send + Sync {
    /// Waits for the room to read a batch. Cancel-safe.
    fn reserve(&self) -> BoxFuture<'_, Box<dyn DiskReadPermit>>;
}

/// The room for one batch from disk.
pub trait DiskReadPermit: Send + Sync {
    /// Reduces the room to the size of the batch that was read.
    fn keep(&mut self, bytes: usize);
}

/// The events of one [`Cursor::next`].
#[derive(Clone, Debug, Default)]
pub struct EventBatch {
    /// The events, in order of revision.
    pub events: Vec<Event>,
    /// Every event of the prefix up to this revision is taken: the revision of a bookmark.
    pub progress: Revision,
    /// Whether `progress` may lie within a transaction. A later batch then reaches its end without
    /// a further write. Only a large transaction that is read from disk is split.
    pub is_within_transaction: bool,
}

impl EventBatch {
    /// No events, up to a revision at which a transaction ends.
    pub fn empty(progress: Revision) -> Self {
        Self { progress, ..Self::default() }
    }

    /// The revision of all events, when later batches continue it. The batch with its last part has
    /// no later revision.
    pub fn partial_revision(&self) -> Option<Revision> {
        self.events.last().map(|event| event.revision).filter(|revision| *revision > self.progress)
    }
}

/// The state of the store and its cluster, as one member knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoreStatus {
    /// This member's id.
    pub id: u64,
    /// This member's name, as given at start (`m1`).
    pub name: String,
    /// The id of the leader that this member knows.
    pub leader: Option<u64>,
    /// Raft term.
    pub term: u64,
    /// Whether this member leads **and** a quorum has followed it within the lease: only then may
    /// the controller manager run.
    pub leads: bool,
    /// Whether this member can serve: it has applied the log that it started with, and knows a
    /// leader with a quorum.
    pub ready: bool,
    /// Whether this member has not been ready since its start, and is about to be. Its state may be
    /// empty or old, so clients must wait. A member that has a state and finds no leader is not
    /// catching up: it serves what it has.
    pub is_catching_up: bool,
    /// The highest log index applied by this member.
    pub applied_index: u64,
    /// This member's revision.
    pub revision: Revision,
    /// The controller manager's epoch.
    pub epoch: Epoch,
    pub members: Vec<Member>,
    /// Whether this member was removed from the cluster, which is final.
    pub removed: bool,
    /// The reason for which writes are refused, while they are. Reads go on.
    pub refusal: Option<WriteRefusal>,
}

/// Why writes are refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteRefusal {
    /// The reason, for programs.
    pub reason: RefusalReason,
    /// The reason for people: which members, and what to do.
    pub message: String,
}

impl std::fmt::Display for WriteRefusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.message)
    }
}

/// The reason of a [`WriteRefusal`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalReason {
    /// Disks are nearly full, or the store is at its memory budget. Writes are accepted again as
    /// soon as there is room.
    NoSpace,
    /// The members have diverged, and no majority agrees.
    Diverged,
}

/// A member of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// Raft node id.
    pub id: u64,
    /// The name given at start.
    pub name: String,
    /// host:port of the peer port.
    pub peer_address: String,
    /// host:port of the API port; empty for a member that serves etcd's API only.
    pub api_address: String,
    /// The URL of etcd's API on this member (`https://host:2379`); empty when it serves none.
    pub etcd_url: String,
    /// Whether it is a voter; else it is a learner.
    pub voter: bool,
    /// Its intended role.
    pub kind: MemberKind,
}

/// The intended role of a member. The leader brings the voters in line with it, one safe change at
/// a time.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub enum MemberKind {
    /// A voter, as soon as it has caught up and the number of voters would stay odd.
    #[default]
    Master,
    /// A demoted master: it replicates and serves everything, and votes again only when promoted.
    Standby,
    /// A read replica: it replicates and serves everything, and never votes.
    Replica,
    /// A member that is being removed.
    Leaving,
}

/// The failure of a proposal. The variant says whether the same commands may be proposed again.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// No command was applied, and none will be: proposing them again is safe.
    #[error("{0}; nothing was changed")]
    NotApplied(Rejection),
    /// The commands may have been applied, or may be later: proposing them again may apply them
    /// twice.
    #[error("{0}; the change may have been made, or may still be")]
    OutcomeUnknown(Interruption),
}

/// The reason why no command of a proposal was applied.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Rejection {
    /// No leader took the commands before the deadline.
    #[error("no leader with a quorum took the write before its deadline")]
    DeadlineExceeded,
    /// The member is shutting down or fenced, and has not forwarded the commands.
    #[error("this member is stopping: {0}")]
    Stopping(String),
    /// The store refuses writes.
    #[error("the store refuses writes: {0}")]
    ReadOnly(WriteRefusal),
    /// The commands together are larger than a log record may be.
    #[error("the request is too large: {bytes} bytes, at most {limit}")]
    TooLarge { bytes: usize, limit: usize },
}

/// The reason why the outcome of a proposal is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Interruption {
    /// No quorum acknowledged them before the deadline.
    #[error("no quorum acknowledged the write before its deadline")]
    DeadlineExceeded,
    /// The member is shutting down or fenced.
    #[error("this member stopped before the outcome of the write was known: {0}")]
    Stopping(String),
}

/// The failure of a read. A read can always be repeated.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No quorum confirmed the read, or the revision was not reached, before the deadline.
    #[error("the read could not be confirmed before its deadline")]
    DeadlineExceeded {
        /// This member's revision.
        current: Revision,
    },
    /// The revision is below the compaction floor.
    #[error("revision {requested} is compacted, the floor is {floor}")]
    Compacted {
        requested: Revision,
        /// The compaction floor.
        floor: Revision,
    },
    /// The member is shutting down or fenced.
    #[error("this member is stopping: {0}")]
    Stopping(String),
}

/// The end of a watch. It can be resumed at its position, unless history is compacted there.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WatchError {
    /// Events after the requested revision are compacted; list again.
    #[error("revision {requested} is compacted, the floor is {floor}")]
    Compacted {
        requested: Revision,
        /// The compaction floor.
        floor: Revision,
    },
    /// The member is shutting down or fenced; resume on another.
    #[error("this member is stopping: {0}")]
    Stopping(String),
}
