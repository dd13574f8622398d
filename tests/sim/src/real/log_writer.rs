//! The log writer of a process: writes to the simulated disk, and syncs them.

use std::collections::VecDeque;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use planted_bugs::planted;
use raft_log::OnSync;
use raft_node::environment::{self, Done, Records};
use tokio::sync::Notify;

use super::crash_point::{CrashPoint, CrashPoints};
use super::disk::{SharedDisk, Write};

/// How often a sync looks whether its disk still hangs.
const HANG_POLL: Duration = Duration::from_millis(5);

/// The log of one process on a disk.
pub struct LogWriter {
    disk: SharedDisk,
    pending: Arc<PendingWrites>,
    crash_points: Arc<CrashPoints>,
}

/// The callbacks of writes that are not synced yet.
#[derive(Default)]
struct PendingWrites {
    done: Mutex<VecDeque<Option<Done>>>,
    fresh: Notify,
    on_sync: OnceLock<OnSync>,
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

impl LogWriter {
    /// Opens the log. Its writes are synced by a task on the runtime that this is called on.
    pub fn open(disk: SharedDisk, crash_points: Arc<CrashPoints>) -> Self {
        let pending = Arc::<PendingWrites>::default();
        tokio::spawn(sync(disk.clone(), pending.clone()));
        Self { disk, pending, crash_points }
    }

    fn write(&self, write: Write, done: Option<Done>) {
        {
            let mut disk = lock(&self.disk);
            if disk.ignores_writes {
                return;
            }
            disk.write(write);
        }
        lock(&self.pending.done).push_back(done);
        self.pending.fresh.notify_one();
    }
}

/// Syncs the disk again and again, each time with all writes that were made before the sync began.
async fn sync(disk: SharedDisk, pending: Arc<PendingWrites>) {
    loop {
        pending.fresh.notified().await;
        let (count, took_us) = lock(&disk).begin_sync();
        if count == 0 {
            continue;
        }
        let begun = tokio::time::Instant::now();
        tokio::time::sleep(Duration::from_micros(took_us)).await;
        while lock(&disk).hangs {
            tokio::time::sleep(HANG_POLL).await;
        }
        lock(&disk).sync(count);
        if let Some(callback) = pending.on_sync.get() {
            callback(begun.elapsed());
        }
        let done: Vec<Option<Done>> = lock(&pending.done).drain(..count).collect();
        for done in done.into_iter().flatten() {
            done(Ok(()));
        }
        pending.fresh.notify_one();
    }
}

impl environment::LogWriter for LogWriter {
    fn on_sync(&self, callback: OnSync) {
        let _ = self.pending.on_sync.set(callback);
    }

    fn read(&self, from: u64, to: u64, bytes_max: usize) -> io::Result<Vec<(u64, Bytes)>> {
        let mut records = Vec::new();
        let mut bytes = 0;
        for (index, record) in lock(&self.disk).written.records.range(from..to) {
            if *index != from + records.len() as u64 {
                return Err(io::Error::other(format!(
                    "record {} is missing",
                    from + records.len() as u64
                )));
            }
            bytes += record.len();
            if bytes > bytes_max && !records.is_empty() {
                break;
            }
            records.push((*index, record.clone()));
        }
        Ok(records)
    }

    fn scan(&self, _from: u64, _bytes_max: u64) -> Result<(u64, Option<u64>), raft_log::Error> {
        lock(&self.disk).verify()?;
        Ok((0, None))
    }

    fn append(&self, records: Records, done: Done) {
        let write = Write::Append(records());
        if planted!(NoFsync) {
            self.write(write, None);
            return done(Ok(()));
        }
        self.write(write, Some(done));
    }

    fn save_vote(&self, vote: Vec<u8>, done: Done) {
        if planted!(VoteNotPersisted) {
            return done(Ok(()));
        }
        self.write(Write::Vote(vote), Some(done));
    }

    fn save_committed(&self, committed: Vec<u8>) {
        self.write(Write::Committed(committed), None);
    }

    fn truncate_after(&self, place: u64, done: Done) {
        self.write(Write::TruncateAfter(place), Some(done));
    }

    fn purge(&self, place: u64, id: Vec<u8>, done: Done) {
        self.crash_points.reach(CrashPoint::Removed);
        let crash_points = self.crash_points.clone();
        let done: Done = Box::new(move |purged| {
            crash_points.reach(CrashPoint::Purged);
            done(purged);
        });
        self.write(Write::Purge(place, id), Some(done));
    }
}
