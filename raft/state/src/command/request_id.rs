//! The request id, by which the cluster recognizes a client's retry.

use serde::{Deserialize, Serialize};

/// The id that a client gave a write, as digests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestId {
    /// The owner of a fair share of the table: the tenant, or in a record of 0.3.0 the user.
    pub user: u64,
    /// The digest of the user together with the client's id.
    pub key: [u8; 16],
    /// The digest of the request, which a retry must repeat. It is keyed and covers the user's
    /// UID, except in a record of 0.3.0.
    pub content: [u8; 16],
}

/// How many request ids the cluster had recorded at some point of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestPosition(pub(crate) u64);
