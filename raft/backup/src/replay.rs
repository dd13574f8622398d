//! Point-in-time recovery: replays segments on the contents of a full backup.
//!
//! Segments may overlap each other and the backup, as they do after a failover. Each revision is applied once, and whole.

use std::collections::{BTreeMap, HashMap};

use bytes::Bytes;
use raft_state::object_history::HistoryDelta;
use raft_state::{Lease, Lineage, Revision};

use crate::messages::version;
use crate::read::revocation;
use crate::segment::Record;
use crate::{Contents, Error, Segment, Version};

/// Stands in for a lease that began and ended within one segment, and so lived for about this long at most.
const SHORT_LEASE: Lease = Lease { ttl_s: 5, grant: 0 };

/// Where a replay ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestorePoint {
    /// At the last change.
    Latest,
    /// Just after this revision.
    Revision(Revision),
    /// At this time, in microseconds since 1970.
    Time(i64),
}

impl RestorePoint {
    /// Whether a change with this revision and time is part of the restore.
    pub fn includes(self, revision: Revision, time_us: i64) -> bool {
        match self {
            Self::Latest => true,
            Self::Revision(last) => revision <= last,
            Self::Time(last_us) => time_us <= last_us,
        }
    }
}

/// The state of a replay.
pub struct Replay {
    /// Without versions, which are in `live`.
    contents: Contents,
    live: HashMap<Bytes, Version>,
    /// The leases of a segment that ends after the restore point.
    later_leases: BTreeMap<i64, Lease>,
    point: RestorePoint,
    time_us: i64,
    is_at_point: bool,
    files: Bytes,
}

impl Replay {
    /// Begins with a full backup, its time, and its encrypted files. Segments have no history of objects, so that is dropped.
    pub fn new(mut contents: Contents, time_us: i64, files: Bytes, point: RestorePoint) -> Self {
        contents.history = HistoryDelta::default();
        let live = std::mem::take(&mut contents.versions).into_iter().map(|it| (it.1.key.clone(), it)).collect();
        Self { contents, live, later_leases: BTreeMap::new(), point, time_us, is_at_point: false, files }
    }

    /// The revision that it has reached.
    pub fn revision(&self) -> Revision {
        self.contents.scalars.revision
    }

    /// The time that it has reached, in microseconds since 1970.
    pub fn time_us(&self) -> i64 {
        self.time_us
    }

    /// Whether the next change is known to be after the restore point.
    pub fn is_at_point(&self) -> bool {
        self.is_at_point || self.point == RestorePoint::Revision(self.revision())
    }

    /// Applies the changes of a segment that are new, and not after the restore point.
    ///
    /// # Errors
    /// When the segment does not continue the replay, or has an invalid record. Nothing of it is applied then.
    pub fn apply(&mut self, Segment { records, trailer }: Segment) -> Result<(), Error> {
        let start = self.revision();
        let header = trailer.header;
        if trailer.after > start {
            return Err(Error::damaged(0, format!("it continues revision {}, not {start}", trailer.after)));
        }
        if header.revision < start {
            return Ok(());
        }
        let revocations = header.revocations.iter().map(revocation).collect::<Option<Vec<_>>>();
        let revocations = revocations.ok_or_else(|| Error::damaged(0, "invalid revocation"))?;
        let mut changes = Vec::new();
        let mut first_excluded = None;
        for Record { entry, time_us } in records.into_iter().filter(|it| it.entry.mod_revision > start) {
            if !self.point.includes(entry.mod_revision, time_us) {
                first_excluded = Some(entry.mod_revision);
                break;
            }
            let key = entry.key.clone();
            let written = entry.payload.is_some().then(|| version(0, header.revision, entry)).transpose()?;
            changes.push((key, written, time_us));
        }
        for (key, written, time_us) in changes {
            match written {
                Some(version) => self.live.insert(key, version),
                None => self.live.remove(&key),
            };
            self.time_us = time_us;
        }
        self.is_at_point = first_excluded.is_some();
        let scalars = &mut self.contents.scalars;
        scalars.revision = first_excluded.map_or(header.revision, |revision| revision - 1);
        if let RestorePoint::Revision(last) = self.point {
            scalars.revision = scalars.revision.min(last.max(start));
        }
        scalars.epoch = scalars.epoch.max(header.epoch);
        scalars.grants = scalars.grants.max(header.grants);
        scalars.lease_epoch = scalars.lease_epoch.max(header.lease_office);
        // A deposed leader may know fewer of them.
        self.contents.add_revocations(revocations);
        // The base backup may be from before the lineage was drawn.
        if let Some(lineage) = Lineage::from_ids(&trailer.lineage) {
            self.contents.lineage = Some(lineage);
        }
        if !trailer.files.is_empty() {
            self.files = trailer.files;
        }
        let is_whole = self.point.includes(header.revision, trailer.time_us);
        if is_whole {
            self.time_us = trailer.time_us;
        }
        if let Some(message) = trailer.leases {
            let leases = message.leases.iter().map(|it| (it.id, Lease { ttl_s: it.ttl_s, grant: it.grant }));
            if is_whole {
                self.contents.leases = leases.collect();
            } else {
                self.later_leases.extend(leases);
            }
        }
        Ok(())
    }

    /// The contents at the revision that it has reached, and the latest encrypted files.
    pub fn finish(self) -> (Contents, Bytes) {
        let Self { mut contents, live, later_leases, files, .. } = self;
        let mut leases: BTreeMap<i64, Lease> = contents.leases.drain(..).collect();
        for id in live.values().map(|(_, record)| record.lease).filter(|id| *id != 0) {
            leases.entry(id).or_insert_with(|| later_leases.get(&id).copied().unwrap_or(SHORT_LEASE));
        }
        contents.leases.extend(leases);
        contents.versions.extend(live.into_values());
        contents.sort();
        (contents, files)
    }
}
