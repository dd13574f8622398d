//! Typed records of the cluster metadata: replicated state that has no key in the store and takes
//! no revision.
//!
//! Records are stored in the table of join tokens. Every release replicates, hashes and snapshots
//! that table, so a new kind of record needs no feature level. Only this module knows that. Backups
//! hold a kind only if they name it.

use super::{ClusterMetadata, ClusterMetadataChange, JoinToken};
use crate::Command;

/// The stored value of a record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecordValue {
    pub(super) text: Option<String>,
    pub(super) digest: [u8; 32],
}

impl RecordValue {
    pub(super) fn of_text(text: String) -> Self {
        Self { text: Some(text), digest: [0; 32] }
    }
}

/// A kind of record. Its encoding is a stored format, and must not change.
pub trait MetadataRecord: Sized {
    /// The beginning of the ids of this kind's rows. It contains a slash, which no join token's id
    /// does.
    const PREFIX: &'static str;

    /// What distinguishes the record from others of its kind. Empty if a cluster has only one.
    fn key(&self) -> String {
        String::new()
    }

    /// Encodes the fields that are not in the key.
    fn encode(&self) -> RecordValue;

    /// Decodes a row; `None` if it is not of this kind.
    fn decode(key: &str, value: RecordValue) -> Option<Self>;

    /// The command that stores the record, and replaces one with the same key.
    fn command(&self) -> Command {
        Command::JoinToken { id: row_id(self), token: Some(row(self)) }
    }

    /// The command that deletes the record.
    fn delete_command(&self) -> Command {
        Command::JoinToken { id: row_id(self), token: None }
    }

    /// The change that stores the record without a command, as a restore does.
    fn change(&self) -> ClusterMetadataChange {
        ClusterMetadataChange::Token(row_id(self), Some(row(self)))
    }
}

fn row_id<R: MetadataRecord>(record: &R) -> String {
    format!("{}{}", R::PREFIX, record.key())
}

/// The row never expires, because every release deletes expired tokens.
fn row(record: &impl MetadataRecord) -> JoinToken {
    let RecordValue { text, digest } = record.encode();
    JoinToken { hash: digest, replica: false, name: text, expires_s: u64::MAX }
}

fn from_row<R: MetadataRecord>(id: &str, row: &JoinToken) -> Option<R> {
    R::decode(id.strip_prefix(R::PREFIX)?, RecordValue { text: row.name.clone(), digest: row.hash })
}

impl ClusterMetadataChange {
    pub(super) fn deleting(record: &impl MetadataRecord) -> Self {
        Self::Token(row_id(record), None)
    }

    /// The record that this change stores, if it is of this kind.
    pub(super) fn record<R: MetadataRecord>(&self) -> Option<R> {
        let Self::Token(id, Some(row)) = self else { return None };
        from_row(id, row)
    }

    /// What the record that this change stores adds to the state's hash.
    pub(super) fn record_digest(&self) -> u128 {
        let Self::Token(id, Some(row)) = self else { return 0 };
        row.digest(id)
    }
}

impl ClusterMetadata {
    /// All records of a kind, in the order of their keys.
    pub fn records<R: MetadataRecord>(&self) -> impl Iterator<Item = R> {
        self.tokens.iter().filter_map(|(id, row)| from_row(id, row))
    }

    /// The record of a kind of which a cluster has only one.
    pub fn record<R: MetadataRecord>(&self) -> Option<R> {
        self.record_by_key("")
    }

    pub(super) fn record_by_key<R: MetadataRecord>(&self, key: &str) -> Option<R> {
        let id = [R::PREFIX, key].concat();
        from_row(&id, self.tokens.get(&id)?)
    }

    /// A join token by its public part.
    pub fn token(&self, id: &str) -> Option<&JoinToken> {
        if is_record(id) { None } else { self.tokens.get(id) }
    }

    /// All join tokens, with their public parts.
    pub fn tokens(&self) -> impl Iterator<Item = (&String, &JoinToken)> {
        self.tokens.iter().filter(|(id, _)| !is_record(id))
    }
}

fn is_record(id: &str) -> bool {
    id.contains('/')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster_metadata::setting::SettingRecord;
    use crate::{
        BackupTimeline, ClusterSetting, EtcdAlarm, Lineage, LineageRecord, RevisionTimes,
        Revocation, RevocationKind,
    };

    #[track_caller]
    fn check<R: MetadataRecord + PartialEq + std::fmt::Debug>(
        record: R,
        id: &str,
        name: Option<&str>,
    ) {
        let token = JoinToken {
            hash: [0; 32],
            replica: false,
            name: name.map(str::to_owned),
            expires_s: u64::MAX,
        };
        assert_eq!(record.command(), Command::JoinToken { id: id.to_owned(), token: Some(token) });

        let mut metadata = ClusterMetadata::default();
        metadata.apply(&record.change());
        assert_eq!(metadata.records::<R>().collect::<Vec<_>>(), [record]);
        assert_eq!((metadata.token(id), metadata.tokens().count()), (None, 0));
    }

    #[test]
    fn records_keep_their_stored_form_and_are_no_tokens() {
        check(Revocation::new(RevocationKind::User, "jane", 7), "revoked/user/jane", Some("7 0"));
        check(
            SettingRecord { setting: ClusterSetting::FeatureLevel, value: 9 },
            "setting/feature-level",
            Some("9"),
        );
        check(
            SettingRecord { setting: ClusterSetting::VoterMemory, value: 80 },
            "setting/voter-memory",
            Some("80"),
        );
        check(BackupTimeline(0xabc), "setting/backup-timeline", Some("00000abc"));
        check(
            RevisionTimes { expired: 3, samples: vec![(5, 70), (9, 80)] },
            "cluster/revision-times",
            Some("3 5@70 9@80"),
        );
        check(
            EtcdAlarm { member_id: 12, name: "NOSPACE".to_owned() },
            "etcd-alarm/12/NOSPACE",
            None,
        );

        let restored =
            LineageRecord { lineage: Lineage::from_ids(&[11, 10]).unwrap(), drawn_by: None };
        let drawn = LineageRecord { drawn_by: Some("c 1".to_owned()), ..restored.clone() };
        check(restored, "cluster/lineage", Some("000000000000000b,000000000000000a"));
        check(drawn, "cluster/lineage", Some("000000000000000b,000000000000000a c 1"));
    }
}
