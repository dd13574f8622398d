//! Reads of an earlier revision: the latest snapshot, with the requested keys set back by the ring
//! of events or by their stored versions.

use std::sync::{Arc, PoisonError};

use planted_bugs::planted;

use super::{OldestEvent, WatchCache};
use crate::history::ChangedKey;
use crate::store::{PastRead, PastState, ReadError, WatchError};
use crate::{Entry, Event, KeyRange, Revision, RevisionKey, Snapshot};

/// The number of old values that a read loads at a time.
const VERSIONS_PAGE: usize = 32;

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
        if let Some(events) = self.events_to_undo(read, state.snapshot.revision()) {
            let kept = usize::from(planted!(ExactReadOffByOne));
            events.iter().skip(kept).rev().for_each(|event| state.snapshot.undo(event));
        } else {
            self.load_old_versions(read, &mut state).await.map_err(|error| match error {
                WatchError::Compacted { floor, .. } => ReadError::Compacted { requested, floor },
                WatchError::Stopping(reason) => ReadError::Stopping(reason),
            })?;
        }
        state.snapshot.scalars.revision = requested;
        Ok(state)
    }

    /// The events of a read's keys up to `latest`; `None` when the ring does not reach back to its
    /// revision.
    fn events_to_undo(&self, read: &PastRead, latest: Revision) -> Option<Vec<Event>> {
        let ring = self.ring.read().unwrap_or_else(PoisonError::into_inner);
        let events = ring.after(b"", read.revision)?.take_while(|event| event.revision <= latest);
        Some(events.filter(|event| read.keys.contains(&event.entry.key)).cloned().collect())
    }

    /// Sets a read's keys back to their stored versions.
    async fn load_old_versions(
        &self,
        read: &PastRead,
        state: &mut PastState,
    ) -> Result<(), WatchError> {
        let revision = read.revision;
        let later_versions = self.later_versions(read, &state.snapshot).await?;
        let changed = ChangedKeys::find(read, &state.snapshot, later_versions);
        state.count = Some(changed.count);
        changed.created.into_iter().for_each(|key| state.snapshot.remove(&key));

        let mut rest = &changed.later_versions[..];
        while !rest.is_empty() {
            let page = rest[..rest.len().min(VERSIONS_PAGE)].to_vec();
            let Some(versions) = self.history.versions_at(page, revision).await? else {
                return Err(self.compacted(revision).await);
            };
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
        }
        Ok(())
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

/// Keys, each with a version after the revision of a read.
type LaterVersions = Vec<(Arc<[u8]>, RevisionKey)>;

/// The keys of a read that have changed since its revision, up to its limit.
#[derive(Default)]
struct ChangedKeys {
    /// Live keys that did not exist then.
    created: Vec<Arc<[u8]>>,
    /// A later version of each key that was updated or deleted.
    later_versions: Vec<RevisionKey>,
    /// The number of keys that the range had, changed or not, and regardless of the limit.
    count: usize,
}

impl ChangedKeys {
    /// Merges the live keys with the later versions, without reading the disk.
    fn find(read: &PastRead, latest: &Snapshot, indexed: LaterVersions) -> Self {
        let mut indexed = indexed.into_iter().peekable();
        let mut live = latest.between(&read.keys).peekable();
        let mut changed = Self::default();
        loop {
            let is_wanted = changed.count < read.limit;
            let next_indexed =
                indexed.next_if(|(key, _)| live.peek().is_none_or(|entry| *key <= entry.key));
            let at = if let Some((key, at)) = next_indexed {
                live.next_if(|entry| entry.key == key);
                at
            } else {
                let Some(entry) = live.next() else { return changed };
                if entry.create_revision > read.revision {
                    if is_wanted {
                        changed.created.push(entry.key.clone());
                    }
                    continue;
                }
                entry.revision_key()
            };
            changed.count += 1;
            if is_wanted && at.revision > read.revision {
                changed.later_versions.push(at);
            }
        }
    }
}
