//! The database of a stopped etcd member (`member/snap/db`), with its uncompacted history.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;

use aws_lc_rs::digest::{Context, SHA256};
use bytes::Bytes;
use raft_state::{Lease, Payload, RevisionKey, Scalars, VersionRecord};

use super::live_keys::{decode, parse_version};
use super::{FINISHED_COMPACT, SCHEDULED_COMPACT, bucket, import, parse_revision, users};
use crate::Error;
use crate::bbolt::read::Database;

/// Where the users are stored. No key has this revision: etcd's first write has the next.
const USERS_AT: RevisionKey = RevisionKey { revision: 1, sub: 0 };
/// Stands for a previous version that etcd has compacted. Nothing is stored there.
const COMPACTED: RevisionKey = RevisionKey { revision: 0, sub: 0 };

/// What the next version of a key needs of the one before.
struct LiveVersion {
    at: RevisionKey,
    create_revision: u64,
    version: u64,
}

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

    /// The major and minor version that the members have agreed on.
    pub fn cluster_version(&self) -> Result<Option<(u32, u32)>, Error> {
        let stored = self.rows(b"cluster")?.remove(&b"clusterVersion"[..]).unwrap_or_default();
        let text = String::from_utf8_lossy(&stored);
        let mut numbers = text.split('.').map_while(|number| number.parse().ok());
        Ok(numbers.next().zip(numbers.next()))
    }

    /// A digest of keys, leases and users, which does not depend on the layout of the file.
    pub fn digest(&self) -> Result<u64, Error> {
        let mut digest = Context::new(&SHA256);
        digest.update(&self.compacted()?.to_be_bytes());
        for name in [bucket::KEY, bucket::LEASE, b"auth", b"authRoles", b"authUsers"] {
            self.0.bucket(name, |_, key, value| {
                for part in [name, key, value] {
                    digest.update(&(part.len() as u64).to_be_bytes());
                    digest.update(part);
                }
                Ok(())
            })?;
        }
        Ok(u64::from_be_bytes(*digest.finish().as_ref().first_chunk().expect("32 bytes")))
    }

    /// The leases by id. A key may name one that has ended.
    pub fn leases(&self) -> Result<BTreeMap<i64, Lease>, Error> {
        import::leases(&self.0)
    }

    /// The record of the users and roles, if there are any. `token_key` will sign their tokens.
    pub fn users(&self, token_key: Bytes) -> Result<Option<(RevisionKey, VersionRecord)>, Error> {
        Ok(users::import(&self.0, USERS_AT, token_key)?.map(|record| (USERS_AT, record)))
    }

    /// Visits the [users](Self::users), and all stored versions and deletions in order. Returns the
    /// counters, without a hash.
    pub fn scan(
        &self,
        token_key: Bytes,
        mut visit: impl FnMut(RevisionKey, VersionRecord) -> io::Result<()>,
    ) -> Result<Scalars, Error> {
        let mut last = None;
        if let Some((at, users)) = self.users(token_key)? {
            last = Some(at);
            visit(at, users)?;
        }

        let mut live: BTreeMap<Bytes, LiveVersion> = BTreeMap::new();
        let mut revision = USERS_AT.revision;
        let has_keys = self.0.bucket(bucket::KEY, |offset, key, value| {
            let (at, is_deletion) = parse_version(offset, key)?;
            let stored = decode(offset, value)?;
            revision = revision.max(at.revision);
            // `etcdutl snapshot restore --bump-revision` stores a revision without a key.
            if stored.key.is_empty() {
                return Ok(());
            }
            if last.replace(at) >= Some(at) {
                return Err(Error::damaged(offset, "a version out of order"));
            }

            let mut record = VersionRecord {
                key: stored.key,
                payload: (!is_deletion).then_some(Payload::Opaque(stored.value)),
                create_revision: stored.create_revision.cast_unsigned(),
                version: stored.version.cast_unsigned(),
                lease: stored.lease,
                previous: (stored.version != 1).then_some(COMPACTED),
            };

            let current = LiveVersion {
                at,
                create_revision: record.create_revision,
                version: record.version,
            };
            let replaced = if is_deletion {
                live.remove(&record.key)
            } else {
                live.insert(record.key.clone(), current)
            };
            if let Some(previous) = replaced {
                record.previous = Some(previous.at);
                if is_deletion {
                    record.create_revision = previous.create_revision;
                    record.version = previous.version;
                }
            }
            Ok(visit(at, record)?)
        })?;

        if !has_keys {
            return Err(Error::damaged(0, "the database has no bucket of keys"));
        }

        let compacted = self.compacted()?;
        Ok(Scalars {
            revision: revision.max(compacted),
            compacted,
            grants: self.leases()?.len() as u64,
            ..Scalars::default()
        })
    }

    fn compacted(&self) -> Result<u64, Error> {
        let meta = self.rows(bucket::META)?;
        let floor = |key: &[u8]| {
            meta.get(key).and_then(|value| parse_revision(value)).map_or(0, |(main, ..)| main)
        };
        Ok(floor(FINISHED_COMPACT).max(floor(SCHEDULED_COMPACT)))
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
