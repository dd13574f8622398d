//! The workspace of a repair: the directory in which a new state is put together.

use std::path::PathBuf;
use std::{fs, io};

use crate::config::NodeConfig;
use crate::environment::simulation::run_blocking;
use crate::maintenance::disk_space::{free_bytes, size_bytes};

#[derive(Clone)]
pub(crate) struct Workspace {
    data_dir: PathBuf,
    reserve_bytes: u64,
}

impl Workspace {
    pub(crate) fn of(config: &NodeConfig) -> Self {
        Self { data_dir: config.data_dir.clone(), reserve_bytes: config.limits.reserve_bytes }
    }

    fn directory(&self) -> PathBuf {
        self.data_dir.join("repair")
    }

    /// Where the new state goes.
    pub(crate) fn checkpoint(&self) -> PathBuf {
        self.directory().join("state")
    }

    /// Removes what an earlier attempt has left.
    pub(crate) async fn clear(&self) -> io::Result<()> {
        let directory = self.directory();
        run_blocking(move || match fs::remove_dir_all(directory) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        })
        .await
    }

    /// Makes it an empty directory for a state of this size. Fails if that would take the room that
    /// the log needs.
    pub(crate) async fn prepare(&self, bytes: u64) -> io::Result<()> {
        if bytes > self.make_empty().await? {
            let needed = bytes.saturating_add(self.reserve_bytes / 2).div_ceil(1 << 20);
            let text = format!("the repair needs {needed} MiB of free space");
            return Err(io::Error::new(io::ErrorKind::StorageFull, text));
        }
        Ok(())
    }

    /// As [`Workspace::prepare`], for a state of the present one's size.
    pub(crate) async fn prepare_copy(&self) -> io::Result<()> {
        let state = self.data_dir.join("state");
        self.prepare(run_blocking(move || Ok(size_bytes(&state))).await?).await
    }

    /// Makes it an empty directory for a salvage, and returns how much that may take. A salvage
    /// leaves out what is compacted, so it is never larger than the present state.
    pub(crate) async fn prepare_salvage(&self) -> io::Result<u64> {
        if self.prepare_copy().await.is_ok() { Ok(u64::MAX) } else { self.make_empty().await }
    }

    /// Returns the free space that the log does not need.
    async fn make_empty(&self) -> io::Result<u64> {
        self.clear().await?;
        let this = self.clone();
        run_blocking(move || {
            fs::create_dir_all(this.directory())?;
            let free = free_bytes(&this.data_dir).unwrap_or(u64::MAX);
            Ok(free.saturating_sub(this.reserve_bytes / 2))
        })
        .await
    }
}
