//! The request id, by which the cluster recognizes a client's retry.

use serde::{Deserialize, Serialize};

/// The id that a client gave a write, as digests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestId {
    /// The user. Users share the table fairly.
    pub user: u64,
    /// The user together with the id.
    pub key: [u8; 16],
    /// The request, which a retry must repeat.
    pub content: [u8; 16],
}
