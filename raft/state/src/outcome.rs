//! The outcome of a command at apply: success with its revision, or a refusal. Equal on every
//! replica.

use serde::{Deserialize, Serialize};

use crate::txn::OpResponses;
use crate::{Epoch, Revision};

/// The outcome of a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Outcome {
    /// Written or deleted at this revision.
    Done {
        /// The revision that the command took.
        revision: Revision,
    },
    /// The epoch is open.
    EpochOpened {
        /// The new epoch.
        epoch: Epoch,
        /// The store's revision when it opened.
        revision: Revision,
    },
    /// The transaction is applied.
    Txn {
        /// The store's revision afterwards: the transaction's own when it changed anything.
        revision: Revision,
        /// Whether all its compares held.
        succeeded: bool,
        /// The responses of its operations; only on the member that proposed it, see
        /// [`OpResponses`].
        #[serde(skip)]
        responses: OpResponses,
    },
    /// The lease is granted.
    LeaseGranted {
        /// The number of the grant, see [`Lease::grant`](crate::Lease::grant).
        grant: u64,
        /// The store's revision.
        revision: Revision,
    },
    /// The lease has ended, and its keys are deleted.
    LeaseEnded {
        /// The store's revision afterwards: the deletions' revision if there were any.
        revision: Revision,
        /// Number of keys deleted.
        deleted: u64,
    },
    /// The lease epoch is open.
    LeaseEpochOpened { epoch: u64 },
    /// A member id was allocated.
    MemberIdAllocated { id: u64 },
    /// The join token is created or revoked.
    JoinTokenSet,
    /// The revision is raised.
    RevisionBumped {
        /// The new revision; everything before is compacted.
        revision: Revision,
    },
    /// History is compacted.
    Compacted {
        /// The new compaction floor.
        revision: Revision,
    },
    /// The command was refused and changed nothing.
    Refused(Refusal),
}

impl Outcome {
    /// The outcome without the responses of a transaction, as the retry window keeps it.
    #[must_use]
    pub fn without_responses(&self) -> Self {
        match self {
            Self::Txn { revision, succeeded, .. } => Self::Txn {
                revision: *revision,
                succeeded: *succeeded,
                responses: OpResponses::default(),
            },
            other => other.clone(),
        }
    }
}

/// Why a command was refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    /// [`Expect::Absent`](crate::Expect::Absent), but the key has a live entry.
    #[error("the key exists at revision {mod_revision}")]
    Exists {
        /// Revision of the live entry.
        mod_revision: Revision,
    },
    /// The command needs a live entry, and there is none.
    #[error("the key does not exist")]
    NotFound,
    /// [`Expect::At`](crate::Expect::At) another revision.
    #[error("the key is at revision {mod_revision}")]
    Conflict {
        /// Revision of the live entry.
        mod_revision: Revision,
    },
    /// A newer controller manager has opened its epoch.
    #[error("epoch {current} is open")]
    StaleEpoch {
        /// The current epoch.
        current: Epoch,
    },
    /// The retry window no longer holds this command's id: it may have been applied before, and is
    /// not applied again.
    #[error("the outcome of this command is unknown")]
    OutcomeUnknown,
    /// Compaction at a revision that is compacted already, or not reached yet.
    #[error("revision {requested} cannot be compacted: floor {floor}, current {current}")]
    BadCompaction {
        requested: Revision,
        /// The compaction floor.
        floor: Revision,
        /// The store's revision.
        current: Revision,
    },
    /// There is no such lease.
    #[error("the lease does not exist")]
    LeaseNotFound,
    /// There is a lease with this id.
    #[error("the lease exists")]
    LeaseExists,
    /// The lease's id or TTL is out of bounds.
    #[error("a lease needs an id, and a TTL above 0")]
    BadLease,
    /// The expiry was measured in an earlier lease epoch, or is of another grant.
    #[error("the expiry is void: lease epoch {epoch} is open")]
    StaleExpiry {
        /// The current lease epoch.
        epoch: u64,
    },
    /// The transaction writes one key twice.
    #[error("the transaction writes a key twice")]
    DuplicateKey,
    /// The transaction reads a revision that is not reached yet.
    #[error("revision {requested} is in the future, the store is at {current}")]
    FutureRevision {
        requested: Revision,
        /// The store's revision.
        current: Revision,
    },
    /// The transaction reads a revision that is compacted.
    #[error("revision {requested} is compacted, the floor is {floor}")]
    CompactedRevision {
        requested: Revision,
        /// The compaction floor.
        floor: Revision,
    },
    /// The encrypted payload cannot be decrypted with the cluster's keys.
    #[error("the value cannot be decrypted")]
    NotDecryptable,
}

impl Refusal {
    /// The [`Precondition`](crate::Precondition) of a write does not hold. It is a conflict at a
    /// revision that no key has, and not a variant of its own: outcomes are stored, and after a
    /// downgrade the release before could not open a state with an unknown variant.
    pub const PRECONDITION_FAILED: Self = Self::Conflict { mod_revision: 0 };
}
