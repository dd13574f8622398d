//! The request table: outcomes of writes that clients gave an id, so that a retry through any
//! master is applied once.
//!
//! The table is bounded by size and not by age: a master with a wrong clock must not make the
//! cluster forget ids. Each record is stored and hashed as a [`MetadataRecord`]. Backups leave
//! the records out.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use super::ClusterMetadataChange;
use super::record::{MetadataRecord, RecordValue};
use crate::{Outcome, RequestId, RequestPosition, Revision};

/// The bound of the table: about 100,000 records. Like the next constant, it is part of the log's
/// format.
const BYTES_MAX: usize = 32 << 20;
/// What a record takes in memory beside its note, with the indexes.
const RECORD_BYTES: usize = 288;

/// What the cluster remembers of a write with an id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestRecord {
    pub id: RequestId,
    /// The store's revision before the write.
    pub revision_before: Revision,
    /// The outcome, without the responses of a transaction.
    pub outcome: Outcome,
    /// What the proposer needs beside the outcome to build the response again.
    pub note: String,
}

impl RequestRecord {
    fn size_bytes(&self) -> usize {
        RECORD_BYTES + self.note.len()
    }
}

/// A record with its place in the order of writes.
#[derive(Debug, PartialEq, Eq)]
struct NumberedRequest {
    number: u64,
    record: Arc<RequestRecord>,
}

impl MetadataRecord for NumberedRequest {
    const PREFIX: &'static str = "request/";

    fn key(&self) -> String {
        format!("{:020}", self.number)
    }

    /// The fields in hexadecimal, a space, and the note.
    fn encode(&self) -> RecordValue {
        let fields = (&self.record.id, self.record.revision_before, &self.record.outcome);
        let bytes = bincode::serde::encode_to_vec(fields, bincode::config::standard())
            .expect("numbers can be encoded");
        let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 15]);
        let mut text: String =
            digits.filter_map(|digit| char::from_digit(digit.into(), 16)).collect();
        text.extend([" ", &self.record.note]);
        RecordValue::of_text(text)
    }

    fn decode(key: &str, value: RecordValue) -> Option<Self> {
        let (digits, note) = value.text.as_ref()?.split_once(' ')?;
        let byte = |at| u8::from_str_radix(digits.get(at..at + 2)?, 16).ok();
        let bytes: Vec<u8> = (0..digits.len()).step_by(2).map(byte).collect::<Option<_>>()?;

        let (fields, _) =
            bincode::serde::decode_from_slice(&bytes, bincode::config::standard()).ok()?;
        let (id, revision_before, outcome) = fields;
        let record =
            Arc::new(RequestRecord { id, revision_before, outcome, note: note.to_owned() });
        Some(Self { number: key.parse().ok()?, record })
    }
}

/// The records by their keys, as snapshots have them. O(1) to clone.
pub(crate) type RequestsByKey = OrdMap<[u8; 16], Arc<RequestRecord>>;

/// The table. Records are numbered in the order of their writes.
#[derive(Default)]
pub(crate) struct RequestTable {
    pub(crate) by_key: RequestsByKey,
    by_number: BTreeMap<u64, Arc<RequestRecord>>,
    /// User and number of each record.
    by_user: BTreeSet<(u64, u64)>,
    bytes_of_user: BTreeMap<u64, usize>,
    users_by_bytes: BTreeSet<(usize, u64)>,
    bytes: usize,
    /// The wrapping sum of the digests of all rows.
    pub(crate) sum: u128,
}

impl RequestTable {
    /// Loads a stored row. Returns false if the row is not a request record.
    pub(crate) fn load(&mut self, change: &ClusterMetadataChange) -> bool {
        let Some(NumberedRequest { number, record }) = change.record() else { return false };
        self.insert(number, record);
        true
    }

    /// The number of the next record.
    pub(crate) fn position(&self) -> RequestPosition {
        RequestPosition(self.by_number.last_key_value().map_or(0, |(last, _)| last + 1))
    }

    /// Whether this id may have been recorded at `since` or later, and evicted again.
    pub(crate) fn may_have_forgotten(&self, id: &RequestId, since: RequestPosition) -> bool {
        // A user's records are evicted in their order.
        let has_older = self.by_user.range((id.user, 0)..(id.user, since.0)).next().is_some();
        if has_older || self.by_key.contains_key(&id.key) {
            return false;
        }
        let kept = self.by_number.range(since.0..).count() as u64;
        since.0 + kept < self.position().0
    }

    /// The rows that [`RequestTable::load`] makes this table from.
    pub(crate) fn rows(&self) -> impl Iterator<Item = ClusterMetadataChange> {
        let records = self.by_number.iter();
        records.map(|(number, record)| {
            NumberedRequest { number: *number, record: record.clone() }.change()
        })
    }

    /// Adds a record, after making room for it. `compacted` is the store's compaction floor.
    pub(crate) fn add(
        &mut self,
        record: RequestRecord,
        compacted: Revision,
        changes: &mut Vec<ClusterMetadataChange>,
    ) {
        let RequestPosition(number) = self.position();
        while self.bytes + record.size_bytes() > BYTES_MAX
            && let Some(evicted) = self.next_to_evict(compacted)
        {
            changes.extend(self.remove(evicted));
        }
        changes.push(self.insert(number, Arc::new(record)));
    }

    /// The oldest record if it is from before the last compaction, else the oldest one of the user
    /// who takes the most room.
    fn next_to_evict(&self, compacted: Revision) -> Option<u64> {
        let (number, oldest) = self.by_number.first_key_value()?;
        if oldest.revision_before < compacted {
            return Some(*number);
        }
        let (_, user) = self.users_by_bytes.last()?;
        self.by_user.range((*user, 0)..).next().map(|(_, number)| *number)
    }

    fn insert(&mut self, number: u64, record: Arc<RequestRecord>) -> ClusterMetadataChange {
        let change = NumberedRequest { number, record: record.clone() }.change();
        self.sum = self.sum.wrapping_add(change.record_digest());
        self.account(record.id.user, record.size_bytes(), 0);
        self.by_user.insert((record.id.user, number));
        self.by_key.insert(record.id.key, record.clone());
        self.by_number.insert(number, record);
        change
    }

    fn remove(&mut self, number: u64) -> Option<ClusterMetadataChange> {
        let record = self.by_number.remove(&number)?;
        let stored = NumberedRequest { number, record: record.clone() };
        self.sum = self.sum.wrapping_sub(stored.change().record_digest());
        self.account(record.id.user, 0, record.size_bytes());
        self.by_user.remove(&(record.id.user, number));
        self.by_key.remove(&record.id.key);
        Some(ClusterMetadataChange::deleting(&stored))
    }

    fn account(&mut self, user: u64, added_bytes: usize, removed_bytes: usize) {
        self.bytes = self.bytes + added_bytes - removed_bytes;
        let before = self.bytes_of_user.remove(&user).unwrap_or(0);
        self.users_by_bytes.remove(&(before, user));
        let after = before + added_bytes - removed_bytes;
        if after > 0 {
            self.bytes_of_user.insert(user, after);
            self.users_by_bytes.insert((after, user));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ClusterMetadata;

    fn record(user: u64, key: u8, note: &str) -> RequestRecord {
        let id = RequestId { user, key: [key; 16], content: [0xab; 16] };
        RequestRecord {
            id,
            revision_before: key.into(),
            outcome: Outcome::Done { revision: 9 },
            note: note.to_owned(),
        }
    }

    #[test]
    fn a_record_keeps_its_stored_form() {
        let record = NumberedRequest { number: 3, record: Arc::new(record(7, 8, "a note")) };
        let stored =
            "0708080808080808080808080808080808abababababababababababababababab080009 a note";
        let ClusterMetadataChange::Token(id, Some(row)) = record.change() else { panic!("no row") };
        assert_eq!(
            (id.as_str(), row.name.as_deref()),
            ("request/00000000000000000003", Some(stored))
        );
        assert_eq!(record.change().record(), Some(record));
    }

    #[test]
    fn an_id_may_be_forgotten_only_after_a_later_eviction() {
        let quarter = "x".repeat(BYTES_MAX / 4 - RECORD_BYTES);
        let mut table = RequestTable::default();
        for (user, key) in [(1, 0), (2, 1), (2, 2), (2, 3), (2, 4)] {
            table.add(record(user, key, &quarter), 0, &mut Vec::new());
        }
        for (why, user, key, since, expected) in [
            ("its record is evicted", 2, 1, 1, true),
            ("the proposer knew the evicted record", 2, 9, 2, false),
            ("its record is kept", 2, 2, 1, false),
            ("an older record of its user is kept", 1, 9, 1, false),
            ("nothing was recorded since", 3, 9, 5, false),
        ] {
            let id = record(user, key, "").id;
            assert_eq!(table.may_have_forgotten(&id, RequestPosition(since)), expected, "{why}");
        }
    }

    #[test]
    fn a_busy_user_evicts_only_own_and_compacted_records() {
        let quarter = "x".repeat(BYTES_MAX / 4 - RECORD_BYTES);
        let mut table = RequestTable::default();
        let mut changes = Vec::new();
        let keys = |table: &RequestTable| table.by_key.keys().map(|key| key[0]).collect::<Vec<_>>();
        for (user, key) in [(1, 1), (2, 2), (2, 3), (2, 4), (2, 5), (2, 6)] {
            table.add(record(user, key, &quarter), 0, &mut changes);
        }
        assert_eq!(keys(&table), [1, 4, 5, 6]);
        table.add(record(2, 7, &quarter), 2, &mut changes);
        assert_eq!(keys(&table), [4, 5, 6, 7]);

        let mut of_earlier_build = ClusterMetadata::default();
        changes.iter().for_each(|change| of_earlier_build.apply(change));
        assert_eq!(of_earlier_build.sum(), table.sum);
        let mut loaded = RequestTable::default();
        for (id, row) in &of_earlier_build.tokens {
            assert!(loaded.load(&ClusterMetadataChange::Token(id.clone(), Some(row.clone()))));
        }
        assert_eq!((keys(&loaded), loaded.sum, loaded.bytes), (keys(&table), table.sum, BYTES_MAX));
    }
}
