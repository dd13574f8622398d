//! History: past events from stored versions, for watches and reads that are behind the watch
//! cache.

mod key_page;
pub(crate) mod version_index;

use std::sync::Arc;

use bytes::Bytes;

pub use self::key_page::{ChangedKey, KeyPage};
use crate::Revision;
use crate::entry::Entry;
use crate::event::{CHANGE_OVERHEAD_BYTES, Event};
use crate::keyring::Keyring;
use crate::object_history::Unreadable;
use crate::payload::Payload;
use crate::store::{BoxFuture, WatchError};
use crate::version_record::{RevisionKey, VersionRecord};

/// One [`read_changes`] ends with the change that reaches this size, because each watch that is
/// behind may read its own.
const CHANGES_BYTES_MAX: usize = 1 << 20;

/// What a version of a [`walk_back`] takes beside its key and value: its record, and then its
/// entry.
pub(crate) const WALKED_OVERHEAD_BYTES: usize = size_of::<StoredVersion>() + size_of::<Entry>();

/// A past change as stored: the version that it wrote, and the one that it superseded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredChange {
    /// Storage key of the new version.
    pub at: RevisionKey,
    /// The new version.
    pub record: VersionRecord,
    /// The superseded version, unless it is compacted or was not asked for.
    pub previous: Option<VersionRecord>,
}

/// Access to stored versions by revision. Implementations do not block the caller's thread. A read
/// that meets damage fails: it never leaves a version out.
pub trait History: Send + Sync + 'static {
    /// Reads the keys of about `max` changes from `first` on.
    fn keys(&self, first: RevisionKey, max: usize) -> BoxFuture<'_, Result<KeyPage, Unreadable>>;

    /// The result of [`read_changes`] over the stored versions.
    fn changes(
        &self,
        wanted: Vec<RevisionKey>,
        with_previous: bool,
    ) -> BoxFuture<'_, Result<Option<Vec<StoredChange>>, Unreadable>>;

    /// The result of [`walk_back`] over the stored versions.
    fn versions_at(
        &self,
        later: Vec<RevisionKey>,
        revision: Revision,
        bytes_max: usize,
    ) -> BoxFuture<'_, Result<Option<Vec<StoredVersion>>, Unreadable>>;
}

impl From<Unreadable> for WatchError {
    /// The client goes on at another member, as when this one stops.
    fn from(error: Unreadable) -> Self {
        Self::Stopping(error.to_string())
    }
}

/// Reads the `wanted` changes with `get`, and the versions that they superseded with
/// `get_previous`. It ends early after a megabyte. `None` when a change is missing, because it is
/// compacted.
///
/// # Errors
/// The first error of a read.
pub fn read_changes<E>(
    wanted: &[RevisionKey],
    with_previous: bool,
    mut get: impl FnMut(RevisionKey) -> Result<Option<VersionRecord>, E>,
    mut get_previous: impl FnMut(RevisionKey) -> Result<Option<VersionRecord>, E>,
) -> Result<Option<Vec<StoredChange>>, E> {
    let mut changes = Vec::new();
    let mut bytes = 0;
    for &at in wanted {
        let Some(record) = get(at)? else { return Ok(None) };
        let previous = match record.previous {
            Some(previous) if with_previous => get_previous(previous)?,
            _ => None,
        };

        bytes += CHANGE_OVERHEAD_BYTES + record_bytes(&record);
        bytes += previous.as_ref().map_or(0, record_bytes);
        changes.push(StoredChange { at, record, previous });
        if bytes >= CHANGES_BYTES_MAX {
            break;
        }
    }
    Ok(Some(changes))
}

fn record_bytes(record: &VersionRecord) -> usize {
    record.key.len() + record.payload.as_ref().map_or(0, Payload::len)
}

/// A version with its storage key.
pub type StoredVersion = (RevisionKey, VersionRecord);

/// Follows each of the `later` versions back to the version that its key had at `revision`. The
/// keys must have existed then. It returns the first of them, up to the one that reaches
/// `bytes_max`. `None` when a version is missing, because `revision` is compacted.
///
/// All keys take each step back together, in the order in which versions are stored. In the order
/// of the keys, each version would cost a block of its own.
///
/// # Errors
/// The first error of `get`.
pub fn walk_back<E>(
    later: &[RevisionKey],
    revision: Revision,
    bytes_max: usize,
    mut get: impl FnMut(RevisionKey) -> Result<Option<VersionRecord>, E>,
) -> Result<Option<Vec<StoredVersion>>, E> {
    let mut walks: Vec<(RevisionKey, usize)> = later.iter().copied().zip(0..).collect();
    let mut arrived = 0;
    while arrived < walks.len() {
        walks[arrived..].sort_unstable();
        arrived += walks[arrived..].partition_point(|(at, _)| at.revision <= revision);
        for (at, _) in &mut walks[arrived..] {
            let Some(previous) = get(*at)?.and_then(|record| record.previous) else {
                return Ok(None);
            };
            *at = previous;
        }
    }
    walks.sort_unstable();

    let size = |version: &Option<StoredVersion>| {
        version.as_ref().map_or(0, |(_, record)| WALKED_OVERHEAD_BYTES + record_bytes(record))
    };
    let mut found: Vec<Option<StoredVersion>> = vec![None; later.len()];
    let mut bytes = 0;
    for (at, position) in walks {
        let Some(version) = found.get_mut(position) else { continue };
        let Some(record) = get(at)? else { return Ok(None) };
        *version = Some((at, record));
        bytes += size(version);

        // The last keys give way, until the result has only those up to the limit.
        while found.len() > 1
            && let Some(last) = found.pop_if(|last| bytes - size(last) >= bytes_max)
        {
            bytes -= size(&last);
        }
    }
    Ok(found.into_iter().collect())
}

impl StoredChange {
    /// Whether the superseded version, which the event needs, is compacted.
    pub fn is_compacted(&self) -> bool {
        self.record.previous.is_some() && self.previous.is_none()
    }

    /// The change as an event without the superseded version. `None` when the value cannot be
    /// decrypted.
    pub fn event_without_previous(&self, keyring: &dyn Keyring) -> Option<Event> {
        let deleted = self.record.payload.is_none();
        let entry = if deleted {
            // A deletion has no value: all that is left of the key is its name.
            let payload = Some(Payload::Opaque(Bytes::new()));
            Entry::from_record(self.at, &VersionRecord { payload, ..self.record.clone() }, keyring)?
        } else {
            Entry::from_record(self.at, &self.record, keyring)?
        };
        Some(Event { revision: self.at.revision, entry: Arc::new(entry), previous: None, deleted })
    }

    /// The change as an event; `None` when the superseded version is compacted, or a value cannot
    /// be decrypted.
    pub fn event(&self, keyring: &dyn Keyring) -> Option<Event> {
        let previous = match self.record.previous {
            None => None,
            Some(at) => Some(Arc::new(Entry::from_record(at, self.previous.as_ref()?, keyring)?)),
        };
        let deleted = self.record.payload.is_none();
        let entry = if deleted {
            previous.as_ref()?.deleted_at(self.at)
        } else {
            Entry::from_record(self.at, &self.record, keyring)?
        };
        Some(Event { revision: self.at.revision, entry: Arc::new(entry), previous, deleted })
    }
}
