//! The collector: reads the store's changes as a watcher does, and cuts them into segments.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use raft_backup::{SegmentEnd, SegmentWriter};
use raft_state::store::{Cursor, Store};
use raft_state::{Event, Revision, Revocation, Snapshot};
use tokio::sync::mpsc;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout_at};
use trireme_process::clock::now_us;

use super::clock::RevisionClock;
use super::heartbeat::is_heartbeat;
use crate::archive::{Archive, StoredSegment};
use crate::recovery::ClusterFiles;
use crate::source::BackupSource;

/// How long changes wait for their segment. With an election and an upload they arrive within ten seconds.
const SEGMENT_PERIOD: Duration = Duration::from_secs(4);
/// The same for a leader's first segment, whose changes have waited under the previous leader.
const FIRST_PERIOD: Duration = Duration::from_millis(500);
/// How often an idle cluster records its revision. The next leader goes on from there, and the store keeps changes for five minutes.
const IDLE_PERIOD: Duration = Duration::from_mins(4);
/// The pause between two reads: long enough for large batches, and so short that the changes are still in memory.
const READ_PERIOD: Duration = Duration::from_millis(50);
/// Changes in one read: those of [`READ_PERIOD`] at the highest rates.
const READ_EVENTS_MAX: usize = 8192;
/// A segment ends early at this size before compression, which bounds the memory of leader and restore.
const SEGMENT_BYTES: usize = 8 << 20;

/// The result of one period.
pub(super) struct Collected {
    /// `None` when nothing has changed.
    pub(super) segment: Option<(StoredSegment, Bytes)>,
    /// All changes before this time are in it or in earlier segments.
    pub(super) complete_us: i64,
}

/// What changes without a revision.
#[derive(PartialEq)]
struct Metadata {
    /// Any change of the leases raises the number of grants, or lowers their count.
    leases: (u64, usize),
    revocations: Vec<Revocation>,
    files: ClusterFiles,
}

pub(super) struct Collector<'a> {
    pub(super) store: &'a dyn Store,
    pub(super) source: &'a BackupSource,
    pub(super) clock: &'a Arc<RevisionClock>,
    pub(super) archive: &'a Archive,
    pub(super) cursor: Box<dyn Cursor>,
    /// The cursor has returned all changes up to this revision.
    pub(super) revision: Revision,
    /// The name of the last segment; may be empty.
    pub(super) previous: String,
}

impl Collector<'_> {
    /// Runs while this master leads, and to the end of that period: no other master may be left to save those changes.
    pub(super) async fn run(mut self, output: mpsc::Sender<Collected>) -> Result<()> {
        let mut writer = SegmentWriter::new(self.revision);
        let mut saved: Option<Metadata> = None;
        let mut saved_at = Instant::now();
        let mut period = FIRST_PERIOD;
        while self.store.status().borrow().leads {
            writer = self.read(writer, Instant::now() + period).await?;
            period = SEGMENT_PERIOD;
            let (complete_us, _) = self.clock.time_of(self.revision + 1);
            let source = self.source.clone();
            let files = spawn_blocking(move || source.files()).await?;
            let snapshot = self.store.snapshot();
            let metadata = Metadata::of(&snapshot, files);
            let is_overdue = self.revision > writer.after() && saved_at.elapsed() >= IDLE_PERIOD;
            let mut segment = None;
            if writer.record_bytes() > 0 || is_overdue || saved.as_ref() != Some(&metadata) {
                let full = std::mem::replace(&mut writer, SegmentWriter::new(self.revision));
                segment = Some(self.finish(full, snapshot, &metadata, saved.as_ref()));
                saved = Some(metadata);
                saved_at = Instant::now();
            }
            output.send(Collected { segment, complete_us }).await?;
        }
        Ok(())
    }

    /// Adds changes until the deadline, or until the segment is full. A segment ends with a whole revision.
    async fn read(&mut self, mut writer: SegmentWriter, deadline: Instant) -> Result<SegmentWriter> {
        // The time of a revision of which only a part is read, and that revision. All parts get the same time.
        let mut partial: Option<(i64, Revision)> = None;
        while partial.is_some() || (writer.record_bytes() < SEGMENT_BYTES && Instant::now() < deadline) {
            let latest = self.store.snapshot().revision();
            let next = self.cursor.next(READ_EVENTS_MAX);
            let batch = if latest > self.revision || partial.is_some() {
                // A slow disk may take longer than a period.
                next.await?
            } else {
                let Ok(batch) = timeout_at(deadline, next).await else { break };
                batch?
            };
            self.revision = batch.progress;
            let timed = partial.or_else(|| batch.partial_revision().map(|at| (self.clock.time_of(at).0, at)));
            partial = batch.partial_revision().and(timed);
            let clock = self.clock.clone();
            let keyring = self.source.keyring.clone();
            writer = spawn_blocking(move || encode(writer, &batch.events, timed, &clock, &*keyring)).await?;
            if self.revision >= latest {
                sleep(READ_PERIOD).await;
            }
        }
        Ok(writer)
    }

    fn finish(
        &mut self,
        writer: SegmentWriter,
        snapshot: Snapshot,
        metadata: &Metadata,
        saved: Option<&Metadata>,
    ) -> (StoredSegment, Bytes) {
        let stored = StoredSegment { revision: self.revision, time_us: now_us(), after: writer.after(), bytes: 0 };
        let has_files = saved.is_none_or(|saved| saved.files != metadata.files);
        let file = writer.finish(SegmentEnd {
            revision: stored.revision,
            time_us: stored.time_us,
            snapshot,
            has_leases: saved.is_none_or(|saved| saved.leases != metadata.leases),
            files: if has_files { metadata.files.encrypt(&self.source.keyring) } else { Bytes::new() },
            previous: std::mem::replace(&mut self.previous, self.archive.name(&stored)),
        });
        (StoredSegment { bytes: file.len() as u64, ..stored }, file)
    }
}

impl Metadata {
    fn of(snapshot: &Snapshot, files: ClusterFiles) -> Self {
        let leases = (snapshot.scalars().grants, snapshot.leases().len());
        Self { leases, revocations: snapshot.cluster_metadata().revocations().collect(), files }
    }
}

fn encode(
    mut writer: SegmentWriter,
    events: &[Event],
    timed: Option<(i64, Revision)>,
    clock: &RevisionClock,
    keyring: &dyn raft_state::Keyring,
) -> SegmentWriter {
    let (mut time_us, mut timed_through) = timed.unwrap_or_default();
    for event in events.iter().filter(|event| !is_heartbeat(event)) {
        if event.revision > timed_through {
            (time_us, timed_through) = clock.time_of(event.revision);
        }
        writer.push(event, time_us, keyring);
    }
    writer
}
