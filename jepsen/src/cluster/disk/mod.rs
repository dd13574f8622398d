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

/// A bit that was flipped.
#[derive(Clone, Debug)]
pub struct FlippedBit {
    number: u64,
    bit: usize,
    byte: Option<u8>,
    /// The file's name.
    pub name: String,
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

    /// Flips a bit in a file whose name has one of these endings. No process may use the disk.
    pub fn flip_bit(&self, random: &mut StdRng, endings: &[&str]) -> Option<FlippedBit> {
        let mut files = self.state.files.lock();
        let (number, bit, name) = files.flip(random, endings)?;
        Some(FlippedBit { number, bit, byte: files.byte(number, bit), name })
    }

    /// Flips a bit back, unless its byte was overwritten meanwhile. No process may use the disk.
    pub fn restore_bit(&self, flipped: &FlippedBit) {
        let mut files = self.state.files.lock();
        if files.byte(flipped.number, flipped.bit) == flipped.byte {
            files.flip_back(flipped.number, flipped.bit);
        }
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
    use std::os::unix::fs::FileExt;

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

    /// Why a master is restarted when its bit is restored.
    #[test]
    fn an_open_file_keeps_a_flipped_bit_that_the_kernel_has_read_ahead() {
        let directory = tempfile::tempdir().expect("a directory");
        let Some(disk) = mounted(directory.path()) else { return };
        let path = disk.directory().join("table.sst");
        let sound = [1; 4096];
        fs::write(&path, sound).expect("written");
        let flipped = disk.flip_bit(&mut seeded(1, "disk"), &[".sst"]).expect("a file to damage");
        let file = File::open(&path).expect("readable");
        file.read_exact_at(&mut [0], 0).expect("one byte");
        disk.restore_bit(&flipped);

        let mut read = [0; 4096];
        file.read_exact_at(&mut read, 0).expect("all bytes");
        assert_ne!(read, sound);
        drop(file);
        assert_eq!(fs::read(&path).expect("readable"), sound);
    }

    #[test]
    fn a_flipped_bit_is_restored_unless_overwritten() {
        let directory = tempfile::tempdir().expect("a directory");
        let Some(disk) = mounted(directory.path()) else { return };
        let path = disk.directory().join("table.sst");
        let flip = || disk.flip_bit(&mut seeded(1, "disk"), &[".sst"]).expect("a file to damage");
        fs::write(&path, b"sound").expect("written");
        let flipped = flip();
        assert_ne!(fs::read(&path).expect("readable"), b"sound");
        disk.restore_bit(&flipped);
        assert_eq!(fs::read(&path).expect("readable"), b"sound");
        let flipped = flip();
        fs::write(&path, b"other").expect("written anew");
        disk.restore_bit(&flipped);
        assert_eq!(fs::read(&path).expect("readable"), b"other");
    }
}
