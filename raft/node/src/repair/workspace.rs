//! The workspace of a repair: the directory in which a new state is put together.

use std::path::{Path, PathBuf};
use std::{fs, io};

use crate::config::NodeConfig;
use crate::environment::simulation::run_blocking;
use crate::maintenance::disk_space::free_bytes;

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

    /// Makes it an empty directory for a state of this size; `None` is the size of the present one.
    /// Fails if that would take the room that the log needs.
    pub(crate) async fn prepare(&self, bytes: Option<u64>) -> io::Result<()> {
        self.clear().await?;
        let this = self.clone();
        run_blocking(move || {
            let bytes = bytes.unwrap_or_else(|| size_bytes(&this.data_dir.join("state")));
            let needed = bytes.saturating_add(this.reserve_bytes / 2);
            if free_bytes(&this.data_dir).is_some_and(|free| free < needed) {
                let text =
                    format!("the repair needs {} MiB of free space", needed.div_ceil(1 << 20));
                return Err(io::Error::new(io::ErrorKind::StorageFull, text));
            }
            fs::create_dir_all(this.directory())
        })
        .await
    }
}

/// The size of all files below a path. Those that vanish meanwhile do not count.
fn size_bytes(path: &Path) -> u64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| size_bytes(&entry.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0, |file| file.len()),
    }
}
