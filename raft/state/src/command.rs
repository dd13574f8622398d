//! Commands: everything that can be proposed to the replicated log.
//!
//! bincode writes them by the order of fields and variants: new ones go to the end. What a command
//! does never changes: after a kill, a member replays with a new build what others have applied
//! with an old one.

pub mod feature;
pub mod request_id;
pub mod transaction;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::charge::Charge;
use crate::cluster_metadata::JoinToken;
use crate::payload::Payload;
use crate::txn::Txn;
use crate::{Epoch, Precondition, RequestId, RequestPosition, Revision, Transaction};

/// The identity of one command across its retries, assigned by the master that took the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CommandId {
    /// A random number of that master's process, drawn at its start.
    pub boot: u64,
    /// Counts up from 1 within the boot.
    pub sequence: u64,
}

/// One command. A log entry carries many, each with its own outcome and revision.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Command {
    /// Create, update or delete one object.
    Object(ObjectCommand),
    /// A new leader's controller manager starts. Commands with an older epoch are void from here
    /// on.
    OpenEpoch {
        /// Boot id of the process that hosts the manager.
        holder: u64,
    },
    /// A transaction of etcd's API.
    EtcdTxn(Txn),
    /// Create a lease.
    LeaseGrant {
        /// Chosen by the client or drawn by the member; above 0.
        id: i64,
        /// Time to live, seconds.
        ttl_s: i64,
    },
    /// End a lease and delete the keys attached to it.
    LeaseRevoke { id: i64 },
    /// A new leader times the leases from here on. Each keeps its remaining time if a quorum has
    /// the deadlines, and gets its full TTL otherwise. Expiries of earlier lease epochs are void.
    OpenLeaseEpoch {
        /// Boot id of the leader.
        holder: u64,
    },
    /// A lease has run out by the leader's clock.
    LeaseExpire {
        id: i64,
        /// The grant that has run out, see [`Lease::grant`](crate::Lease::grant).
        grant: u64,
        /// The lease epoch of the leader that measured the time.
        epoch: u64,
    },
    /// Allocate a member id that no member has had.
    AllocateMemberId,
    /// Create or revoke a token to join the cluster with. [Records](crate::MetadataRecord) build
    /// this command too.
    JoinToken {
        /// The token's public part.
        id: String,
        /// The token; `None` revokes it.
        token: Option<JoinToken>,
    },
    /// Raise the revision above every one that a lost cluster handed out, and compact everything
    /// before, as `etcdutl snapshot restore --bump-revision --mark-compacted` does. Recovery from
    /// one survivor begins with it.
    BumpRevision { by: Revision },
    /// Drop versions that were superseded at or before a revision.
    Compact {
        /// The new compaction floor: reads and watches at lower revisions are refused afterwards.
        revision: Revision,
    },
    /// Create a lease whose id may be negative, as clients of etcd's API may choose it.
    LeaseGrantSigned {
        /// Chosen by the client; not 0.
        id: i64,
        /// Time to live, seconds.
        ttl_s: i64,
    },
    /// Write objects of different keys if the preconditions of all hold, else none: an object and
    /// the quotas that it is charged to. Each takes a revision of its own, in order; the outcome
    /// has the revision of the first.
    Objects(Vec<ObjectCommand>),
    /// Bind a join token to the machine that uses it, unless another has been first.
    ClaimJoinToken {
        /// The token's public part.
        id: String,
        /// The hash that the token must still have.
        unused: [u8; 32],
        /// The hash that it gets.
        claimed: [u8; 32],
    },
    /// A write of objects, with its time and authors for the history.
    Attributed(Attribution, Box<Command>),
    /// Change what the history of objects holds. It takes no revision.
    History(HistoryCommand),
    /// Write an object if its quotas have room for the charges, else refuse it as a conflict. The
    /// quotas take later revisions in the same log entry, which they share with other charges.
    Charged(ObjectCommand, Vec<Charge>),
    /// A write of objects that is refused unless its precondition holds. `Attributed` wraps it, not
    /// the reverse.
    Conditional(Precondition, Box<Command>),
    /// A write with a client's id, and the note for its [record](crate::RequestRecord). A known id
    /// is refused as a failed precondition. `Attributed` wraps it, not the reverse.
    Identified(RequestId, String, Box<Command>),
    /// As `Identified`, with the position that the proposer had when the attempt arrived. Its
    /// outcome is unknown if the table may have forgotten a later record of the same id.
    IdentifiedSince(RequestId, RequestPosition, String, Box<Command>),
    /// Write objects and keys, all or none.
    Transaction(Box<Transaction>),
}

impl Command {
    /// The command without its attribution, precondition and request id.
    pub fn unattributed(&self) -> &Self {
        match self {
            Self::Attributed(_, command)
            | Self::Conditional(_, command)
            | Self::Identified(_, _, command)
            | Self::IdentifiedSince(_, _, _, command) => command.unattributed(),
            other => other,
        }
    }

    /// The writes of objects in it.
    pub fn object_writes(&self) -> &[ObjectCommand] {
        match self.unattributed() {
            Self::Object(write) | Self::Charged(write, _) => std::slice::from_ref(write),
            Self::Objects(writes) => writes,
            Self::Transaction(transaction) => &transaction.objects,
            _ => &[],
        }
    }

    /// The compares and operations on keys in it.
    pub fn key_operations(&self) -> Option<&Txn> {
        match self.unattributed() {
            Self::EtcdTxn(txn) => Some(txn),
            Self::Transaction(transaction) => Some(&transaction.keys),
            _ => None,
        }
    }

    /// What it adds to quotas.
    pub fn charges(&self) -> &[Charge] {
        match self.unattributed() {
            Self::Charged(_, charges) => charges,
            Self::Transaction(transaction) => &transaction.charges,
            _ => &[],
        }
    }
}

/// When a command was proposed, and for whom.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attribution {
    /// Milliseconds since 1970, by the clock of the master that took the request.
    pub time_ms: i64,
    /// The author of each write, in order. The last one stands for all further writes.
    pub authors: Vec<Author>,
    /// Whether the write is only a heartbeat, which the history leaves out.
    pub is_heartbeat: bool,
}

/// Who made a write.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Author {
    pub user: String,
    /// The user's program.
    pub client: String,
}

/// A command about the [history of objects](crate::object_history).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HistoryCommand {
    /// Start recording changes, or change which resources are left out.
    Keep {
        /// The time, milliseconds since 1970.
        time_ms: i64,
        /// The key prefixes of the resources that are left out.
        excluded: Vec<Bytes>,
    },
    /// Record nothing, and drop all changes.
    Stop,
    /// Drop the oldest changes.
    Prune {
        /// The new floor.
        through: Revision,
        /// The time from which on all changes are kept.
        time_ms: i64,
    },
    /// Drop the oldest changes of one key. The proposer has looked them up, so that apply reads no
    /// disk.
    Purge {
        key: Bytes,
        /// The revisions of its changes from the first on, in ascending order.
        revisions: Vec<Revision>,
    },
}

/// A conditional write of one key. It touches no other key, so that a watch cut after any event
/// resumes without a gap.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectCommand {
    /// `/registry/<group>/<resource>/[<namespace>/]<name>`; the core group is written `core`.
    pub key: Bytes,
    /// The controller manager's epoch; `None` for users' writes. An epoch other than the current
    /// one voids the command.
    pub epoch: Option<Epoch>,
    /// The precondition at apply.
    pub expect: Expect,
    /// The effect when it holds.
    pub action: Action,
}

/// The precondition of an [`ObjectCommand`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Expect {
    /// The key has no live entry.
    Absent,
    /// The key's live entry has this mod revision.
    At(Revision),
    /// No precondition; a delete still needs a live entry.
    Any,
}

/// The effect of an [`ObjectCommand`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Write a value.
    Put(Payload),
    /// Delete the entry. For objects the event carries the last value with the deletion's revision.
    Delete,
}

/// A command with its identity and its sender's low-water mark, as the log holds it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SequencedCommand {
    /// The identity, equal on every retry.
    pub id: CommandId,
    /// The master has the outcomes of all sequences of the same boot up to this one, or has given
    /// up on them.
    pub low_water: u64,
    pub command: Command,
}
