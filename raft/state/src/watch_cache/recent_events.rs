//! The events that the watch cache keeps in memory: one ring for all keys, and one for each
//! resource.
//!
//! The rings share their entries. With its resource's ring, a watcher skips the events of other
//! resources, and a busy resource does not send it to the disk: the Leases of 5,000 nodes fill a
//! ring in half of the time between two bookmarks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use crate::snapshot::partition;
use crate::{Entry, Event, Revision};

/// The size of the ring of all keys, and of all resources' rings together. A watcher that is
/// further behind reads the disk.
const BYTES_MAX: usize = 16 << 20;
/// Both limits are also capped at 1/64 of a master's memory, which matters below 1 GiB.
const MEMORY_SHARE: usize = 64;
/// The least that an event counts for, so that a ring has at most 16,384.
const EVENT_BYTES_MIN: usize = 1 << 10;
/// The number of events that stay however old they are: enough for watches that reconnect to an
/// idle member.
const EVENTS_MIN: usize = 256;
/// Up to this many updates of a key are looked up one by one. For more, a scan is about as cheap.
const LOOKUPS_MAX: usize = 32;
/// More resources than a cluster has. Clients of etcd's API can make any number.
const RESOURCES_MAX: usize = 4096;

/// The size that an event counts for. A put counts only the larger of its two values: the version
/// that it wrote is either live, or the previous version of a later event, and must not count
/// twice.
fn event_bytes(event: &Event) -> usize {
    let written = event.entry.value_len();
    let previous = event.previous.as_ref().map_or(0, |previous| previous.value_len());
    let values = if event.deleted { written + previous } else { written.max(previous) };
    (event.entry.key.len() + values).max(EVENT_BYTES_MIN)
}

/// The events above `floor` in ascending order, without gaps. Some events at the floor may be left.
#[derive(Default)]
struct Ring {
    floor: Revision,
    events: VecDeque<Event>,
    bytes: usize,
}

impl Ring {
    fn push(&mut self, event: Event) {
        self.bytes += event_bytes(&event);
        self.events.push_back(event);
    }

    /// Drops the oldest events while the condition holds, and returns their size.
    fn pop_while(&mut self, condition: impl Fn(&Self, &Event) -> bool) -> usize {
        let before = self.bytes;
        while let Some(oldest) = self.events.front().filter(|oldest| condition(self, oldest)) {
            self.bytes -= event_bytes(oldest);
            self.floor = oldest.revision;
            self.events.pop_front();
        }
        before - self.bytes
    }
}

/// The latest events, from which watchers catch up without reading the disk.
pub(super) struct RecentEvents {
    all: Ring,
    /// A ring for each resource, by its [`partition`].
    resources: BTreeMap<Bytes, Ring>,
    /// The size of the rings in `resources` together.
    resources_bytes: usize,
    /// The limit for `all`, and for `resources_bytes`.
    bytes_max: usize,
    /// Stands for the resources without a ring, and stays empty. Its floor is at least as high as
    /// the floor of every removed ring.
    quiet: Ring,
    /// The newest revision at the previous call of [`Self::drop_old`].
    newest_at_last_drop: Revision,
}

impl RecentEvents {
    /// No events yet: the first will be above this revision.
    pub(super) fn new(floor: Revision) -> Self {
        Self {
            all: Ring { floor, ..Ring::default() },
            resources: BTreeMap::new(),
            resources_bytes: 0,
            bytes_max: BYTES_MAX,
            quiet: Ring { floor, ..Ring::default() },
            newest_at_last_drop: 0,
        }
    }

    /// Limits the rings to their share of a master's memory.
    pub(super) fn set_memory(&mut self, memory_bytes: usize) {
        self.bytes_max = (memory_bytes / MEMORY_SHARE).min(BYTES_MAX);
    }

    /// The revision of the last event.
    pub(super) fn newest(&self) -> Revision {
        self.all.events.back().map_or(self.all.floor, |newest| newest.revision)
    }

    /// All events of a prefix above a revision, possibly among others. `None` when some have been
    /// dropped.
    pub(super) fn after(
        &self,
        prefix: &[u8],
        after: Revision,
    ) -> Option<impl Iterator<Item = &Event>> {
        let resource = partition(prefix);
        let own = if resource.is_empty() {
            &self.all
        } else {
            self.resources.get(resource).unwrap_or(&self.quiet)
        };
        let ring = [own, &self.all].into_iter().find(|ring| ring.floor <= after)?;
        Some(ring.events.range(ring.events.partition_point(|event| event.revision <= after)..))
    }

    /// The events of one key from above a revision up to a version, without a scan: each names the
    /// version before it. `None` when the key was created since, or has more than `max` or many.
    pub(super) fn updates_of(
        &self,
        last: &Entry,
        after: Revision,
        max: usize,
    ) -> Option<Vec<Event>> {
        let mut updates = Vec::new();
        let mut version = last;
        while version.mod_revision > after {
            if updates.len() >= max.min(LOOKUPS_MAX) {
                return None;
            }
            let update = self
                .after(&version.key, version.mod_revision - 1)?
                .take_while(|event| event.revision == version.mod_revision)
                .find(|event| event.entry.sub == version.sub && event.entry.key == version.key)?;
            version = update.previous.as_deref()?;
            updates.push(update.clone());
        }
        updates.reverse();
        Some(updates)
    }

    pub(super) fn push(&mut self, event: Event) {
        let resource = partition(&event.entry.key);
        if !resource.is_empty() {
            if let Some(ring) = self.resources.get_mut(resource) {
                ring.push(event.clone());
            } else {
                let ring = Ring { floor: self.quiet.floor, ..Ring::default() };
                let resource = Bytes::copy_from_slice(resource);
                self.resources.entry(resource).or_insert(ring).push(event.clone());
            }
            self.resources_bytes += event_bytes(&event);
            if self.resources_bytes > self.bytes_max {
                self.halve_largest_rings();
            }
        }

        self.all.push(event);
        self.all.pop_while(|ring, _| ring.bytes > self.bytes_max);
    }

    /// Frees at least an eighth, so that the rings are sorted rarely.
    fn halve_largest_rings(&mut self) {
        let mut rings: Vec<&mut Ring> = self.resources.values_mut().collect();
        rings.sort_by_key(|ring| Reverse(ring.bytes));
        for ring in rings {
            let half = ring.bytes / 2;
            self.resources_bytes -= ring.pop_while(|ring, _| ring.bytes > half);
            ring.events.shrink_to(ring.events.len() * 2);
            if self.resources_bytes <= self.bytes_max / 8 * 7 {
                break;
            }
        }
        if self.resources.len() > RESOURCES_MAX {
            self.remove_empty_rings();
        }
    }

    /// Drops the events that are older than the previous call. The ring of all keys keeps
    /// [`EVENTS_MIN`] in any case.
    pub(super) fn drop_old(&mut self) {
        let limit = self.newest_at_last_drop;
        self.newest_at_last_drop = self.newest();
        self.all
            .pop_while(|ring, oldest| ring.events.len() > EVENTS_MIN && oldest.revision <= limit);
        self.all.events.shrink_to(EVENTS_MIN);

        for ring in self.resources.values_mut() {
            self.resources_bytes -= ring.pop_while(|_, oldest| oldest.revision <= limit);
            ring.events.shrink_to_fit();
        }
        self.remove_empty_rings();
    }

    fn remove_empty_rings(&mut self) {
        self.resources.retain(|_, ring| {
            if ring.events.is_empty() {
                self.quiet.floor = self.quiet.floor.max(ring.floor);
            }
            !ring.events.is_empty()
        });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::Payload;

    const PODS: &str = "/registry/core/pods/";
    const LEASES: &str = "/registry/coordination.k8s.io/leases/";

    fn write(recent: &mut RecentEvents, prefix: &str, count: usize) {
        for _ in 0..count {
            let revision = recent.newest() + 1;
            let entry = crate::entry::tests::entry(
                &format!("{prefix}a"),
                Payload::Opaque("value".into()),
                revision,
            );
            recent.push(Event { revision, entry: Arc::new(entry), previous: None, deleted: false });
        }
    }

    fn revisions(recent: &RecentEvents, prefix: &str, after: Revision) -> Option<Vec<Revision>> {
        Some(recent.after(prefix.as_bytes(), after)?.map(|event| event.revision).collect())
    }

    #[test]
    fn a_busy_resource_evicts_only_its_own_events() {
        let mut recent = RecentEvents::new(10);
        write(&mut recent, PODS, 2);
        write(&mut recent, LEASES, 20_000);
        assert_eq!(revisions(&recent, PODS, 10), Some(vec![11, 12]));
        assert_eq!(revisions(&recent, "/registry/core/services/", 10), Some(vec![]));
        assert_eq!(revisions(&recent, PODS, 9), None, "before the start");
        assert_eq!(revisions(&recent, LEASES, 10), None);
        assert_eq!(revisions(&recent, "/registry/", 10), None);
        assert_eq!(revisions(&recent, LEASES, 4000), Some((4001..=20_012).collect()));
    }

    #[test]
    fn a_removed_ring_hides_no_gap() {
        let mut recent = RecentEvents::new(10);
        write(&mut recent, PODS, 1);
        write(&mut recent, "other", 300);
        recent.drop_old();
        assert_eq!(revisions(&recent, PODS, 10), Some(vec![11]));
        recent.drop_old();
        assert_eq!((recent.resources.len(), recent.resources_bytes), (0, 0));
        assert_eq!(revisions(&recent, PODS, 10), None);
        write(&mut recent, PODS, 1);
        assert_eq!(revisions(&recent, PODS, 10), None);
        assert_eq!(revisions(&recent, PODS, 11), Some(vec![312]));
    }
}
