//! The fence around a data directory that must not be used any longer: a marker file with the
//! reason.
//!
//! A member whose disk or state cannot be trusted fences itself: it writes the marker and ends.
//! `repair/rebuild.rs` makes it a new member, and removes the marker.

use std::path::{Path, PathBuf};
use std::{fs, io};

use raft_log::Identity;

use crate::environment::exit::Exit;

/// The marker in the data directory. Its name must not change: an earlier build may have written
/// it.
const MARKER: &str = "fenced";

/// Why a data directory must not be used; `None` when it may. Blocks.
pub(crate) fn reason(directory: &Path) -> io::Result<Option<String>> {
    match fs::read(directory.join(MARKER)) {
        Ok(text) => Ok(Some(String::from_utf8_lossy(&text).trim().to_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Writes the marker, unless it exists: the first reason is kept. Blocks.
pub(crate) fn set(directory: &Path, why: &str) -> io::Result<()> {
    let marker = directory.join(MARKER);
    if !marker.exists() {
        fs::write(&marker, format!("{why}\n"))?;
    }
    fs::File::open(marker)?.sync_all()?;
    fs::File::open(directory)?.sync_all()
}

/// Removes the marker: the directory belongs to a new member. Blocks.
pub(crate) fn clear(directory: &Path) -> io::Result<()> {
    fs::remove_file(directory.join(MARKER))?;
    fs::File::open(directory)?.sync_all()
}

/// Where a rebuild keeps the data of this member id for good, if the directory exists: the first of
/// `diverged-ID`, `diverged-ID.2` and so on that holds no complete copy yet. Blocks.
pub(crate) fn diverged_directory(directory: &Path, member: u64) -> PathBuf {
    let mut path = directory.join(format!("diverged-{member}"));
    let mut number = 1;
    while path.join("identity").exists() {
        number += 1;
        path.set_extension(number.to_string());
    }
    path
}

/// Fences this member.
#[derive(Clone)]
pub(crate) struct Fence {
    directory: PathBuf,
    exit: Exit,
}

impl Fence {
    pub(crate) fn new(directory: &Path, exit: Exit) -> Self {
        Self { directory: directory.to_owned(), exit }
    }

    /// Writes the marker and ends the process. Blocks on the disk for a moment, and returns only in
    /// tests.
    pub(crate) fn fence(&self, why: &str) {
        if let Err(error) = set(&self.directory, why) {
            // The process ends anyway, and the next start finds the problem again.
            tracing::error!("recording that this member is fenced: {error}");
        }
        self.exit.now(&format!("it is fenced: {why}"));
    }

    /// As [`Fence::fence`], for data that differs from the others'. It may be the only sound copy,
    /// so no rebuild deletes it.
    pub(crate) fn diverged(&self, why: &str) {
        let identity = Identity::read(&self.directory).ok().flatten();
        let member = identity.map_or(0, |identity| identity.member);
        let kept = diverged_directory(&self.directory, member);
        match fs::create_dir_all(&kept) {
            Ok(()) => self.fence(&format!(
                "{why}; a rebuild keeps its data in {} until you delete it",
                kept.display()
            )),
            Err(error) => {
                self.exit.now(&format!("{why}, and its data cannot be set aside: {error}"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_diverged_copy_gets_its_own_directory() {
        let directory = tempfile::tempdir().expect("a directory");
        for expected in ["diverged-1", "diverged-1.2", "diverged-1.3"] {
            let kept = diverged_directory(directory.path(), 1);
            assert_eq!(kept, directory.path().join(expected));
            fs::create_dir_all(kept.join("identity")).expect("writable");
        }
    }

    #[test]
    fn the_marker_keeps_the_first_reason_until_it_is_cleared() {
        let directory = tempfile::tempdir().expect("a directory");
        assert_eq!(reason(directory.path()).expect("readable"), None);
        set(directory.path(), "its state differs").expect("writable");
        set(directory.path(), "and so on").expect("writable");
        assert_eq!(
            reason(directory.path()).expect("readable").as_deref(),
            Some("its state differs")
        );
        clear(directory.path()).expect("writable");
        assert_eq!(reason(directory.path()).expect("readable"), None);
    }
}
