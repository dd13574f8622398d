//! Snapshots: immutable views of the keyspace at one revision.

use std::iter::Peekable;
use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};

use crate::cluster_metadata::ClusterMetadata;
use crate::cluster_metadata::request_table::{RequestRecord, RequestsByKey};
use crate::command::request_id::{RequestId, RequestPosition};
use crate::entry::Entry;
use crate::entry_tree::{self, EntryTree, Gap};
use crate::event::Event;
use crate::history::version_index::VersionIndex;
use crate::keys::{KeyRange, RangeEnd};
use crate::lease::Lease;
use crate::resource_entries::ResourceEntries;
use crate::scalars::Scalars;
use crate::{Epoch, Policies, Precondition, Revision, is_policy};

/// The state at one revision. O(1) to take and to clone; readers need no lock.
///
/// The keys of a resource, `/registry/<group>/<resource>/…`, share a persistent tree, so that
/// writes to one resource do not slow another. All other keys share one more.
#[derive(Clone, Debug, Default)]
pub struct Snapshot {
    pub(crate) scalars: Scalars,
    partitions: OrdMap<Bytes, EntryTree>,
    leases: OrdMap<i64, Lease>,
    /// Keys by the lease that they are attached to.
    attached: OrdSet<(i64, Bytes)>,
    pub(crate) cluster_metadata: ClusterMetadata,
    pub(crate) requests: RequestsByKey,
    pub(crate) request_position: RequestPosition,
    policies: Policies,
    /// The quota whose update last failed with a conflict, and how many updates have failed in a
    /// row.
    pub(crate) lost_updates: Option<(Arc<Entry>, u32)>,
    pub(crate) version_index: VersionIndex,
}

/// The progress of [`Snapshot::scrub`].
#[derive(Clone, Debug, Default)]
pub struct HashScrub {
    /// The hash so far.
    pub hash: u128,
    /// Bytes read so far.
    pub bytes: u64,
    /// Whether the whole state was read.
    pub is_complete: bool,
    next: Bytes,
}

/// The partition of a key: `/registry/<group>/<resource>/`, or the empty prefix for keys of another
/// shape.
pub fn partition(key: &[u8]) -> &[u8] {
    const ROOT: &[u8] = b"/registry/";
    // Not `b""`, which points at no memory: with AVX-512, comparing that takes 100 ns.
    let none = &key[..0];
    if !key.starts_with(ROOT) {
        return none;
    }
    let mut slashes =
        key.iter().enumerate().skip(ROOT.len()).filter(|(_, b)| **b == b'/').map(|(i, _)| i);
    match (slashes.next(), slashes.next()) {
        (Some(_), Some(end)) => &key[..=end],
        _ => none,
    }
}

impl Snapshot {
    /// A view of some entries alone, as they were at a revision.
    pub fn of(revision: Revision, entries: impl IntoIterator<Item = Arc<Entry>>) -> Self {
        let mut snapshot =
            Self { scalars: Scalars { revision, ..Scalars::default() }, ..Self::default() };
        snapshot.put_all(entries);
        snapshot
    }

    /// The revision of this view.
    pub fn revision(&self) -> Revision {
        self.scalars.revision
    }

    /// The controller manager's epoch.
    pub fn epoch(&self) -> Epoch {
        self.scalars.epoch
    }

    /// The lease epoch: only the leader that opened it may expire leases.
    pub fn lease_epoch(&self) -> u64 {
        self.scalars.lease_epoch
    }

    /// The compaction floor: reads and watches at lower revisions are refused.
    pub fn compacted(&self) -> Revision {
        self.scalars.compacted
    }

    /// The hash of all live entries and leases: equal on all replicas at equal log indexes.
    pub fn hash(&self) -> u128 {
        self.scalars.hash
    }

    /// The hash that a completed [`Snapshot::scrub`] must come to.
    pub fn expected_scrub_hash(&self) -> u128 {
        self.hash().wrapping_add(self.cluster_metadata.sum())
    }

    /// Recomputes the hash from the values in memory, about `bytes_max` bytes of them in one call.
    /// A difference from [`Snapshot::expected_scrub_hash`] at the end is a memory error.
    pub fn scrub(&self, scrub: &mut HashScrub, bytes_max: u64) {
        if scrub.next.is_empty() {
            let leases = self.leases.iter().map(|(id, lease)| lease.digest(*id));
            scrub.hash = leases.fold(self.cluster_metadata.recomputed_sum(), u128::wrapping_add);
        }

        let from = KeyRange { start: scrub.next.clone(), end: RangeEnd::Last };
        let mut bytes = 0;
        for entry in self.between(&from) {
            scrub.hash = scrub.hash.wrapping_add(entry.recomputed_digest());
            bytes += (entry.key.len() + entry.value_len()) as u64;
            if bytes >= bytes_max {
                scrub.next = [&entry.key[..], &[0]].concat().into();
                scrub.bytes += bytes;
                return;
            }
        }
        scrub.bytes += bytes;
        scrub.is_complete = true;
    }

    pub fn scalars(&self) -> &Scalars {
        &self.scalars
    }

    /// The live entry of a key.
    pub fn get(&self, key: &[u8]) -> Option<&Arc<Entry>> {
        self.partitions.get(partition(key))?.get(key)
    }

    /// The entries of the resource with this prefix, `/registry/<group>/<resource>/`.
    pub fn resource(&self, prefix: &[u8]) -> ResourceEntries {
        ResourceEntries(self.partitions.get(prefix).cloned().unwrap_or_default())
    }

    pub fn lease(&self, id: i64) -> Option<&Lease> {
        self.leases.get(&id)
    }

    /// All leases. A clone of the map is O(1), and comparing two takes time proportional to their
    /// difference.
    pub fn leases(&self) -> &OrdMap<i64, Lease> {
        &self.leases
    }

    /// Whether both are known to have the same leases and lease epoch, in O(1).
    pub fn has_same_leases(&self, other: &Self) -> bool {
        let is_same = self.leases.ptr_eq(&other.leases)
            || (self.leases.is_empty() && other.leases.is_empty());
        is_same && self.lease_epoch() == other.lease_epoch()
    }

    /// Member ids and join tokens.
    pub fn cluster_metadata(&self) -> &ClusterMetadata {
        &self.cluster_metadata
    }

    /// The record of the write that had this user's id, whatever its content.
    pub fn request(&self, id: &RequestId) -> Option<&Arc<RequestRecord>> {
        self.requests.get(&id.key)
    }

    /// Which records [`Self::request`] has had a chance to find.
    pub fn request_position(&self) -> RequestPosition {
        self.request_position
    }

    /// What a [`Precondition`] compares.
    pub fn policies(&self) -> Policies {
        self.policies
    }

    /// Whether a precondition holds in this state.
    pub fn upholds(&self, precondition: &Precondition) -> bool {
        precondition.holds(self.policies, |key| Some(self.get(key)?.mod_revision))
    }

    /// The quota whose updates keep failing with conflicts, until one of them succeeds. It is a
    /// hint for proposers of [charges](crate::charge), and neither stored nor part of a hash.
    pub fn contended_quota(&self) -> Option<&Entry> {
        /// The quota controller's updates lose once or twice to any steady stream of charges, and
        /// can wait.
        const LOSSES_MIN: u32 = 3;
        self.lost_updates
            .as_ref()
            .filter(|(_, losses)| *losses >= LOSSES_MIN)
            .map(|(quota, _)| &**quota)
    }

    /// The keys attached to a lease, in key order.
    pub fn attached(&self, lease: i64) -> impl Iterator<Item = &Bytes> {
        self.attached
            .range((lease, Bytes::new())..)
            .take_while(move |(id, _)| *id == lease)
            .map(|(_, key)| key)
    }

    /// Live entries of a range, in key order.
    pub fn between<'a>(
        &'a self,
        keys: &KeyRange,
    ) -> Box<dyn Iterator<Item = &'a Arc<Entry>> + Send + 'a> {
        if keys.is_single() {
            return Box::new(self.get(&keys.start).into_iter());
        }
        if keys.is_empty() {
            return Box::new(std::iter::empty());
        }

        let resource_keys = keys.clone();
        let mut resources = self
            .resources_in(keys)
            .flat_map(move |entries| in_range(entries, &resource_keys))
            .peekable();

        // The partition of all other keys is merged in.
        let other_keys = keys.clone();
        let others = self.partitions.get(&b""[..]).into_iter();
        let mut others = others.flat_map(move |entries| in_range(entries, &other_keys)).peekable();
        Box::new(std::iter::from_fn(move || match (resources.peek(), others.peek()) {
            (Some(object), Some(other)) if other.key < object.key => others.next(),
            (Some(_), _) => resources.next(),
            (None, _) => others.next(),
        }))
    }

    /// Live entries whose keys start with `prefix`, in key order, beginning after `after` when
    /// given (exclusive).
    pub fn range<'a>(
        &'a self,
        prefix: &'a [u8],
        after: Option<&'a [u8]>,
    ) -> Box<dyn Iterator<Item = &'a Arc<Entry>> + Send + 'a> {
        let home = partition(prefix);
        if !home.is_empty() {
            return match self.partitions.get(home) {
                Some(entries) => Box::new(with_prefix(entries, prefix, after)),
                None => Box::new(std::iter::empty()),
            };
        }

        // A prefix above the partitions (`/registry/`, or everything).
        let start = match after {
            Some(after) if after >= prefix => after,
            _ => prefix,
        };
        let keys = KeyRange {
            start: Bytes::copy_from_slice(start),
            end: KeyRange::prefix(prefix.to_vec().into()).end,
        };
        Box::new(
            self.between(&keys)
                .filter(move |entry| after.is_none_or(|after| entry.key[..] > *after)),
        )
    }

    /// How many live entries start with `prefix`: O(1) for a whole resource, else as
    /// [`Snapshot::count_between`].
    pub fn count(&self, prefix: &[u8]) -> usize {
        if partition(prefix) == prefix && !prefix.is_empty() {
            return self.partitions.get(prefix).map_or(0, EntryTree::len);
        }
        self.count_between(&KeyRange::prefix(Bytes::copy_from_slice(prefix)))
    }

    /// The number of live entries in a range, without visiting them.
    pub fn count_between(&self, keys: &KeyRange) -> usize {
        if keys.is_empty() {
            return 0;
        }
        let end = keys.exclusive_end();
        let trees = self.resources_in(keys).chain(self.partitions.get(&b""[..]));
        trees.map(|entries| entries.count(&keys.start, end.as_deref())).sum()
    }

    /// The resources' partitions that may have keys of a range, which is not empty. They are
    /// intervals of keys that do not overlap, so chained they are in key order.
    fn resources_in<'a>(
        &'a self,
        keys: &KeyRange,
    ) -> impl Iterator<Item = &'a EntryTree> + use<'a> {
        let home = partition(&keys.start);
        let first = if home.is_empty() { &keys.start[..] } else { home };
        self.partitions
            .range::<_, [u8]>((Bound::Included(first), keys.upper()))
            .filter(|(prefix, _)| !prefix.is_empty())
            .map(|(_, entries)| entries)
    }

    pub(crate) fn put(&mut self, entry: Arc<Entry>) {
        self.put_all([entry]);
    }

    pub(crate) fn put_all(&mut self, entries: impl IntoIterator<Item = Arc<Entry>>) {
        let mut entries = entries.into_iter().peekable();
        while let Some(entry) = entries.next() {
            self.put_run(entry, &mut entries);
        }
    }

    /// Puts an entry. Entries from `next` that belong right after it in the same tree are put with
    /// it.
    fn put_run(
        &mut self,
        entry: Arc<Entry>,
        next: &mut Peekable<impl Iterator<Item = Arc<Entry>>>,
    ) {
        self.scalars.hash = self.scalars.hash.wrapping_add(entry.digest);
        let key = entry.key.clone();
        let lease = entry.lease;
        let home = partition(&key);
        let policy = is_policy(home).then(|| entry.clone());

        // Policies and leased keys need the bookkeeping below, so each is put by a call of its own.
        let mut following = |gap: Gap<'_>| {
            let fits = |next: &Arc<Entry>| {
                gap.contains(&next.key) && next.lease == 0 && partition(&next.key) == home
            };
            next.next_if(|next| policy.is_none() && fits(next))
                .inspect(|next| self.scalars.hash = self.scalars.hash.wrapping_add(next.digest))
        };
        let replaced = match self.partitions.get_mut(home) {
            Some(entries) => entries.insert(entry, &mut following),
            None => self
                .partitions
                .entry(Bytes::copy_from_slice(home))
                .or_default()
                .insert(entry, &mut following),
        };

        if let Some(replaced) = &replaced {
            self.scalars.hash = self.scalars.hash.wrapping_sub(replaced.digest);
        }
        if let Some(policy) = policy {
            self.policies.replace(replaced.as_deref(), Some(&policy));
        }
        let previous_lease = replaced.map_or(0, |replaced| replaced.lease);
        if previous_lease != lease {
            self.detach(previous_lease, &key);
            if lease != 0 {
                self.attached.insert((lease, Bytes::copy_from_slice(&key)));
            }
        }
    }

    fn detach(&mut self, lease: i64, key: &[u8]) {
        if lease != 0 {
            self.attached.remove(&(lease, Bytes::copy_from_slice(key)));
        }
    }

    pub(crate) fn set_lease(&mut self, id: i64, lease: Option<Lease>) {
        let before = match lease {
            Some(lease) => {
                self.scalars.hash = self.scalars.hash.wrapping_add(lease.digest(id));
                self.leases.insert(id, lease)
            }
            None => self.leases.remove(&id),
        };
        if let Some(before) = before {
            self.scalars.hash = self.scalars.hash.wrapping_sub(before.digest(id));
        }
    }

    pub(crate) fn remove(&mut self, key: &[u8]) {
        let Some(entries) = self.partitions.get_mut(partition(key)) else { return };
        let Some(removed) = entries.remove(key) else { return };

        // The resource may never come back: its definition may be deleted.
        if entries.len() == 0 {
            self.partitions.remove(partition(key));
        }
        self.scalars.hash = self.scalars.hash.wrapping_sub(removed.digest);
        if is_policy(partition(key)) {
            self.policies.replace(Some(&removed), None);
        }
        self.detach(removed.lease, key);
    }

    /// Undoes an event: exact reads at older revisions undo all later ones. Leases have no
    /// revisions and stay as they are.
    pub(crate) fn undo(&mut self, event: &Event) {
        match &event.previous {
            Some(previous) => self.put(previous.clone()),
            None => self.remove(&event.entry.key),
        }
        self.scalars.revision = event.revision - 1;
    }
}

fn in_range<'a>(entries: &'a EntryTree, keys: &KeyRange) -> entry_tree::Range<'a> {
    entries.range(Bound::Included(&keys.start), keys.upper())
}

fn with_prefix<'a>(
    entries: &'a EntryTree,
    prefix: &'a [u8],
    after: Option<&[u8]>,
) -> impl Iterator<Item = &'a Arc<Entry>> + use<'a> {
    let start = match after {
        Some(after) if after >= prefix => Bound::Excluded(after),
        _ => Bound::Included(prefix),
    };
    entries.range(start, Bound::Unbounded).take_while(move |entry| entry.key.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(key: &str, value: &str, digest: u128) -> Arc<Entry> {
        let mut entry =
            crate::entry::tests::entry(key, crate::Payload::Opaque(value.to_owned().into()), 2);
        entry.digest = entry.digest.wrapping_add(digest);
        Arc::new(entry)
    }

    /// A complete scrub, `bytes_max` bytes at a time.
    fn scrubbed(state: &Snapshot, bytes_max: u64) -> HashScrub {
        let mut scrub = HashScrub::default();
        while !scrub.is_complete {
            state.scrub(&mut scrub, bytes_max);
        }
        scrub
    }

    #[test]
    fn a_scrub_finds_memory_that_changed_by_itself() {
        let mut state = Snapshot::default();
        state.set_lease(5, Some(Lease { ttl_s: 9, grant: 1 }));
        state.cluster_metadata.apply(&crate::ClusterMetadataChange::Retired(4));
        for number in 0..100 {
            state.put(entry(&format!("/registry/core/pods/{}", number % 70), "value", 0));
            state.put(entry(&format!("free{number}"), "value", 0));
        }
        state.remove(b"free7");
        for bytes_max in [1, 100, u64::MAX] {
            assert_eq!(
                scrubbed(&state, bytes_max).hash,
                state.expected_scrub_hash(),
                "{bytes_max} bytes at a time"
            );
        }
        // As if a bit of the entry had flipped since its digest was taken.
        state.put(entry("free8", "value", 1));
        assert_ne!(scrubbed(&state, 100).hash, state.expected_scrub_hash());
    }

    #[test]
    fn a_range_is_counted_across_partitions() {
        let keys =
            ["/a", "/registry/g/p", "/registry/g/p/1", "/registry/g/p/2", "/registry/g/q/1", "z"];
        let state = Snapshot::of(2, keys.map(|key| entry(key, "value", 0)));
        let bounds = keys.into_iter().chain(["", "\0", "/registry/g/p/", "/registry/g/p0"]);
        for start in bounds.clone() {
            for end in bounds.clone() {
                let range = KeyRange::etcd(start.into(), end.into());
                assert_eq!(state.count_between(&range), state.between(&range).count(), "{range:?}");
            }
        }
    }

    #[test]
    fn keys_are_partitioned_by_resource() {
        let check = |key: &str, expected: &str| {
            assert_eq!(partition(key.as_bytes()), expected.as_bytes(), "{key}")
        };
        check("/registry/core/pods/default/web", "/registry/core/pods/");
        check("/registry/core/nodes/n1", "/registry/core/nodes/");
        check("/registry/core/pods/", "/registry/core/pods/");
        check("/registry/core/pods", "");
        check("/registry/", "");
        check("foo", "");
        check("", "");
    }
}
