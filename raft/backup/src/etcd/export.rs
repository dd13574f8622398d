//! Exporting a store as an etcd snapshot.

use std::sync::Arc;

use aws_lc_rs::digest::{self, SHA256};
use bytes::Bytes;
use prost::Message;
use raft_proto::etcd::mvccpb::KeyValue;
use raft_state::{Entry, Keyring, RESERVED_KEY, Snapshot};

use super::{
    FINISHED_COMPACT, SCHEDULED_COMPACT, StoredLease, bucket, revision_key, sealed, users,
};
use crate::bbolt::write::{Entries, Writer};

/// An iterator over the bytes of an etcd snapshot. Values are those that the API shows: objects as
/// JSON with resourceVersion.
pub struct Export {
    file: Writer,
    digest: Option<digest::Context>,
}

impl Export {
    /// An export of a snapshot, without history, and with all values in plain text.
    pub fn new(snapshot: &Snapshot) -> Self {
        Self::with(snapshot, None, None)
    }

    /// Like [`Self::new`]. The `keyring` encrypts the values that the store keeps encrypted. From
    /// 3.6 on, an older etcd refuses a file with a storage `version`.
    pub fn with(
        snapshot: &Snapshot,
        keyring: Option<Arc<dyn Keyring>>,
        version: Option<&'static str>,
    ) -> Self {
        let mut metadata = meta(snapshot);
        if let Some(version) = version {
            metadata.push((Bytes::from_static(b"storageVersion"), Bytes::from(version)));
        }
        metadata.sort();

        let mut live: Vec<Arc<Entry>> = snapshot
            .range(b"", None)
            .filter(|entry| *entry.key != *RESERVED_KEY)
            .cloned()
            .collect();
        live.sort_by_key(|entry| entry.revision_key());

        let empty = || -> Box<dyn Entries> { Box::new(Vec::new()) };
        let named = |name: &'static [u8], entries| (Bytes::from_static(name), entries);
        let users::Buckets { auth, roles, users } = users::export(snapshot);
        // All buckets that etcd creates at its start. A restore fills the empty ones.
        let buckets: Vec<(Bytes, Box<dyn Entries>)> = vec![
            named(b"alarm", empty()),
            named(b"auth", Box::new(auth)),
            named(b"authRoles", Box::new(roles)),
            named(b"authUsers", Box::new(users)),
            named(b"cluster", empty()),
            named(bucket::KEY, Box::new(Keys { live, keyring })),
            named(bucket::LEASE, Box::new(leases(snapshot))),
            named(b"members", empty()),
            named(b"members_removed", empty()),
            named(bucket::META, Box::new(metadata)),
        ];
        Self { file: Writer::new(buckets), digest: Some(digest::Context::new(&SHA256)) }
    }

    /// Size of all parts, with the checksum at the end.
    pub fn bytes(&self) -> u64 {
        self.file.bytes() + SHA256.output_len() as u64
    }
}

impl Iterator for Export {
    type Item = Bytes;

    fn next(&mut self) -> Option<Bytes> {
        match self.file.next() {
            Some(part) => {
                if let Some(digest) = &mut self.digest {
                    digest.update(&part);
                }
                Some(part)
            }
            None => {
                self.digest.take().map(|digest| Bytes::copy_from_slice(digest.finish().as_ref()))
            }
        }
    }
}

/// The live entries by revision.
struct Keys {
    live: Vec<Arc<Entry>>,
    keyring: Option<Arc<dyn Keyring>>,
}

impl Entries for Keys {
    fn count(&self) -> usize {
        self.live.len()
    }

    fn entry(&self, number: usize) -> (Bytes, Bytes) {
        let entry = &self.live[number];
        let encrypted = self.keyring.as_deref().and_then(|keyring| sealed::encode(entry, keyring));
        let value = KeyValue {
            key: entry.key_bytes(),
            create_revision: entry.create_revision.cast_signed(),
            mod_revision: entry.mod_revision.cast_signed(),
            version: entry.version.cast_signed(),
            value: encrypted.unwrap_or_else(|| entry.bytes()),
            lease: entry.lease,
        };
        let key = revision_key(entry.mod_revision, u64::from(entry.sub));
        (Bytes::copy_from_slice(&key), value.encode_to_vec().into())
    }
}

fn leases(snapshot: &Snapshot) -> Vec<(Bytes, Bytes)> {
    let mut leases: Vec<_> = snapshot
        .leases()
        .iter()
        .map(|(id, lease)| {
            let stored = StoredLease { id: *id, ttl_s: lease.ttl_s, remaining_s: 0 };
            (Bytes::copy_from_slice(&id.to_be_bytes()), stored.encode_to_vec().into())
        })
        .collect();
    leases.sort();
    leases
}

/// The metadata that etcd 3.5 and later require. A restore replaces term, index and members.
fn meta(snapshot: &Snapshot) -> Vec<(Bytes, Bytes)> {
    let compacted = Bytes::copy_from_slice(&revision_key(snapshot.revision(), 0));
    let one = Bytes::copy_from_slice(&1_u64.to_be_bytes());
    vec![
        (
            Bytes::from_static(b"confState"),
            Bytes::from_static(br#"{"voters":[1],"auto_leave":false}"#),
        ),
        (Bytes::from_static(b"consistent_index"), one.clone()),
        (Bytes::from_static(FINISHED_COMPACT), compacted.clone()),
        (Bytes::from_static(SCHEDULED_COMPACT), compacted),
        (Bytes::from_static(b"term"), one),
    ]
}
