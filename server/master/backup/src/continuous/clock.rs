//! The times at which this master had applied revisions.
//!
//! The log has no times for most changes. Followers keep this record too, so that a new leader knows the times of the changes that
//! the old one did not back up. A time is never too early, so a restore never includes a change from after its restore point.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use raft_state::Revision;
use raft_state::store::Store;
use trireme_process::clock::now_us;

/// The precision of times while writes follow each other closely. It is below the time that kubectl needs to start.
const PRECISION: Duration = Duration::from_millis(10);
/// Ten minutes of a busy cluster, which is as long as the store keeps changes. They take 1 MiB.
const MARKS_MAX: usize = 60_000;

/// Revisions with their times in microseconds since 1970, ascending.
#[derive(Default)]
pub(super) struct RevisionClock(Mutex<VecDeque<(Revision, i64)>>);

impl RevisionClock {
    /// Follows the store, and never returns. It sleeps while the store is idle.
    pub(super) async fn follow(&self, store: &dyn Store) {
        loop {
            let revision = store.snapshot().revision();
            self.mark(revision);
            tokio::time::sleep(PRECISION).await;
            if let Ok(mut cursor) = store.watch(b"", revision) {
                // After an error, too, the revision is read again.
                let _ = cursor.next(1).await;
            }
        }
    }

    fn mark(&self, revision: Revision) {
        let mut marks = self.0.lock();
        if marks.len() == MARKS_MAX {
            marks.pop_front();
        }
        marks.push_back((revision, now_us()));
    }

    /// The time of a revision, and the last revision that shares it. A revision without a mark has the present time.
    pub(super) fn time_of(&self, revision: Revision) -> (i64, Revision) {
        let marks = self.0.lock();
        let found = marks.get(marks.partition_point(|(marked, _)| *marked < revision));
        found.map_or_else(|| (now_us(), Revision::MAX), |(marked, time_us)| (*time_us, *marked))
    }
}
