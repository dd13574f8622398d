//! Point-in-time recovery: replays segments on the contents of a full backup.
//!
//! Segments may overlap each other and the backup, as they do after a failover. Each transaction is
//! applied once, and whole.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_state::{Lease, Lineage, Revision, RevisionKey};

use crate::contents::push_version;
use crate::messages::{lease, version};
use crate::read::revocations;
use crate::segment::Record;
use crate::{Contents, Error, Segment, Version};

/// Stands in for a lease that began and ended within one segment, and so lived for about this long
/// at most.
const SHORT_LEASE: Lease = Lease { ttl_s: 5, grant: 0 };

/// The state of a replay.
pub struct Replay {
    /// Its versions are changed in place, and are in no order.
    contents: Contents,
    /// The position of each key in those versions.
    positions: BTreeMap<Bytes, usize>,
    /// The leases of a segment that ends after the restore point.
    later_leases: BTreeMap<i64, Lease>,
    /// The restore point: the last revision to apply. One within a transaction moves to before it.
    last: Revision,
    time_us: i64,
}

impl Replay {
    /// Begins with a full backup and its time, and ends at `last`. Segments have no history of
    /// objects, so that is dropped.
    pub fn new(mut contents: Contents, time_us: i64, last: Revision) -> Self {
        contents.history = None;
        let mut positions = BTreeMap::new();
        // Unlike `collect`, this needs no second copy for sorting.
        positions.extend(contents.versions.iter().map(|(_, record)| record.key.clone()).zip(0..));
        Self { contents, positions, later_leases: BTreeMap::new(), last, time_us }
    }

    /// The revision that it has reached.
    pub fn revision(&self) -> Revision {
        self.contents.scalars.revision
    }

    /// The revision at which it ends, as far as the segments so far tell.
    pub fn restore_point(&self) -> Revision {
        self.last
    }

    /// The time that it has reached, in microseconds since 1970.
    pub fn time_us(&self) -> i64 {
        self.time_us
    }

    /// Applies the changes of a segment that are new, and not after the restore point.
    ///
    /// # Errors
    /// When the segment does not continue the replay, or has an invalid record. The replay must be
    /// discarded then.
    pub fn apply(&mut self, segment: Segment) -> Result<(), Error> {
        let start = self.revision();
        let trailer = &segment.trailer;
        let header = &trailer.header;
        if trailer.after > start {
            return Err(Error::damaged(
                0,
                format!("it continues revision {}, not {start}", trailer.after),
            ));
        }
        if header.revision < start {
            return Ok(());
        }

        let revocations = revocations(header)?;
        let new_records = segment.records().filter(|record| record.entry.mod_revision > start);
        for Record { entry, time_us } in new_records {
            let at = RevisionKey { revision: entry.mod_revision, sub: entry.sub };
            if at.transaction_end() > self.last {
                self.last = self.last.min(at.revision - 1);
                break;
            }
            if entry.payload.is_some() {
                self.put(version(0, header.revision, entry)?);
            } else {
                self.delete(&entry.key);
            }
            self.time_us = time_us;
        }

        let scalars = &mut self.contents.scalars;
        scalars.revision = header.revision.min(self.last.max(start));
        scalars.epoch = scalars.epoch.max(header.epoch);
        scalars.grants = scalars.grants.max(header.grants);
        scalars.lease_epoch = scalars.lease_epoch.max(header.lease_office);

        // The revocations are merged, because a deposed leader may know fewer of them.
        self.contents.add_revocations(revocations);
        // The base backup may be from before the lineage was generated.
        if let Some(lineage) = Lineage::from_ids(&trailer.lineage) {
            self.contents.lineage = Some(lineage);
        }

        let is_whole = header.revision <= self.last;
        if is_whole {
            self.time_us = trailer.time_us;
        }
        if let Some(message) = segment.trailer.leases {
            let leases = message.leases.iter().map(lease);
            if is_whole {
                self.contents.leases = leases.collect();
            } else {
                self.later_leases.extend(leases);
            }
        }
        Ok(())
    }

    fn put(&mut self, (at, mut record): Version) {
        let versions = &mut self.contents.versions;
        if let Some((key, position)) = self.positions.get_key_value(&record.key) {
            // The index and the version share one copy of the key.
            record.key = key.clone();
            versions[*position] = (at, record);
        } else {
            self.positions.insert(record.key.clone(), versions.len());
            push_version(versions, (at, record));
        }
    }

    fn delete(&mut self, key: &[u8]) {
        let Some(position) = self.positions.remove(key) else { return };
        self.contents.versions.swap_remove(position);
        if let Some((_, moved)) = self.contents.versions.get(position) {
            self.positions.insert(moved.key.clone(), position);
        }
    }

    /// The contents at the revision that it has reached.
    pub fn finish(self) -> Contents {
        let Self { mut contents, later_leases, .. } = self;
        let mut leases: BTreeMap<i64, Lease> = contents.leases.drain(..).collect();

        // A key may be attached to a lease that no whole segment lists.
        for id in contents.versions.iter().map(|(_, record)| record.lease).filter(|id| *id != 0) {
            leases
                .entry(id)
                .or_insert_with(|| later_leases.get(&id).copied().unwrap_or(SHORT_LEASE));
        }

        contents.leases.extend(leases);
        contents.sort();
        contents
    }
}
