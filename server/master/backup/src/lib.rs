//! Scheduled and continuous backups, to a directory or an S3-compatible store. Each file is read
//! back and checked once it is written.
//!
//! Each location has one writer: a master writes to its own directory, and the leader to a shared
//! location. A new writer continues from the backups at the target, so a schedule survives
//! failovers and restarts without state in the cluster.
//!
//! Invariants:
//! - a backup counts only when it was read back from the target to its end and found whole;
//! - nothing is pruned unless a newer one counts, and the newest is never pruned;
//! - backups of another timeline, and those that were saved by hand, are left alone;
//! - no backup takes the space that the store needs, or makes the node evict a pod;
//! - a target that fails does no harm: it is tried again, and metrics, `trireme top` and the log
//!   say so.

mod archive;
pub mod catalog;
mod check;
mod continuous;
mod directory;
mod full;
pub mod location;
mod name;
mod old_backups;
mod paced_file;
mod plan;
mod pruning;
pub mod recovery;
pub mod restore;
mod retention;
mod s3;
mod scheduler;
mod source;
mod space;
mod status;
mod target;
mod target_error;
mod transfer;
mod wall_clock;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context, Result};
use trireme_pki::keyring::passphrase;

pub use check::ChunkReader;
pub use location::Location;
pub use name::StoredBackup;
pub use paced_file::PacedFile;
pub use plan::BackupPlan;
pub use retention::Retention;
pub use s3::S3Args;
pub use scheduler::BackupScheduler;
pub use source::BackupSource;
pub use space::StoreDisk;
pub use status::{BackupMetrics, BackupReport, BackupStatus, ContinuousExtent};
pub use target::BackupTarget;
pub use target_error::TargetErrorKind;
pub use wall_clock::WallClock;

/// When to make backups, where to keep them, for how long.
#[derive(Clone, Debug, clap::Args)]
#[group(id = "backups")]
pub struct Args {
    /// Where backups go: a directory, or `s3://bucket/prefix`. Of masters that share a location,
    /// one writes. [scope: cluster]
    #[arg(long, value_name = "LOCATION", env = "TRIREME_BACKUP_TO")]
    backup_to: Option<Location>,
    /// Interval between backups: 30s, 15m, 6h, 1d. [scope: cluster]
    #[arg(long, value_name = "TIME", env = "TRIREME_BACKUP_EVERY", default_value = "6h", value_parser = api_duration::flag::period)]
    backup_every: Duration,
    /// Number of scheduled backups to keep. [scope: cluster]
    #[arg(long, value_name = "N", env = "TRIREME_BACKUP_KEEP", default_value_t = 28,
          value_parser = clap::value_parser!(u32).range(1..))]
    backup_keep: u32,
    /// Delete backups that are older than this, except the newest. [scope: cluster]
    #[arg(long, value_name = "TIME", env = "TRIREME_BACKUP_KEEP_FOR", value_parser = api_duration::flag::period)]
    backup_keep_for: Option<Duration>,
    /// Space for the continuous backup, which saves every change within seconds: 512Mi, 8Gi. 0
    /// turns it off. [scope: cluster]
    #[arg(long, value_name = "SIZE", env = "TRIREME_BACKUP_CONTINUOUS_SIZE", default_value = "2Gi", value_parser = trireme_process::size_flag::limit)]
    backup_continuous_size: u64,
    /// Include secrets.key, encrypted with the passphrase in this file's first line. Otherwise keep
    /// a copy of it for restores. [scope: cluster]
    #[arg(long, value_name = "FILE", env = "TRIREME_BACKUP_PASSPHRASE_FILE")]
    backup_passphrase_file: Option<PathBuf>,
    /// Include the history of objects in backups. [scope: cluster]
    #[arg(long, env = "TRIREME_BACKUP_HISTORY")]
    backup_history: bool,
    #[command(flatten)]
    s3: S3Args,
}

impl Args {
    /// The passphrase of `--backup-passphrase-file`; empty without one.
    ///
    /// # Errors
    /// When its file cannot be read.
    pub fn passphrase(&self) -> Result<Vec<u8>> {
        self.backup_passphrase_file.as_deref().map_or(Ok(Vec::new()), passphrase)
    }

    /// The plan, and its location as text; `None` without `--backup-to`.
    ///
    /// # Errors
    /// When the plan cannot work: no keys for the store, a passphrase that cannot be read.
    pub fn plan(&self, store_disk: StoreDisk) -> Result<Option<(BackupPlan, String)>> {
        let Some(location) = &self.backup_to else { return Ok(None) };
        let passphrase = self.passphrase()?;
        let plan = BackupPlan {
            target: BackupTarget::open(location, &self.s3).context("--backup-to")?,
            every: self.backup_every,
            retention: Retention { count: self.backup_keep as usize, age: self.backup_keep_for },
            passphrase,
            has_history: self.backup_history,
            continuous_bytes: self.backup_continuous_size,
            store_disk,
            clock: WallClock::new(trireme_process::clock::now_us),
        };
        Ok(Some((plan, location.to_string())))
    }
}
