//! A simulated disk under a master: a file system in memory, mounted by FUSE. It loses what was not
//! synced when the power fails, and can be slow, be full, or flip a bit.

mod files;
mod mount;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use fuser::BackgroundSession;
use rand::rngs::StdRng;

use mount::DiskState;

/// A mounted disk. It is unmounted when dropped.
pub struct Disk {
    directory: PathBuf,
    state: Arc<DiskState>,
    session: Option<BackgroundSession>,
}

impl Disk {
    /// Checks whether this machine can mount one.
    ///
    /// # Errors
    /// When it cannot.
    pub fn check_support() -> Result<()> {
        let directory = tempfile::tempdir()?;
        Self::mount(&directory.path().join("disk")).map(drop)
    }

    /// Creates a directory and mounts an empty disk on it.
    ///
    /// # Errors
    /// When the operating system refuses: not root, no /dev/fuse.
    pub fn mount(directory: &Path) -> Result<Self> {
        std::fs::create_dir_all(directory)?;
        let state = Arc::new(DiskState::default());
        let session =
            mount::spawn(state.clone(), directory).context("mounting a FUSE file system")?;
        Ok(Self { directory: directory.to_owned(), state, session: Some(session) })
    }

    /// Where it is mounted.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Loses what was not synced, except for `kept_percent` of the pages. No process may use the
    /// disk.
    pub fn lose_power(&self, random: &mut StdRng, kept_percent: u32) {
        self.state.files.lock().lose_power(random, kept_percent);
    }

    pub fn set_sync_delay(&self, delay: Duration) {
        *self.state.sync_delay.lock() = delay;
    }

    pub fn set_full(&self, full: bool) {
        self.state.files.lock().full = full;
    }

    /// Sets whether the disk reports no free space, while writes succeed.
    pub fn set_nearly_full(&self, nearly_full: bool) {
        self.state.files.lock().nearly_full = nearly_full;
    }

    /// Flips a bit in one of RocksDB's logs or tables below a directory, if there is one. The
    /// kernel's cache of an open file keeps the old bit.
    pub fn flip_bit(&self, random: &mut StdRng, directory: &[&str]) {
        self.state.files.lock().flip(random, directory, &[".log", ".sst"]);
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if let Some(session) = self.session.take() {
            let _ = session.umount_and_join();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use rustix::fs::{AtFlags, CWD, linkat};

    use super::*;
    use crate::common::random::seeded;

    /// A disk in this directory, or `None` where the machine lets us mount none.
    fn mounted(directory: &Path) -> Option<Disk> {
        Disk::mount(&directory.join("disk"))
            .inspect_err(|why| tests_skip::skip(format_args!("{why:#}")))
            .ok()
    }

    /// The kernel keeps its own count of a file's links, and refuses to link a file whose count is
    /// zero.
    #[test]
    fn a_file_can_be_linked_after_a_link_is_removed() {
        let directory = tempfile::tempdir().expect("a directory");
        let Some(disk) = mounted(directory.path()) else { return };
        let [first, second, third] =
            ["first", "second", "third"].map(|name| disk.directory().join(name));
        let file = File::create(&first).expect("a file");
        fs::hard_link(&first, &second).expect("a second name");
        fs::remove_file(&first).expect("one name less");
        linkat(&file, "", CWD, &third, AtFlags::EMPTY_PATH).expect("a third name");
    }

    #[test]
    fn one_bit_flips_in_a_table_below_the_directory() {
        let directory = tempfile::tempdir().expect("a directory");
        let Some(disk) = mounted(directory.path()) else { return };
        let paths = ["state/1/table.sst", "state/1/OPTIONS", "log/table.sst"]
            .map(|name| disk.directory().join(name));
        for path in &paths {
            fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
            fs::write(path, [0xff; 64]).expect("written");
        }
        disk.flip_bit(&mut seeded(1, "disk"), &["state"]);
        let zeros = paths.map(|path| {
            fs::read(path).expect("readable").iter().map(|byte| byte.count_zeros()).sum::<u32>()
        });
        assert_eq!(zeros, [1, 0, 0]);
    }
}
