//! A copy of a directory in memory.

use std::fs;
use std::path::{Path, PathBuf};

/// Directories, and files with their contents. Parents come first.
#[derive(Clone)]
pub(super) struct DirectoryCopy(Vec<(PathBuf, Option<Vec<u8>>)>);

impl DirectoryCopy {
    pub(super) fn of(directory: &Path) -> Self {
        let mut entries = vec![(directory.to_owned(), None)];
        for entry in fs::read_dir(directory).expect("a directory") {
            let path = entry.expect("an entry").path();
            if path.is_dir() {
                entries.extend(Self::of(&path).0);
            } else {
                let contents = fs::read(&path).expect("a file");
                entries.push((path, Some(contents)));
            }
        }
        Self(entries)
    }

    /// Replaces the directory with this copy.
    pub(super) fn restore(&self) {
        fs::remove_dir_all(&self.0[0].0).expect("the directory that was copied");
        for (path, contents) in &self.0 {
            match contents {
                Some(contents) => fs::write(path, contents).expect("a file"),
                None => fs::create_dir(path).expect("a directory"),
            }
        }
    }
}
