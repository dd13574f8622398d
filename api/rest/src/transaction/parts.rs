//! What a transaction consists of, its limits, and its outcome.

use axum::response::Response;
use bytes::Bytes;
use raft_state::Revision;
use raft_state::txn::{Compare, Delete, Put};

use super::condition::Condition;
use crate::Status;

/// The most writes. etcd allows 128 operations.
pub const WRITES_MAX: usize = 100;
/// The most conditions: enough for one on each key of a list that a program has read.
pub const CONDITIONS_MAX: usize = 1000;
/// The most that a transaction may send, and may store: the limit of one body in REST.
pub const BYTES_MAX: usize = 3 << 20;

/// The refusal of a transaction above [`WRITES_MAX`] or [`CONDITIONS_MAX`].
pub fn too_many_parts() -> Status {
    Status::bad_request(format!(
        "a transaction has at most {WRITES_MAX} writes and {CONDITIONS_MAX} conditions"
    ))
}

/// What a client asks for.
#[derive(Default)]
pub struct Transaction {
    /// The conditions on keys.
    pub compares: Vec<Compare>,
    pub conditions: Vec<Condition>,
    pub writes: Vec<Write>,
    /// If set, each request of `writes` must ask for a dry run too.
    pub dry_run: bool,
}

pub enum Write {
    /// A POST, PUT, PATCH or DELETE of one object, as REST takes it.
    Object(Box<http::Request<Bytes>>),
    Put(Put),
    Delete(Delete),
}

/// The outcome of a transaction that was not refused.
pub struct Done {
    /// Whether its conditions held.
    pub succeeded: bool,
    /// The store's revision at its end.
    pub revision: Revision,
    /// REST's response to each write of an object, in order. `None` when they are lost.
    pub results: Option<Vec<Response>>,
}
