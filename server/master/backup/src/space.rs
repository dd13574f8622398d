//! The space for backups in a directory. They must never take what the store needs for its writes.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use raft_state::{KeyRange, RangeEnd, Snapshot};

use crate::folder::Folder;
use crate::target::BackupTarget;

/// What a backup adds to the key and the value of an entry, at most: revisions, a nonce and a tag.
const ENTRY_OVERHEAD_BYTES: usize = 80;

/// The disk of a master's store.
#[derive(Clone, Debug, Default)]
pub struct StoreDisk {
    /// The master's `--data-dir`.
    pub data_dir: PathBuf,
    /// The store refuses writes when less than this is free.
    pub reserve_bytes: u64,
}

/// The space that a target has left.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Space {
    spare_bytes: u64,
    is_shared_with_store: bool,
}

impl Space {
    /// Without limit for a bucket, or a file system that reports no size.
    pub(crate) async fn of(target: &BackupTarget, store: &StoreDisk) -> Self {
        let Some(disk) = target.disk().await else {
            return Self { spare_bytes: u64::MAX, is_shared_with_store: false };
        };
        // By size, because subvolumes and overlays on one disk have different device numbers.
        let store_disk = Folder::new(store.data_dir.clone()).disk().await;
        let is_shared_with_store = store_disk.is_some_and(|it| it.total_bytes == disk.total_bytes);
        // Half as much again, so that the store has room to write before it reaches its reserve.
        let kept_free =
            if is_shared_with_store { store.reserve_bytes.saturating_mul(3) / 2 } else { 0 };
        Self { spare_bytes: disk.free_bytes.saturating_sub(kept_free), is_shared_with_store }
    }

    /// The limit for the continuous backup, which takes `used_bytes` already: a quarter of what it
    /// could have.
    pub(crate) fn for_continuous(self, used_bytes: u64) -> u64 {
        self.spare_bytes.saturating_add(used_bytes) / 4
    }

    /// The limit for scheduled backups. They leave a quarter to the continuous backup, and another
    /// to a store on that disk.
    pub(crate) fn for_scheduled(self, used_bytes: u64) -> u64 {
        self.spare_bytes.saturating_add(used_bytes) / 4
            * if self.is_shared_with_store { 2 } else { 3 }
    }

    /// The largest file that may be written. Beside the store there must be room for a scheduled
    /// and a base backup at once.
    pub(crate) fn for_file(self) -> u64 {
        if self.is_shared_with_store { self.spare_bytes / 2 } else { self.spare_bytes }
    }

    /// Passes if a file of this size may be written.
    pub(crate) fn check(self, bytes: u64) -> Result<()> {
        ensure!(
            bytes <= self.for_file(),
            "no room: a file needs {} MiB, and the disk can spare {} MiB. Free some space, or set --backup-to to another disk",
            bytes.div_ceil(1 << 20),
            self.for_file() >> 20
        );
        Ok(())
    }
}

/// About the size of a full backup without history.
pub(crate) async fn backup_bytes(snapshot: Snapshot) -> Result<u64> {
    let sum = move || {
        let entries =
            snapshot.between(&KeyRange { start: bytes::Bytes::new(), end: RangeEnd::Last });
        entries
            .map(|entry| (entry.key.len() + entry.value_len() + ENTRY_OVERHEAD_BYTES) as u64)
            .sum()
    };
    Ok(tokio::task::spawn_blocking(sum).await?)
}
