//! The scalars of the replicated state: revision, epochs, compaction floor and hash of the live
//! entries.

use serde::{Deserialize, Serialize};

use crate::{Epoch, Revision};

/// Replicated numbers beside the keyspace. bincode writes them in this order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scalars {
    /// The store's revision.
    pub revision: Revision,
    /// The controller manager's epoch.
    pub epoch: Epoch,
    /// The compaction floor: reads and watches at lower revisions are refused.
    pub compacted: Revision,
    /// Sum of the digests of all live entries and leases, wrapping.
    pub hash: u128,
    /// Number of leases granted so far.
    pub grants: u64,
    /// The lease epoch: counts the leaders that have kept the leases. An expiry of an earlier one
    /// is void.
    pub lease_epoch: u64,
}
