//! The voters that a simulated disk records. The simulator needs them to tell which members are a
//! majority, also while none runs.

use std::collections::BTreeSet;
use std::io;

use bytes::Bytes;
use raft_log::LastApplied;

use crate::raft::types::Payload;
use crate::storage::log::entry::decode_entry;
use crate::storage::state::applied::decode_applied;

/// One set of member ids, or two during a change.
pub type Voters = Vec<BTreeSet<u64>>;

/// The voters of an applied state.
///
/// # Errors
/// When the position cannot be decoded.
pub fn applied_voters(applied: &LastApplied) -> io::Result<Voters> {
    Ok(decode_applied(applied)?.last_membership.membership().get_joint_config().clone())
}

/// The voters that a record of the log sets; `None` when it is no membership.
///
/// # Errors
/// When the record cannot be decoded.
pub fn logged_voters(index: u64, record: &Bytes) -> io::Result<Option<Voters>> {
    Ok(match decode_entry(index, record)?.payload {
        Payload::Membership(membership) => Some(membership.get_joint_config().clone()),
        Payload::Blank | Payload::Normal(_) => None,
    })
}
