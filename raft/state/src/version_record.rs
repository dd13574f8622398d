//! Version records: how the state keeps each version of a key on disk, ordered by revision as in
//! etcd's backend.

use std::ops::Range;

use bytes::Bytes;
use planted_bugs::planted;
use serde::{Deserialize, Serialize};

use crate::Revision;
use crate::payload::Payload;

/// The storage key of a version: its revision, and its number among the changes of that revision
/// (etcd's `main` and `sub`).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct RevisionKey {
    pub revision: Revision,
    /// Counts from 0 within the revision: a transaction or a revoked lease changes several keys.
    /// See also [`RevisionKey::before_end`].
    pub sub: u32,
}

/// The values of `sub` that say where a [`Transaction`](crate::Transaction) ends. No revision has
/// that many changes. The end is in the storage key because every stored form of a version keeps
/// that, and the release before reads it like any other.
const BEFORE_END: Range<u32> = 1 << 31..(1 << 31) + (1 << 16);

impl RevisionKey {
    /// The key of the only change of a revision, whose transaction takes `remaining` more.
    pub fn before_end(revision: Revision, remaining: u16) -> Self {
        let sub = if remaining == 0 { 0 } else { BEFORE_END.start + u32::from(remaining) };
        Self { revision, sub }
    }

    /// The last revision of the transaction that has made this change.
    pub fn transaction_end(self) -> Revision {
        if BEFORE_END.contains(&self.sub) && !planted!(TransactionEndsEarly) {
            self.revision + Revision::from(self.sub - BEFORE_END.start)
        } else {
            self.revision
        }
    }

    /// Whether no later revision belongs to the same transaction.
    pub fn ends_transaction(self) -> bool {
        self.transaction_end() == self.revision
    }

    /// The lowest key above all changes of a revision.
    pub fn after(revision: Revision) -> Self {
        Self { revision: revision + 1, sub: 0 }
    }
}

/// One version of a key, or its deletion, as stored under its [`RevisionKey`]. `B` is the type of
/// the bytes, as in [`Payload`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionRecord<B = Bytes> {
    pub key: B,
    /// The value as proposed, encrypted if it was; `None` for a deletion.
    pub payload: Option<Payload<B>>,
    /// Revision at which the key was created.
    pub create_revision: Revision,
    /// 1 at creation, then counting up. A deletion has the number of the deleted version.
    pub version: u64,
    /// The lease that the key is attached to; 0 for none.
    pub lease: i64,
    /// The storage key of the version that this one supersedes.
    pub previous: Option<RevisionKey>,
}
