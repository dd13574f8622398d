//! A transaction over objects and keys, as the log holds it.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::{Charge, ObjectCommand, Revision, Txn};

/// Each write of an object takes a revision, in order, and then the keys share one.
///
/// The outcome is [`Outcome::Txn`](crate::Outcome::Txn), with the last of these revisions. It is
/// refused as a conflict if anything has changed that the master built it on: the master then
/// builds it again.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    /// The client's conditions, also those on objects, and in `then` the puts and deletions of
    /// keys. These must not touch an object.
    pub keys: Txn,
    /// None of them writes a quota that is in `charges`.
    pub objects: Vec<ObjectCommand>,
    pub charges: Vec<Charge>,
    /// Further objects that the master has read, each with its mod revision.
    pub reads: Vec<(Bytes, Revision)>,
}
