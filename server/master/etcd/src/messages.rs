//! Conversions of the store's entries and numbers to etcd's messages.

use std::sync::Arc;

use api_proto::etcd::mvccpb;
use raft_state::Entry;

/// A number in the signed form of etcd's messages. Revisions and counts stay far below 2⁶³.
pub(crate) fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// A version of a key. Key and value are shared, not copied.
pub(crate) fn key_value(entry: &Arc<Entry>) -> mvccpb::KeyValue {
    mvccpb::KeyValue {
        key: entry.key_bytes(),
        create_revision: signed(entry.create_revision),
        mod_revision: signed(entry.mod_revision),
        version: signed(entry.version),
        value: entry.bytes(),
        lease: entry.lease,
    }
}
