//! The live keys of an etcd snapshot. Memory holds one number for each; values are read from the
//! file when they are visited.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{self, SHA256};
use bytes::Bytes;
use prost::Message;
use raft_proto::etcd::mvccpb::KeyValue;
use raft_state::{Revision, RevisionKey};

use super::{FINISHED_COMPACT, ReadAt, bucket, parse_revision};
use crate::Error;
use crate::bbolt::read::Database;

/// Size of the SHA-256 behind the database.
const DIGEST_BYTES: u64 = 32;
/// The size of a database is a multiple of this. etcd's own tools recognize the digest by it too.
const SECTOR: u64 = 512;
/// Size of the reads that verify the digest.
const READ_BYTES: usize = 1 << 20;

/// A checked snapshot.
pub struct LiveKeys<'a, F: ?Sized> {
    pub(super) database: Database<'a, F>,
    /// The newest version of each key that is not deleted, ascending.
    live: Vec<RevisionKey>,
    revision: Revision,
}

impl<'a, F: ReadAt + ?Sized> LiveKeys<'a, F> {
    /// Checks a snapshot of `length` bytes, and finds its live keys.
    ///
    /// # Errors
    /// When it is truncated or damaged, or has no checksum: a copy of a member's `db` file is not a
    /// snapshot.
    pub fn open(file: &'a F, length: u64) -> Result<Self, Error> {
        if length % SECTOR != DIGEST_BYTES {
            return Err(Error::damaged(
                length,
                "no checksum follows the database: take it with `etcdctl snapshot save`",
            ));
        }
        let length = length - DIGEST_BYTES;
        check_digest(file, length)?;
        let database = Database::open(file, length)?;

        let mut revision = 1;
        let mut live: BTreeMap<Bytes, RevisionKey> = BTreeMap::new();
        let found = database.bucket(bucket::KEY, |at, key, value| {
            let (version, deleted) = parse_version(at, key)?;
            let key = decode(at, value)?.key;
            revision = revision.max(version.revision);
            // `etcdutl snapshot restore --bump-revision` stores a revision without a key.
            if deleted || key.is_empty() {
                live.remove(&key);
            } else {
                live.insert(key, version);
            }
            Ok(())
        })?;
        if !found {
            return Err(Error::damaged(0, "the database has no bucket of keys: it is not etcd's"));
        }

        database.bucket(bucket::META, |_, key, value| {
            // The newest revisions may be deletions that are compacted.
            if key == FINISHED_COMPACT
                && let Some((main, ..)) = parse_revision(value)
            {
                revision = revision.max(main);
            }
            Ok(())
        })?;

        let mut live: Vec<_> = live.into_values().collect();
        live.sort_unstable();
        Ok(Self { database, live, revision })
    }

    /// The store's revision in the snapshot.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// The number of live keys.
    pub fn count(&self) -> usize {
        self.live.len()
    }

    /// Visits the live keys in the order of their last change.
    ///
    /// # Errors
    /// The first error of `visit`, or of reading the file.
    pub fn for_each<E: From<Error>>(
        &self,
        mut visit: impl FnMut(RevisionKey, KeyValue) -> Result<(), E>,
    ) -> Result<(), E> {
        let mut failure = None;
        let walked = self.database.bucket(bucket::KEY, |at, key, value| {
            let (version, _) = parse_version(at, key)?;
            if self.live.binary_search(&version).is_ok() {
                failure = visit(version, decode(at, value)?).err();
            }
            // The walk cannot return an `E`. Any error ends it, and `failure` has the real one.
            if failure.is_some() { Err(Error::CutShort { at }) } else { Ok(()) }
        });

        if let Some(failure) = failure {
            return Err(failure);
        }
        walked?;
        Ok(())
    }
}

/// The version that a storage key names, and whether it is a tombstone.
pub(super) fn parse_version(at: u64, key: &[u8]) -> Result<(RevisionKey, bool), Error> {
    let (revision, sub, deleted) =
        parse_revision(key).ok_or_else(|| Error::damaged(at, "a key that is not a revision"))?;
    let sub = u32::try_from(sub).map_err(|_| Error::damaged(at, "a revision that cannot be"))?;
    Ok((RevisionKey { revision, sub }, deleted))
}

pub(super) fn decode(at: u64, value: &[u8]) -> Result<KeyValue, Error> {
    KeyValue::decode(value).map_err(|error| Error::damaged(at, error.to_string()))
}

fn check_digest(file: &(impl ReadAt + ?Sized), length: u64) -> Result<(), Error> {
    let mut digest = digest::Context::new(&SHA256);
    let mut buffer = vec![0; READ_BYTES];
    let mut at = 0;
    while at < length {
        let part = usize::try_from(length - at).unwrap_or(usize::MAX).min(READ_BYTES);
        file.read_at(at, &mut buffer[..part])?;
        digest.update(&buffer[..part]);
        at += part as u64;
    }

    let mut stored = [0; DIGEST_BYTES as usize];
    file.read_at(length, &mut stored)?;
    if digest.finish().as_ref() == stored {
        Ok(())
    } else {
        Err(Error::damaged(length, "the checksum of the file is wrong"))
    }
}
