//! Importing an etcd snapshot.

use std::collections::BTreeMap;

use prost::Message;
use raft_proto::etcd::mvccpb::KeyValue;
use raft_state::{Lease, Payload, RevisionKey, Scalars, VersionRecord};

use super::{LiveKeys, ReadAt, StoredLease, bucket, sealed, users};
use crate::bbolt::read::{Database, is_database};
use crate::contents::push_version;
use crate::{Contents, Error, Keep};

/// Whether a file begins like an etcd snapshot.
pub fn is_snapshot(first: &[u8]) -> bool {
    is_database(first)
}

/// Reads an etcd snapshot of `length` bytes: live keys, leases, users and roles. History and
/// members are not imported.
///
/// # Errors
/// When it is truncated or damaged, or has no checksum: a copy of a member's `db` file is not a
/// snapshot.
pub fn import(file: &(impl ReadAt + ?Sized), length: u64) -> Result<Contents, Error> {
    scan(file, length, Keep::All, |_| {})
}

/// Verifies an etcd snapshot, and visits each live version.
///
/// # Errors
/// Those of [`import`].
pub fn scan(
    file: &(impl ReadAt + ?Sized),
    length: u64,
    keep: Keep,
    mut visit: impl FnMut(&VersionRecord),
) -> Result<Contents, Error> {
    let keys = LiveKeys::open(file, length)?;
    let database = &keys.database;
    let newest = keys.revision();
    let leases = leases(database)?;
    let scalars = Scalars {
        revision: newest,
        compacted: newest,
        grants: leases.len() as u64,
        ..Scalars::default()
    };

    let has_lease = |id: i64| leases.contains_key(&id);
    let mut versions = Vec::new();
    let mut add = |at, record| {
        visit(&record);
        if keep == Keep::All {
            push_version(&mut versions, (at, record));
        }
    };
    keys.for_each(|at, value| {
        add(at, record(value, &has_lease));
        Ok::<_, Error>(())
    })?;

    // The users get a sub revision that no transaction reaches.
    let at = RevisionKey { revision: newest, sub: u32::MAX };
    if let Some(users) = users::import(database, at, bytes::Bytes::new())? {
        add(at, users);
    }

    let mut contents =
        Contents { scalars, versions, leases: leases.into_iter().collect(), ..Contents::default() };
    contents.sort();
    Ok(contents)
}

pub(super) fn leases<F: ReadAt + ?Sized>(
    database: &Database<'_, F>,
) -> Result<BTreeMap<i64, Lease>, Error> {
    let mut leases = BTreeMap::new();
    database.bucket(bucket::LEASE, |at, _, value| {
        let stored =
            StoredLease::decode(value).map_err(|error| Error::damaged(at, error.to_string()))?;
        if stored.id != 0 && stored.ttl_s > 0 {
            leases.insert(stored.id, Lease { ttl_s: stored.ttl_s, grant: leases.len() as u64 + 1 });
        }
        Ok(())
    })?;
    Ok(leases)
}

fn record(value: KeyValue, has_lease: &impl Fn(i64) -> bool) -> VersionRecord {
    let payload = object(&value).unwrap_or_else(|| Payload::Opaque(value.value.clone()));
    VersionRecord {
        key: value.key,
        payload: Some(payload),
        create_revision: value.create_revision.cast_unsigned(),
        version: value.version.cast_unsigned(),
        // The lease may have ended before its keys were deleted.
        lease: if has_lease(value.lease) { value.lease } else { 0 },
        previous: None,
    }
}

/// The object in a value of [`Export`](super::Export), without the resourceVersion that readers
/// splice in. Values that a kube-apiserver wrote have no resourceVersion, and stay opaque.
fn object(value: &KeyValue) -> Option<Payload> {
    const METADATA: &[u8] = b"\"metadata\":{";
    if !value.key.starts_with(b"/registry/") {
        return None;
    }
    if !value.value.starts_with(b"{") {
        return sealed::decode(&value.value);
    }

    let metadata_at = value.value.windows(METADATA.len()).position(|window| window == METADATA)?;
    let start = metadata_at + METADATA.len();
    let member = format!("\"resourceVersion\":\"{}\",", value.mod_revision);
    let rest = value.value[start..].strip_prefix(member.as_bytes())?;
    let json = [&value.value[..start], rest].concat();
    Some(Payload::Object { json: json.into(), splice_at: u32::try_from(start).ok()? })
}
