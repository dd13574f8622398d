//! The database of a stopped etcd member (`member/snap/db`), with its uncompacted history.

use std::collections::BTreeMap;
use std::fs::File;

use bytes::Bytes;
use raft_state::{Payload, RevisionKey, Scalars, VersionRecord};

use super::live_keys::{decode, parse_version};
use super::{FINISHED_COMPACT, SCHEDULED_COMPACT, bucket, import, parse_revision, users};
use crate::bbolt::read::Database;
use crate::{Contents, Error, Version};

/// Where the users are stored. No key has this revision: etcd's first write has the next.
const USERS_AT: RevisionKey = RevisionKey { revision: 1, sub: 0 };
/// Stands for a previous version that etcd has compacted. Nothing is stored there.
const COMPACTED: RevisionKey = RevisionKey { revision: 0, sub: 0 };

/// An open database. Every method fails when the part that it reads is damaged.
pub struct Backend<'a>(Database<'a, File>);

impl<'a> Backend<'a> {
    /// Opens a database for reading.
    pub fn open(file: &'a File) -> Result<Self, Error> {
        Database::open(file, file.metadata()?.len()).map(Self)
    }

    /// The index of the last log entry that the database reflects.
    pub fn applied_index(&self) -> Result<u64, Error> {
        let stored = self.rows(bucket::META)?.remove(&b"consistent_index"[..]);
        Ok(stored.and_then(|bytes| bytes.try_into().ok()).map_or(0, u64::from_be_bytes))
    }

    /// The members, each in etcd's JSON.
    pub fn members(&self) -> Result<Vec<Vec<u8>>, Error> {
        Ok(self.rows(b"members")?.into_values().collect())
    }

    /// Whether an alarm is raised.
    pub fn has_alarm(&self) -> Result<bool, Error> {
        Ok(!self.rows(b"alarm")?.is_empty())
    }

    /// All stored versions and deletions, the leases and the users. `token_key` will sign the users' tokens.
    pub fn contents(&self, token_key: Bytes) -> Result<Contents, Error> {
        let users = users::import(&self.0, USERS_AT, token_key)?;
        let mut versions: Vec<Version> = users.map(|record| (USERS_AT, record)).into_iter().collect();
        let mut live: BTreeMap<Bytes, usize> = BTreeMap::new();
        let mut revision = USERS_AT.revision;
        let has_keys = self.0.bucket(bucket::KEY, |offset, key, value| {
            let (at, is_deletion) = parse_version(offset, key)?;
            let stored = decode(offset, value)?;
            revision = revision.max(at.revision);
            // `etcdutl snapshot restore --bump-revision` stores a revision without a key.
            if stored.key.is_empty() {
                return Ok(());
            }
            if versions.last().is_some_and(|(last, _)| *last >= at) {
                return Err(Error::damaged(offset, "a version out of order"));
            }
            let replaced =
                if is_deletion { live.remove(&stored.key) } else { live.insert(stored.key.clone(), versions.len()) };
            let mut record = VersionRecord {
                key: stored.key,
                payload: (!is_deletion).then_some(Payload::Opaque(stored.value)),
                create_revision: stored.create_revision.cast_unsigned(),
                version: stored.version.cast_unsigned(),
                lease: stored.lease,
                previous: (stored.version != 1).then_some(COMPACTED),
            };
            if let Some((previous_at, previous)) = replaced.map(|index| &versions[index]) {
                record.previous = Some(*previous_at);
                if is_deletion {
                    record.create_revision = previous.create_revision;
                    record.version = previous.version;
                }
            }
            versions.push((at, record));
            Ok(())
        })?;
        if !has_keys {
            return Err(Error::damaged(0, "the database has no bucket of keys"));
        }
        let leases = import::leases(&self.0)?;
        for index in live.into_values() {
            let record = &mut versions[index].1;
            if !leases.contains_key(&record.lease) {
                record.lease = 0;
            }
        }
        let meta = self.rows(bucket::META)?;
        let floor = |key: &[u8]| meta.get(key).and_then(|value| parse_revision(value)).map_or(0, |(main, ..)| main);
        let compacted = floor(FINISHED_COMPACT).max(floor(SCHEDULED_COMPACT));
        let revision = revision.max(compacted);
        let scalars = Scalars { revision, compacted, grants: leases.len() as u64, ..Scalars::default() };
        Ok(Contents { scalars, versions, leases: leases.into_iter().collect(), ..Contents::default() })
    }

    fn rows(&self, bucket: &[u8]) -> Result<BTreeMap<Vec<u8>, Vec<u8>>, Error> {
        let mut rows = BTreeMap::new();
        self.0.bucket(bucket, |_, key, value| {
            rows.insert(key.to_vec(), value.to_vec());
            Ok(())
        })?;
        Ok(rows)
    }
}
