//! The collector: reads the store's changes as a watcher does, and cuts them into segments.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use raft_backup::{SegmentEnd, SegmentWriter};
use raft_state::store::{Cursor, ReadLevel, Store};
use raft_state::{Event, Revision, Revocation, Snapshot};
use tokio::sync::{mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until};

use super::clock::RevisionClock;
use super::heartbeat::is_heartbeat;
use crate::archive::StoredSegment;
use crate::catalog::listing::UntimedPeriod;
use crate::recovery::ClusterFiles;
use crate::source::BackupSource;

/// How long changes wait for their segment. With an election and an upload they arrive within ten
/// seconds.
const SEGMENT_PERIOD: Duration = Duration::from_secs(4);
/// The period of a writer's first segment, whose changes have already waited under the previous
/// writer.
const FIRST_PERIOD: Duration = Duration::from_millis(500);
/// How often an idle cluster records its revision. The next writer continues from there, and the
/// store keeps changes for five minutes.
const IDLE_PERIOD: Duration = Duration::from_mins(4);
/// A follower that needs longer to reach the latest state lags. It allows for an election on slow
/// links.
const CATCH_UP_LIMIT: Duration = Duration::from_secs(2);
/// The pause between two reads: long enough for large batches, and so short that the changes are
/// still in memory.
const READ_PERIOD: Duration = Duration::from_millis(50);
/// The most changes in one read: as many as [`READ_PERIOD`] brings at the highest rates.
const READ_EVENTS_MAX: usize = 8192;
/// A segment ends early at this size before compression, which bounds the memory of master and
/// restore.
const SEGMENT_BYTES: usize = 8 << 20;

/// The result of one period.
pub(super) struct Collected {
    /// `None` when nothing has changed.
    pub(super) segment: Option<(StoredSegment, Bytes)>,
    /// Set if the segment has no exact times.
    pub(super) untimed: Option<UntimedPeriod>,
    /// All changes before this time are in it or in earlier segments. `None` on a follower that
    /// lags.
    pub(super) complete_us: Option<i64>,
}

/// The data that changes without a revision.
#[derive(PartialEq)]
struct Metadata {
    /// The number of grants so far, and the number of leases. Any change of the leases raises the
    /// first or lowers the second.
    leases: (u64, usize),
    revocations: Vec<Revocation>,
    files: ClusterFiles,
}

/// Cuts the changes after a revision into segments.
pub(super) struct Collector<'a> {
    pub(super) store: &'a dyn Store,
    pub(super) source: &'a BackupSource,
    pub(super) clock: &'a Arc<RevisionClock>,
    pub(super) timeline: &'a str,
    pub(super) cursor: Box<dyn Cursor>,
    /// The cursor has returned all changes up to this revision.
    pub(super) revision: Revision,
    /// The last segment, if it is known.
    pub(super) previous: Option<StoredSegment>,
    /// Whether this master is the location's writer.
    pub(super) writes: watch::Receiver<bool>,
    pub(super) stopping: watch::Receiver<bool>,
}

impl Collector<'_> {
    /// Runs while this master is the writer, and to the end of that period: no other master may be
    /// left to save those changes.
    pub(super) async fn run(mut self, output: mpsc::Sender<Collected>) -> Result<()> {
        let mut writer = SegmentWriter::new(self.revision);
        let mut saved: Option<Metadata> = None;
        let mut saved_at = Instant::now();
        let mut period = FIRST_PERIOD;
        let mut discontinuity = self.clock.discontinuity();
        let mut is_timed = self
            .previous
            .as_ref()
            .is_some_and(|previous| self.clock.confirms(previous.revision, previous.time_us));
        let mut is_last = false;

        while *self.writes.borrow() && !is_last {
            let has_led = self.store.status().borrow().leads;
            writer = self.read(writer, Instant::now() + period).await?;
            period = SEGMENT_PERIOD;
            is_last = *self.stopping.borrow() && writer.record_bytes() < SEGMENT_BYTES;
            let is_current = self.confirm_current(has_led, is_last).await;

            // Find the time up to which the segment is complete, and whether its times are exact.
            let snapshot = self.store.snapshot();
            let now_us = self.clock.mark(snapshot.revision());
            let is_behind = snapshot.revision() > self.revision;
            let complete_us =
                if is_behind { self.clock.time_of(self.revision + 1).0 } else { now_us };
            let before = std::mem::replace(&mut discontinuity, self.clock.discontinuity());
            is_timed &= before == discontinuity && writer.after() >= discontinuity.revision;

            let source = self.source.clone();
            let metadata = Metadata::of(&snapshot, spawn_blocking(move || source.files()).await?);
            let has_changes = writer.record_bytes() > 0 || saved.as_ref() != Some(&metadata);
            let mut collected = Collected {
                segment: None,
                untimed: None,
                complete_us: is_current.then_some(complete_us),
            };
            if has_changes || is_last || !is_timed || saved_at.elapsed() >= IDLE_PERIOD {
                let stored = StoredSegment {
                    revision: self.revision,
                    time_us: complete_us - 1,
                    after: writer.after(),
                    bytes: 0,
                };
                if !is_timed {
                    collected.untimed = Some(self.period_up_to(&stored));
                }
                let full = std::mem::replace(&mut writer, SegmentWriter::new(self.revision));
                collected.segment =
                    Some(self.finish(full, stored, snapshot, &metadata, saved.as_ref()));
                saved = Some(metadata);
                saved_at = Instant::now();
                is_timed = true;
            }
            output.send(collected).await?;
        }
        Ok(())
    }

    /// Whether this master has the cluster's latest state. If it is a follower that has lagged,
    /// this also tells the clock that its times are not exact.
    async fn confirm_current(&mut self, has_led: bool, is_last: bool) -> bool {
        // A master that stops must not wait for the others, which may stop too.
        let is_current = has_led || is_last || catch_up(self.store).await;
        let has_lagged = !is_current || self.clock.mark_current() > SEGMENT_PERIOD + CATCH_UP_LIMIT;
        if has_lagged && !has_led {
            self.clock.mark_late(self.store.snapshot().revision());
        }
        is_current
    }

    /// The times between the previous segment and this one, whichever way the clock went.
    fn period_up_to(&self, segment: &StoredSegment) -> UntimedPeriod {
        let previous_us = self.previous.as_ref().map_or(0, |previous| previous.time_us);
        UntimedPeriod {
            after: segment.after,
            from_us: previous_us.min(segment.time_us - 1),
            to_us: previous_us.max(segment.time_us),
        }
    }

    /// Adds changes until the deadline, until the segment is full, or until it has those from
    /// before a stop. A segment ends with a whole transaction.
    async fn read(
        &mut self,
        mut writer: SegmentWriter,
        deadline: Instant,
    ) -> Result<SegmentWriter> {
        let mut stopped_at = None;
        // While only a part of a revision is read: its time, and the revision. All parts get the
        // same time.
        let mut partial: Option<(i64, Revision)> = None;
        let mut is_within_transaction = false;
        while is_within_transaction || writer.record_bytes() < SEGMENT_BYTES {
            let is_stopping = *self.stopping.borrow();
            let latest = self.store.snapshot().revision();
            let is_done = if is_stopping {
                self.revision >= *stopped_at.get_or_insert(latest)
            } else {
                Instant::now() >= deadline
            };
            if is_done && !is_within_transaction {
                break;
            }

            let next = self.cursor.next(READ_EVENTS_MAX);
            let batch = if latest > self.revision || partial.is_some() {
                // A slow disk may take longer than a period.
                next.await?
            } else {
                tokio::select! {
                    batch = next => batch?,
                    () = sleep_until(deadline) => continue,
                    Ok(()) = self.stopping.changed() => continue,
                }
            };

            self.revision = batch.progress;
            is_within_transaction = batch.is_within_transaction;
            let timed = partial.or_else(|| {
                let revision = batch.partial_revision()?;
                let (time_us, _) = self.clock.time_of(revision);
                Some((time_us, revision))
            });
            partial = batch.partial_revision().and(timed);

            let clock = self.clock.clone();
            let keyring = self.source.keyring.clone();
            writer =
                spawn_blocking(move || encode(writer, &batch.events, timed, &clock, &*keyring))
                    .await?;
            if self.revision >= latest {
                sleep(READ_PERIOD).await;
            }
        }
        Ok(writer)
    }

    fn finish(
        &mut self,
        writer: SegmentWriter,
        stored: StoredSegment,
        snapshot: Snapshot,
        metadata: &Metadata,
        saved: Option<&Metadata>,
    ) -> (StoredSegment, Bytes) {
        let has_files = saved.is_none_or(|saved| saved.files != metadata.files);
        let files =
            if has_files { metadata.files.encrypt(&self.source.keyring) } else { Bytes::new() };
        let previous = self.previous.replace(stored.clone());

        let file = writer.finish(SegmentEnd {
            revision: stored.revision,
            time_us: stored.time_us,
            snapshot,
            has_leases: saved.is_none_or(|saved| saved.leases != metadata.leases),
            files,
            previous: previous.map(|previous| previous.name(self.timeline)).unwrap_or_default(),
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

/// Whether this master reaches the cluster's latest state in time.
async fn catch_up(store: &dyn Store) -> bool {
    store.read(ReadLevel::Linearizable, std::time::Instant::now() + CATCH_UP_LIMIT).await.is_ok()
}

/// Adds events to a segment. `timed` is a time that is already chosen, and the last revision that
/// gets it.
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
