//! The files of a continuous backup at its target: base backups, and the segments that continue them.
//!
//! Their names begin with a *timeline*: the cluster's id and a random number. Within a timeline a revision always means the same
//! state. A cluster that is restored, or starts empty under its old id, gets a new timeline, and leaves the old files alone.

use anyhow::Result;
use raft_state::Revision;

use crate::name::StoredBackup;
use crate::target::BackupTarget;

/// The directory of base backups, below the target.
pub(crate) const BASES: &str = "continuous";
/// The directory of segments. It is apart so that base backups are listed quickly.
pub(crate) const SEGMENTS: &str = "continuous/changes";

/// A segment at its target. Segments sort in the order of a replay.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StoredSegment {
    /// Its last revision.
    pub(crate) revision: Revision,
    /// When it ended, in microseconds since 1970.
    pub(crate) time_us: i64,
    /// It has the changes above this revision.
    pub(crate) after: Revision,
    pub(crate) bytes: u64,
}

impl StoredSegment {
    /// Whether a base backup has all that is in it. Leases, revocations and files change without a revision.
    pub(crate) fn is_before(&self, base: &StoredBackup) -> bool {
        // The time of a base backup is rounded up to a second.
        (self.revision, self.time_us) < (base.revision, base.taken_us() - 1_000_000)
    }
}

/// One timeline at a target.
pub(crate) struct Archive {
    pub(crate) timeline: String,
    pub(crate) base_target: BackupTarget,
    pub(crate) segment_target: BackupTarget,
}

impl Archive {
    pub(crate) fn new(target: &BackupTarget, timeline: String) -> Self {
        Self { timeline, base_target: target.below(BASES), segment_target: target.below(SEGMENTS) }
    }

    /// The revision is padded, so that a store lists segments in its order.
    pub(crate) fn name(&self, segment: &StoredSegment) -> String {
        format!("{}-{:016}-{}-{}.changes", self.timeline, segment.revision, segment.time_us, segment.after)
    }

    /// The base backups, by revision: clocks may go back.
    pub(crate) async fn bases(&self) -> Result<Vec<StoredBackup>> {
        let mut bases = self.base_target.list(Some(&self.timeline)).await?;
        bases.sort_by_key(|base| base.revision);
        Ok(bases)
    }

    /// The segments that end at a revision or later, in order.
    pub(crate) async fn segments(&self, first: Revision) -> Result<Vec<StoredSegment>> {
        let prefix = format!("{}-", self.timeline);
        let objects = self.segment_target.objects(&prefix, &format!("{prefix}{first:016}")).await?;
        let parsed = objects.iter().filter_map(|object| {
            let (revision, rest) = object.name.strip_prefix(&prefix)?.strip_suffix(".changes")?.split_once('-')?;
            let (time_us, after) = rest.split_once('-')?;
            Some(StoredSegment {
                revision: revision.parse().ok()?,
                time_us: time_us.parse().ok()?,
                after: after.parse().ok()?,
                bytes: object.bytes,
            })
        });
        let mut segments: Vec<StoredSegment> = parsed.collect();
        segments.sort();
        Ok(segments)
    }

    /// The newest base backup with the segments that continue it without a gap; `None` without a base backup.
    pub(crate) async fn newest_chain(&self) -> Result<Option<Chain>> {
        let Some(base) = self.bases().await?.pop() else { return Ok(None) };
        let segments = self.segments(base.revision).await?;
        let mut chain = Chain { base, segments: Vec::new() };
        for segment in segments {
            if segment.after <= chain.revision() && !segment.is_before(&chain.base) {
                chain.segments.push(segment);
            }
        }
        Ok(Some(chain))
    }
}

/// A base backup and the segments that continue it.
pub(crate) struct Chain {
    pub(crate) base: StoredBackup,
    pub(crate) segments: Vec<StoredSegment>,
}

impl Chain {
    /// The last revision that it restores.
    pub(crate) fn revision(&self) -> Revision {
        self.segments.last().map_or(self.base.revision, |segment| segment.revision)
    }
}
