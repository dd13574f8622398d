//! The format of log entries, log ids and memberships on the disk. It is stable: later builds must
//! read what earlier ones wrote.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use bytes::Bytes;
use raft_log::codec;
use serde::{Deserialize, Serialize};

use crate::raft::types::{Address, Commands, Entry, LogId, Membership, Payload, log_id};

/// About how many bytes an entry takes.
pub(crate) fn entry_size(entry: &Entry) -> usize {
    64 + match &entry.payload {
        Payload::Normal(commands) => commands.0.len(),
        Payload::Blank | Payload::Membership(_) => 64,
    }
}

/// A log entry on the disk. Its record has the index.
#[derive(Serialize, Deserialize)]
struct StoredEntry {
    term: u64,
    leader: u64,
    payload: StoredPayload,
}

#[derive(Serialize, Deserialize)]
enum StoredPayload {
    Blank,
    Commands(Bytes),
    Membership(StoredVoters),
}

/// A membership on the disk.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct StoredVoters {
    voters: Vec<BTreeSet<u64>>,
    members: BTreeMap<u64, Address>,
}

impl From<&Membership> for StoredVoters {
    fn from(membership: &Membership) -> Self {
        Self {
            voters: membership.get_joint_config().clone(),
            members: membership.nodes().map(|(id, address)| (*id, address.clone())).collect(),
        }
    }
}

impl TryFrom<StoredVoters> for Membership {
    type Error = io::Error;

    fn try_from(stored: StoredVoters) -> io::Result<Self> {
        if stored.voters.is_empty() && stored.members.is_empty() {
            return Ok(Self::default());
        }
        Self::new(stored.voters, stored.members).map_err(io::Error::other)
    }
}

/// A log id on the disk: term, leader, index.
pub(crate) type StoredId = (u64, u64, u64);

pub(crate) fn stored_id(id: &LogId) -> StoredId {
    (id.leader_id.term, id.leader_id.node_id, id.index)
}

pub(crate) fn loaded_id((term, leader, index): StoredId) -> LogId {
    log_id(term, leader, index)
}

/// Encodes an entry, and returns it with the index of its record: openraft counts from 0, records
/// from 1.
pub(crate) fn encode_entry(entry: &Entry) -> (u64, Bytes) {
    let size = entry_size(entry);
    let payload = match &entry.payload {
        Payload::Blank => StoredPayload::Blank,
        Payload::Normal(commands) => StoredPayload::Commands(commands.0.clone()),
        Payload::Membership(membership) => StoredPayload::Membership(membership.into()),
    };
    let (term, leader, index) = stored_id(&entry.log_id);
    (index + 1, codec::encode_sized(&StoredEntry { term, leader, payload }, size).into())
}

pub(crate) fn decode_entry(record_index: u64, record: &[u8]) -> io::Result<Entry> {
    let stored: StoredEntry = codec::decode("an entry of the log", record)?;
    let payload = match stored.payload {
        StoredPayload::Blank => Payload::Blank,
        StoredPayload::Commands(bytes) => Payload::Normal(Commands(bytes)),
        StoredPayload::Membership(voters) => Payload::Membership(voters.try_into()?),
    };
    Ok(Entry { log_id: log_id(stored.term, stored.leader, record_index - 1), payload })
}

#[cfg(test)]
mod tests {
    use raft_state::store::MemberKind;

    use super::*;

    #[test]
    fn entries_come_back_as_they_were_stored() {
        let address = Address {
            name: "m1".to_owned(),
            peer: "h:1".to_owned(),
            kind: MemberKind::Standby,
            birth: 7,
            ..Address::default()
        };
        let membership = Membership::new(vec![BTreeSet::from([1])], BTreeMap::from([(1, address)]))
            .expect("valid");
        for payload in [
            Payload::Blank,
            Payload::Normal(Commands(Bytes::from_static(b"abc"))),
            Payload::Membership(membership),
        ] {
            let entry = Entry { log_id: log_id(3, 1, 9), payload };
            let (index, record) = encode_entry(&entry);
            assert_eq!(index, 10);
            assert_eq!(decode_entry(index, &record).expect("an entry"), entry);
        }
    }
}
