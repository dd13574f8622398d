//! The applied position: the last applied log entry and the membership at that entry, and their
//! format on the disk.

use std::collections::BTreeSet;
use std::io;

use raft_log::codec;
use raft_state::state_hash::digest_numbers;
use raft_state::{Epoch, Revision};

use crate::raft::types::{LogId, Membership, SnapshotMeta, StoredMembership};
use crate::storage::log::entry::{StoredId, StoredVoters, loaded_id, stored_id};

/// How far this member has applied the log, and what the state is there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AppliedState {
    /// Log index.
    pub(crate) index: u64,
    /// The store's revision.
    pub(crate) revision: Revision,
    /// The epoch in force.
    pub(crate) epoch: Epoch,
    /// What the state counts towards the memory budget.
    pub(crate) size_bytes: u64,
    /// The stored feature level.
    pub(crate) feature_level: Option<u32>,
    /// The last entry that may have a command which the release before cannot read.
    pub(crate) last_new_command: Option<u64>,
    /// The stored memory of the smallest voter.
    pub(crate) voter_memory_bytes: Option<u64>,
    /// The amount of memory that buffers are sized by.
    pub(crate) buffer_memory_bytes: usize,
    /// The hash over the whole state.
    pub(crate) hash: u128,
}

/// A membership on the disk, with the log id of its entry.
type StoredMembershipRecord = (Option<StoredId>, StoredVoters);

fn encode_membership(membership: &StoredMembership) -> Vec<u8> {
    let record: StoredMembershipRecord =
        (membership.log_id().as_ref().map(stored_id), StoredVoters::from(membership.membership()));
    codec::encode(&record)
}

/// What the membership adds to the hash over the whole state: the position of its entry, the voters
/// and the learners.
pub(crate) fn membership_hash(stored: &StoredMembership) -> u128 {
    let membership = stored.membership();
    let (entries, term) =
        stored.log_id().as_ref().map_or((0, 0), |id| (id.index + 1, id.leader_id.term));
    let mut words = vec![entries, term];
    let learners: BTreeSet<u64> = membership.non_write_voter_ids().collect();
    for ids in membership.get_joint_config().iter().chain([&learners]) {
        words.push(ids.len() as u64);
        words.extend(ids);
    }
    digest_numbers(b'M', &words)
}

fn decode_membership(bytes: &[u8]) -> io::Result<StoredMembership> {
    if bytes.is_empty() {
        return Ok(StoredMembership::default());
    }
    let (at, voters): StoredMembershipRecord = codec::decode("the membership", bytes)?;
    Ok(StoredMembership::new(at.map(loaded_id), Membership::try_from(voters)?))
}

/// Encodes the position after an entry, as the state's files keep it.
pub(crate) fn encode_applied(id: &LogId, membership: &StoredMembership) -> raft_log::LastApplied {
    raft_log::LastApplied {
        index: id.index + 1,
        log_id: codec::encode(&stored_id(id)),
        membership: encode_membership(membership),
    }
}

/// Decodes the position that the state's files have.
pub(crate) fn decode_applied(applied: &raft_log::LastApplied) -> io::Result<SnapshotMeta> {
    let last_log_id = match applied.index {
        0 => None,
        _ => Some(loaded_id(codec::decode::<StoredId>("the applied index", &applied.log_id)?)),
    };
    Ok(SnapshotMeta { last_log_id, last_membership: decode_membership(&applied.membership)? })
}
