//! The messages of a list of keys.

use api_proto::v1;
use bytes::Bytes;
use raft_state::{KeyRange, Snapshot};
use tonic::Status;

use crate::messages::{MESSAGE_BYTES, entry};

/// What an entry or a prefix adds to a message beside its bytes.
const OVERHEAD_BYTES: usize = 64;

/// The messages of a list that are not sent yet. The snapshot does not change, however long the
/// client takes.
pub(super) struct Listing {
    pub(super) snapshot: Snapshot,
    /// Keys that are not sent yet; `None` after the last message.
    pub(super) keys: Option<KeyRange>,
    /// How many more entries and prefixes the request's limit allows.
    pub(super) remaining: u64,
    pub(super) keys_only: bool,
    pub(super) level: Option<Level>,
}

/// One level below a prefix.
pub(super) struct Level {
    prefix_bytes: usize,
    separator: Bytes,
}

impl Level {
    /// `None` for a list of all levels.
    pub(super) fn of(request: &v1::ListRequest) -> Result<Option<Self>, Status> {
        match &request.keys {
            _ if request.separator.is_empty() => Ok(None),
            Some(v1::KeyRange { start, end: Some(v1::key_range::End::Prefix(true)) }) => {
                Ok(Some(Self { prefix_bytes: start.len(), separator: request.separator.clone() }))
            }
            _ => Err(Status::invalid_argument("a separator requires a prefix")),
        }
    }

    /// The prefix that stands for a key of a deeper level.
    fn prefix_of<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        let found = memchr::memmem::find(&key[self.prefix_bytes..], &self.separator)?;
        Some(&key[..self.prefix_bytes + found + self.separator.len()])
    }
}

impl Iterator for Listing {
    type Item = v1::ListResponse;

    fn next(&mut self) -> Option<v1::ListResponse> {
        let keys = self.keys.take()?;
        let mut response =
            v1::ListResponse { revision: self.snapshot.revision(), ..Default::default() };
        let mut bytes = 0;
        let mut entries = self.snapshot.between(&keys);
        while let Some(found) = entries.next() {
            if self.remaining == 0 {
                response.more = true;
                break;
            }

            let prefix = self.level.as_ref().and_then(|level| level.prefix_of(&found.key));
            let has_value = prefix.is_none() && !self.keys_only;
            let added = found.key.len() + if has_value { found.value_len() } else { 0 };
            if bytes > 0 && bytes + added + OVERHEAD_BYTES > MESSAGE_BYTES {
                self.keys = Some(KeyRange { start: found.key_bytes(), end: keys.end.clone() });
                break;
            }
            bytes += added + OVERHEAD_BYTES;
            self.remaining -= 1;

            let Some(prefix) = prefix.map(Bytes::copy_from_slice) else {
                let mut sent = entry(found);
                if self.keys_only {
                    sent.value.clear();
                }
                response.entries.push(sent);
                continue;
            };
            // The keys of the prefix are skipped without being visited.
            let after = KeyRange::prefix(prefix.clone()).exclusive_end();
            response.prefixes.push(prefix);
            let Some(start) = after else { break };
            entries = self.snapshot.between(&KeyRange { start, end: keys.end.clone() });
        }
        Some(response)
    }
}
