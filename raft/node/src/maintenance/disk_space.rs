//! Free space on the disk. Clients' writes are refused while there is still room for votes,
//! elections, flushes and snapshots.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use crate::environment::faults::Faults;
use crate::environment::simulation::run_blocking;
use crate::maintenance::write_refusal::CurrentRefusal;
use crate::node::context::Context;

/// Interval between checks. Meanwhile a fast disk writes a quarter of the reserve at most.
const CHECK_EVERY: Duration = Duration::from_millis(100);
/// Interval between checks while there is enough space and this member applies nothing.
const IDLE_PAUSE: Duration = Duration::from_secs(2);

/// How much space is free.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FreeSpace {
    Enough = 0,
    /// Writes of clients must be refused.
    Low = 1,
    /// Only writes that cannot wait are allowed.
    Critical = 2,
}

/// The free space on this member's disk at the last check.
#[derive(Debug)]
pub(crate) struct DiskSpace {
    directory: PathBuf,
    reserve_bytes: u64,
    free: AtomicU8,
}

impl DiskSpace {
    pub(crate) fn new(directory: &Path, reserve_bytes: u64) -> Self {
        Self {
            directory: directory.to_owned(),
            reserve_bytes,
            free: AtomicU8::new(FreeSpace::Enough as u8),
        }
    }

    pub(crate) fn free(&self) -> FreeSpace {
        match self.free.load(Ordering::Relaxed) {
            0 => FreeSpace::Enough,
            1 => FreeSpace::Low,
            _ => FreeSpace::Critical,
        }
    }

    /// Checks for as long as the member runs.
    pub(crate) async fn watch(
        self: Arc<Self>,
        context: Context,
        faults: Option<Arc<Faults>>,
        refusal: Arc<CurrentRefusal>,
    ) {
        let id = context.id();
        let Context { mut applied, status, .. } = context;
        let mut ticks = tokio::time::interval(CHECK_EVERY);
        ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            // A member that is not ready has just started, or may be writing a snapshot.
            if status.borrow().ready && self.free() == FreeSpace::Enough {
                tokio::select! {
                    biased;
                    _ = applied.changed() => {}
                    () = tokio::time::sleep(IDLE_PAUSE) => {}
                }
            }

            let injected = faults.as_ref().and_then(|faults| faults.free_bytes(id));
            // On another thread: a disk that hangs must not delay heartbeats.
            let directory = self.directory.clone();
            let free = match injected {
                Some(injected) => Some(injected),
                None => run_blocking(move || Ok(free_bytes(&directory))).await.ok().flatten(),
            };
            // An unknown number is no reason to refuse writes.
            let Some(free) = free else { continue };

            let before = self.free();
            let after = classify(before, free, self.reserve_bytes);
            self.free.store(after as u8, Ordering::Relaxed);
            refusal.set_disk_critical(after == FreeSpace::Critical);
            match (before, after) {
                (FreeSpace::Enough, FreeSpace::Low | FreeSpace::Critical) => {
                    tracing::error!(free, reserve = self.reserve_bytes, "the disk is nearly full");
                }
                (FreeSpace::Low | FreeSpace::Critical, FreeSpace::Enough) => {
                    tracing::info!(free, "there is room on the disk again");
                }
                _ => {}
            }
        }
    }
}

pub(crate) fn free_bytes(directory: &Path) -> Option<u64> {
    let stat = rustix::fs::statvfs(directory).ok()?;
    stat.f_bavail.checked_mul(stat.f_frsize)
}

/// The size of all files below a path. Those that vanish meanwhile do not count.
pub(crate) fn size_bytes(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| size_bytes(&entry.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.len()),
    }
}

/// The free space that backups, and a node on the same machine, leave to a store with this reserve.
/// It is more than the store needs to resume writes, so that it then has room for them.
pub fn disk_headroom_bytes(reserve_bytes: u64) -> u64 {
    reserve_bytes.saturating_add(reserve_bytes / 2)
}

/// After space was low, a quarter more than the reserve must be free, so that writes do not begin
/// and end with every flush.
fn classify(before: FreeSpace, free: u64, reserve: u64) -> FreeSpace {
    let enough =
        if before == FreeSpace::Enough { reserve } else { reserve.saturating_add(reserve / 4) };
    if free >= enough {
        FreeSpace::Enough
    } else if free >= reserve / 4 {
        FreeSpace::Low
    } else {
        FreeSpace::Critical
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn space_is_enough_again_a_quarter_above_the_reserve() {
        let check = |before: FreeSpace, free: u64, expected: FreeSpace| {
            assert_eq!(classify(before, free, 100), expected, "{free} free after {before:?}");
        };
        check(FreeSpace::Enough, 100, FreeSpace::Enough);
        check(FreeSpace::Enough, 99, FreeSpace::Low);
        check(FreeSpace::Low, 110, FreeSpace::Low);
        check(FreeSpace::Low, 125, FreeSpace::Enough);
        check(FreeSpace::Low, disk_headroom_bytes(100), FreeSpace::Enough);
        check(FreeSpace::Enough, 24, FreeSpace::Critical);
        check(FreeSpace::Critical, 26, FreeSpace::Low);
    }
}
