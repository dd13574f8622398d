//! Watch events, for tests of what consumes them.

use std::sync::Arc;

use bytes::Bytes;
use raft_state::{Entry, Event, Payload, Revision, RevisionKey, VersionRecord};

use crate::keyring::TestKeyring;

/// The event of a key's first version, or of its deletion, at a revision.
pub fn event(key: &str, value: impl Into<Bytes>, revision: Revision, deleted: bool) -> Event {
    let record = VersionRecord {
        key: Bytes::copy_from_slice(key.as_bytes()),
        payload: Some(Payload::Opaque(value.into())),
        create_revision: revision,
        version: 1,
        lease: 0,
        previous: None,
    };
    let entry = Entry::from_record(RevisionKey { revision, sub: 0 }, &record, &TestKeyring)
        .expect("nothing is sealed");
    Event { revision, entry: Arc::new(entry), previous: None, deleted }
}
