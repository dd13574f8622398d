//! Converts entries and key ranges between gRPC messages and the state's types.

use std::sync::Arc;

use api_proto::v1;
use bytes::Bytes;
use raft_state::{KeyRange, RESERVED_KEY, RangeEnd};
use tonic::Status;

/// About how many bytes a message of a stream holds: gRPC clients take 4 MiB.
pub(super) const MESSAGE_BYTES: usize = 1 << 20;

/// The lowest key that clients may use.
pub(super) const LOWEST_KEY: &[u8] = b"\0";

pub(super) fn entry(entry: &Arc<raft_state::Entry>) -> v1::Entry {
    v1::Entry {
        key: entry.key_bytes(),
        value: entry.bytes(),
        create_revision: entry.create_revision,
        mod_revision: entry.mod_revision,
        version: entry.version,
        lease: entry.lease,
    }
}

/// The key range of a request.
pub(super) fn range(keys: Option<v1::KeyRange>) -> Result<KeyRange, Status> {
    use v1::key_range::End;
    let keys =
        keys.ok_or_else(|| Status::invalid_argument("a key, a prefix or a range is required"))?;
    let mut range = match keys.end {
        Some(End::Prefix(true)) => KeyRange::prefix(keys.start),
        Some(End::ToLast(true)) => KeyRange { start: keys.start, end: RangeEnd::Last },
        Some(End::Before(before)) => KeyRange { start: keys.start, end: RangeEnd::Before(before) },
        None | Some(End::Prefix(false) | End::ToLast(false)) if keys.start.is_empty() => {
            return Err(Status::invalid_argument("key must not be empty"));
        }
        None | Some(End::Prefix(false) | End::ToLast(false)) => KeyRange::one(keys.start),
    };

    // A range from the empty key must not include the users and roles that are stored under it.
    if range.start == RESERVED_KEY {
        range.start = Bytes::from_static(LOWEST_KEY);
    }
    Ok(range)
}
