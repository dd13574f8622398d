//! Reads of an earlier revision: the latest snapshot, with the requested keys set back by the ring
//! of events or by their stored versions.

use std::sync::{Arc, PoisonError};

use bytes::Bytes;
use planted_bugs::planted;

use super::{OldestEvent, WatchCache};
use crate::history::{ChangedKey, WALKED_OVERHEAD_BYTES};
use crate::store::{PastRead, PastState, ReadError, WatchError};
use crate::{Entry, Event, KeyRange, RangeEnd, Revision, RevisionKey, Snapshot};

/// A read loads at most this many old versions at a time, and this many bytes: some tens of
/// milliseconds on a thread that nothing interrupts. Each time, it may pass over all blocks.
const WALK_VERSIONS_MAX: usize = 32 << 10;
const WALK_BYTES_MAX: usize = 32 << 20;
/// Near its limit, a read still loads up to this much at a time.
const WALK_BYTES_MIN: usize = 1 << 20;
/// The size of a deleted key's value is unknown, so a read with such keys first loads this many.
/// They tell the mean size, and little is wasted if they do not fit.
const SAMPLED_VERSIONS: usize = 16;

impl WatchCache {
    /// The whole state at exactly this revision.
    ///
    /// # Errors
    /// As [`WatchCache::read_past`].
    pub async fn at(&self, revision: Revision) -> Result<Snapshot, ReadError> {
        Ok(self.read_past(&PastRead::of(KeyRange::ALL, revision)).await?.snapshot)
    }

    /// The latest snapshot with the requested keys set back to a revision.
    ///
    /// # Errors
    /// When the revision is compacted, or not reached yet: the caller waits until it is.
    pub async fn read_past(&self, read: &PastRead) -> Result<PastState, ReadError> {
        let snapshot = self.snapshot();
        let requested = read.revision;
        if requested < snapshot.compacted() {
            return Err(ReadError::Compacted { requested, floor: snapshot.compacted() });
        }
        if requested > snapshot.revision() {
            return Err(ReadError::DeadlineExceeded { current: snapshot.revision() });
        }

        let mut state = PastState::whole(snapshot);
        let end = end_of_wanted(read, &state.snapshot);
        if let Some(Undo { events, deleted, created }) =
            self.events_to_undo(read, end.as_deref(), state.snapshot.revision())
        {
            state.count = end.map(|_| state.snapshot.count_between(&read.keys) + deleted - created);
            let kept = usize::from(planted!(ExactReadOffByOne));
            events.iter().skip(kept).rev().for_each(|event| state.snapshot.undo(event));
        } else {
            self.load_old_versions(read, end, &mut state).await.map_err(|error| match error {
                WatchError::Compacted { floor, .. } => ReadError::Compacted { requested, floor },
                WatchError::Stopping(reason) => ReadError::Stopping(reason),
            })?;
        }
        state.snapshot.scalars.revision = requested;
        Ok(state)
    }

    /// The events of a read's keys before `end`, up to `latest`; `None` when the ring does not reach
    /// back to its revision.
    fn events_to_undo(
        &self,
        read: &PastRead,
        end: Option<&[u8]>,
        latest: Revision,
    ) -> Option<Undo> {
        let ring = self.ring.read().unwrap_or_else(PoisonError::into_inner);
        let events = ring.after(b"", read.revision)?.take_while(|event| event.revision <= latest);
        let mut undo = Undo::default();
        for event in events.filter(|event| read.keys.contains(&event.entry.key)) {
            undo.deleted += usize::from(event.deleted);
            undo.created += usize::from(event.previous.is_none());
            if end.is_none_or(|end| *event.entry.key < *end) {
                undo.events.push(event.clone());
            }
        }
        Some(undo)
    }

    /// Sets a read's keys back to their stored versions.
    async fn load_old_versions(
        &self,
        read: &PastRead,
        end: Option<Bytes>,
        state: &mut PastState,
    ) -> Result<(), WatchError> {
        let revision = read.revision;
        let changed = self.changed_keys(read, end, &state.snapshot).await?;
        state.count = Some(changed.count);
        changed.created.into_iter().for_each(|key| state.snapshot.remove(&key));

        let mut rest = &changed.later_versions[..];
        let mut versions_max =
            if changed.has_deleted { SAMPLED_VERSIONS } else { WALK_VERSIONS_MAX };
        while !rest.is_empty() {
            let room = read.bytes_max.saturating_sub(state.loaded_bytes);
            let bytes_max = room.clamp(WALK_BYTES_MIN, WALK_BYTES_MAX);
            let page = first_versions(&rest[..rest.len().min(versions_max)], bytes_max);
            let Some(versions) = self.history.versions_at(page, revision, bytes_max).await? else {
                return Err(self.compacted(revision).await);
            };

            let (count, loaded_before) = (versions.len(), state.loaded_bytes);
            for (at, record) in versions {
                let failed = || {
                    WatchError::Stopping(format!(
                        "the value of revision {} cannot be decrypted",
                        at.revision
                    ))
                };
                let entry =
                    Arc::new(Entry::from_record(at, &record, &*self.keyring).ok_or_else(failed)?);
                state.loaded_bytes += entry.size_bytes();
                state.snapshot.put(entry.clone());
                rest = &rest[1..];
                if state.loaded_bytes >= read.bytes_max && !rest.is_empty() {
                    state.cut_after = Some(entry.key.clone());
                    return Ok(());
                }
            }

            // If old versions are larger than expected, the walks of those that do not fit are in
            // vain. So the next ones are taken to be like these.
            let room = read.bytes_max.saturating_sub(state.loaded_bytes).min(WALK_BYTES_MAX);
            let fitting = room * count / (state.loaded_bytes - loaded_before).max(1);
            versions_max = (fitting + 1).clamp(SAMPLED_VERSIONS, WALK_VERSIONS_MAX);
        }
        Ok(())
    }

    /// Finds the changed keys of a read. If the previous page has counted the keys after its limit,
    /// this one does not visit them.
    async fn changed_keys(
        &self,
        read: &PastRead,
        end: Option<Bytes>,
        latest: &Snapshot,
    ) -> Result<ChangedKeys, WatchError> {
        let Some(end) = end else {
            return Ok(ChangedKeys::find(read, latest, &self.later_versions(read, latest).await?));
        };
        let before = |end: &Bytes| {
            let end = RangeEnd::Before(end.clone());
            PastRead { keys: KeyRange { start: read.keys.start.clone(), end }, ..*read }
        };
        let wanted = before(&end);

        let known = self.past_counts.find(read.revision, &read.keys, &end);
        let visited = if known.is_some() { &wanted } else { read };
        let later = self.later_versions(visited, latest).await?;
        let count = match known {
            Some((start, rest)) => ChangedKeys::find(&before(&start), latest, &later).count + rest,
            None => ChangedKeys::find(read, latest, &later).count,
        };

        let changed = ChangedKeys::find(&wanted, latest, &later);
        self.past_counts.insert(read.revision, end, &read.keys.end, count - changed.count);
        Ok(ChangedKeys { count, ..changed })
    }

    /// A later version of each key of a read that has been deleted since, and of some that were
    /// updated, in key order.
    async fn later_versions(
        &self,
        read: &PastRead,
        latest: &Snapshot,
    ) -> Result<LaterVersions, WatchError> {
        let revision = read.revision;
        let Some(mut found) =
            latest.version_index.first_after(&read.keys, revision, latest.revision())
        else {
            return Err(self.compacted(revision).await);
        };

        // A full index has dropped its older versions, so the stored changes are scanned for them.
        // A single key that is still live needs no scan: its live version leads back to them.
        let unindexed = latest.version_index.dropped().min(latest.revision());
        let is_live =
            || latest.get(&read.keys.start).is_some_and(|entry| entry.create_revision <= revision);
        if revision >= unindexed || (read.keys.is_single() && is_live()) {
            return Ok(found);
        }

        let mut next = RevisionKey::after(revision);
        while next.revision <= unindexed {
            let page = self.stored_keys(next).await?;
            for ChangedKey { at, key, previous } in page.matching(&read.keys, next) {
                let is_first = previous.is_some_and(|previous| previous <= revision);
                if is_first && at.revision <= unindexed {
                    found.push((key[..].into(), *at));
                }
            }
            let Some(end) = page.end() else { return Err(self.compacted(revision).await) };
            next = end;
        }
        // Pages may lack versions that were compacted while they were read.
        self.check_not_compacted(revision, OldestEvent::AboveFloor)?;

        found.sort_unstable();
        found.dedup_by(|later, first| later.0 == first.0);
        Ok(found)
    }
}

/// The later events of a read's keys.
#[derive(Default)]
struct Undo {
    /// Those of the keys up to its limit.
    events: Vec<Event>,
    /// The numbers of deletions and of creations, regardless of the limit.
    deleted: usize,
    created: usize,
}

/// A key of a read's range that is beyond its limit; `None` when the live keys show none.
fn end_of_wanted(read: &PastRead, latest: &Snapshot) -> Option<Bytes> {
    if read.limit == usize::MAX {
        return None;
    }
    let live = latest.between(&read.keys);
    let mut old = live.filter(|entry| entry.create_revision <= read.revision);
    old.nth(read.limit).map(|entry| entry.key_bytes())
}

/// The first of these versions, up to the one that is expected to reach `bytes_max`.
fn first_versions(later: &[ExpectedVersion], bytes_max: usize) -> Vec<RevisionKey> {
    let mut first = Vec::new();
    let mut bytes = 0;
    for version in later {
        first.push(version.later);
        bytes += WALKED_OVERHEAD_BYTES + version.bytes;
        if bytes >= bytes_max {
            break;
        }
    }
    first
}

/// Keys, each with a version after the revision of a read.
type LaterVersions = Vec<(Arc<[u8]>, RevisionKey)>;

/// An old version that a read must load.
struct ExpectedVersion {
    /// A later version of its key.
    later: RevisionKey,
    /// The size of its key and value, if that is like the live one. A deleted key counts without a value.
    bytes: usize,
}

/// The keys of a read that have changed since its revision, up to its limit.
#[derive(Default)]
struct ChangedKeys {
    /// Live keys that did not exist then.
    created: Vec<Arc<[u8]>>,
    /// The keys that were updated or deleted.
    later_versions: Vec<ExpectedVersion>,
    /// Whether one of those is not live.
    has_deleted: bool,
    /// The number of keys that the range had, changed or not, and regardless of the limit.
    count: usize,
}

impl ChangedKeys {
    /// Merges the live keys with the later versions, without reading the disk.
    fn find(read: &PastRead, latest: &Snapshot, indexed: &[(Arc<[u8]>, RevisionKey)]) -> Self {
        let mut indexed = indexed.iter().take_while(|(key, _)| read.keys.contains(key)).peekable();
        let mut live = latest.between(&read.keys).peekable();
        let mut changed = Self::default();
        loop {
            let is_wanted = changed.count < read.limit;
            let next_indexed =
                indexed.next_if(|(key, _)| live.peek().is_none_or(|entry| *key <= entry.key));
            let version = if let Some((key, at)) = next_indexed {
                let entry = live.next_if(|entry| entry.key == *key);
                changed.has_deleted |= is_wanted && entry.is_none();
                let bytes = key.len() + entry.map_or(0, |entry| entry.value_len());
                ExpectedVersion { later: *at, bytes }
            } else {
                let Some(entry) = live.next() else { return changed };
                if entry.create_revision > read.revision {
                    if is_wanted {
                        changed.created.push(entry.key.clone());
                    }
                    continue;
                }
                let bytes = entry.key.len() + entry.value_len();
                ExpectedVersion { later: entry.revision_key(), bytes }
            };
            changed.count += 1;
            if is_wanted && version.later.revision > read.revision {
                changed.later_versions.push(version);
            }
        }
    }
}
