//! Scrub: reads and checks all data on the disk in the background (log, state, latest snapshot, and
//! the write-ahead logs of RocksDB), so that damage is found before the data are needed. It reads
//! slowly enough not to disturb.
//!
//! The hash over the live entries is computed again, over the state in memory and over the latest
//! snapshot. `repair` says what follows from damage.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use raft_log::{CheckpointReader, Error, StateStore};
use raft_state::HashScrub;

use crate::config::Scrub;
use crate::environment::exit::Exit;
use crate::environment::simulation;
use crate::node::metrics::{Metrics, increment};
use crate::repair::damage::DamageReporter;
use crate::storage::log::disk::LogDisk;
use crate::storage::state::applier::StateFiles;
use crate::storage::state::reader::StateReader;

/// How much is read at a time. A member that stops waits for one piece.
const PIECE_BYTES: u64 = 256 << 10;

/// The state in memory is read this many times faster than the disk, because its snapshot takes
/// memory until the check ends.
const MEMORY_RATE: u64 = 64;

/// Checks all data periodically.
pub(crate) struct Scrubber {
    pub(crate) config: Scrub,
    /// This member's data directory.
    pub(crate) directory: PathBuf,
    pub(crate) log: Arc<LogDisk>,
    /// `None` where the disk is simulated. Only the log is checked then.
    pub(crate) state: Option<Arc<StateStore>>,
    pub(crate) reader: Arc<StateReader>,
    pub(crate) files: StateFiles,
    pub(crate) metrics: Arc<Metrics>,
    /// For damage to the log.
    pub(crate) damage: DamageReporter,
    pub(crate) exit: Exit,
}

impl Scrubber {
    /// Runs for as long as the member does. The first pass begins after the first interval, because
    /// the start has read all of the log and the state.
    pub(crate) async fn run(self) {
        if self.config.every.is_zero() || self.config.bytes_per_second == 0 {
            return;
        }
        loop {
            tokio::time::sleep(self.config.every).await;
            if self.pass().await {
                increment(&self.metrics.scrub_passes);
                let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
                self.metrics.scrub_completed_s.store(now.as_secs(), Ordering::Relaxed);
            }
        }
    }

    /// Reads all data once, and returns whether it is sound. A failure in one part skips no other.
    async fn pass(&self) -> bool {
        let Some(database) = &self.state else {
            return self.judge(self.check_log().await, |why| self.damage.report(why));
        };
        let log = async {
            self.check_wal(self.directory.join("log/rocksdb")).await?;
            self.check_log().await
        };
        let is_log_sound = self.judge(log.await, |why| self.damage.report(why));

        // Damaged memory must serve nothing more. The next start loads the state from the disk.
        let is_memory_sound = self.judge(self.check_memory().await, |why| self.exit.now(&why));

        let health = &self.files.health;
        let generation = health.readable_generation();
        let state = async {
            self.check_state(database).await?;
            self.check_checkpoint().await
        };
        // Files that a repair has replaced meanwhile no longer matter.
        let state = state.await.or_else(|error| {
            if health.readable_generation() == generation { Err(error) } else { Ok(()) }
        });
        let is_state_sound = self.judge(state, |why| health.report(why));
        is_log_sound && is_memory_sound && is_state_sound
    }

    /// Returns whether a part is sound, and reports its damage.
    fn judge(&self, checked: io::Result<()>, report: impl FnOnce(String)) -> bool {
        let Err(error) = checked else { return true };
        increment(&self.metrics.scrub_failures);
        if Error::is_damage_in(&error) {
            report(format!("found by the scrub: {error}"));
        } else {
            tracing::error!("the scrub was interrupted: {error}");
        }
        false
    }

    async fn check_state(&self, database: &Arc<StateStore>) -> io::Result<()> {
        let state = database.clone();
        self.check_wal(run_blocking(move || state.directory()).await?).await?;

        let state = database.clone();
        run_blocking(move || state.check_opening()).await?;

        let state = database.clone();
        let mut position = raft_log::ScanPosition::default();
        self.read_pieces(move || {
            state.scan(&mut position, PIECE_BYTES).map(|piece| (piece.bytes, piece.is_last))
        })
        .await
    }

    /// Checks the state in memory: the rolling hash is updated with each write, and does not notice
    /// damage of the memory.
    async fn check_memory(&self) -> io::Result<()> {
        let state = self.reader.snapshot();
        let mut scrub = HashScrub::default();
        let rate = self.config.bytes_per_second.saturating_mul(MEMORY_RATE);
        self.read_pieces_at(rate, move || {
            let before = scrub.bytes;
            state.scrub(&mut scrub, PIECE_BYTES);
            if scrub.is_complete && scrub.hash != state.expected_scrub_hash() {
                let detail = format!(
                    "its live keys have hash {:032x}, not {:032x}",
                    scrub.hash,
                    state.expected_scrub_hash()
                );
                return Err(Error::Damaged { what: "the state in memory", detail });
            }
            Ok((scrub.bytes - before, scrub.is_complete))
        })
        .await
    }

    /// Checks the write-ahead logs in the directory of a database. They are dropped from the
    /// system's cache first, so that they are read from the disk.
    async fn check_wal(&self, directory: PathBuf) -> io::Result<()> {
        let found = run_blocking(move || {
            raft_log::drop_page_cache(&directory)?;
            raft_log::wal_files(&directory)
        });
        for path in found.await? {
            let mut block = 0;
            self.read_pieces(move || {
                let bytes = raft_log::check_wal_block(&path, block)?;
                block += 1;
                Ok((bytes, bytes == 0))
            })
            .await?;
        }
        Ok(())
    }

    async fn check_log(&self) -> io::Result<()> {
        let log = self.log.clone();
        let mut from = 0;
        self.read_pieces(move || {
            let (bytes, next) = log.scan(from, PIECE_BYTES)?;
            from = next.unwrap_or(from);
            Ok((bytes, next.is_none()))
        })
        .await
    }

    /// Checks the latest checkpoint. It is not removed while it is read.
    async fn check_checkpoint(&self) -> io::Result<()> {
        let Some(checkpoint) = self.files.checkpoints.latest() else { return Ok(()) };
        self.check_wal(checkpoint.path().to_owned()).await?;

        let path = checkpoint.path().to_owned();
        let reader = run_blocking(move || CheckpointReader::open(&path)).await?;
        let mut position = raft_log::ScanPosition::default();
        let read = self.read_pieces(move || {
            reader.scan(&mut position, PIECE_BYTES).map(|piece| (piece.bytes, piece.is_last))
        });
        read.await.map_err(|error| in_snapshot(error, checkpoint.path()))
    }

    /// Reads piece after piece, at the rate for the disk. `work` reads one piece, and returns its
    /// size and whether it was the last.
    async fn read_pieces(
        &self,
        work: impl FnMut() -> Result<(u64, bool), Error> + Send + 'static,
    ) -> io::Result<()> {
        self.read_pieces_at(self.config.bytes_per_second, work).await
    }

    /// As [`Self::read_pieces`], at `rate` bytes per second.
    async fn read_pieces_at(
        &self,
        rate: u64,
        mut work: impl FnMut() -> Result<(u64, bool), Error> + Send + 'static,
    ) -> io::Result<()> {
        loop {
            // The closure moves to the blocking thread, and comes back with its result.
            let (bytes, is_last);
            (work, (bytes, is_last)) =
                run_blocking(move || work().map(|done| (work, done))).await?;
            self.metrics.scrub_bytes.fetch_add(bytes, Ordering::Relaxed);
            if is_last {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_secs_f64(bytes as f64 / rate as f64)).await;
        }
    }
}

/// Says that the damage is in the snapshot: its database has the same records as the state's.
fn in_snapshot(error: io::Error, path: &Path) -> io::Error {
    if Error::is_damage_in(&error) {
        let detail = format!("{}: {error}", path.display());
        return Error::Damaged { what: "the snapshot", detail }.into();
    }
    error
}

async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> io::Result<T> {
    simulation::run_blocking(move || Ok(work()?)).await
}
