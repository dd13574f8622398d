//! The data directory: its lock, which admits one process at a time, and durable changes to it.

pub(crate) mod held_files;
pub(crate) mod standing;

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use crate::Error;

/// The permission bits of the group and of other users.
const OTHERS: u32 = 0o077;
/// The bit of a directory that all users share, such as `/tmp`.
const STICKY: u32 = 0o1000;

/// A data directory, locked until the value is dropped. The kernel releases the lock of a process
/// that dies.
#[derive(Debug)]
pub struct DataDirectory {
    path: PathBuf,
    _lock: File,
}

impl DataDirectory {
    /// Creates the directory if necessary, closes it to other users, and locks it. Blocks on the
    /// disk.
    ///
    /// # Errors
    /// [`Error::InUse`] with the pid of the process that holds the lock.
    pub fn lock(path: &Path) -> Result<Self, Error> {
        make_directory(path)?;
        // A volume may belong to another user, or have no modes. The store works all the same.
        if let Err(error) = close_to_others(path) {
            tracing::warn!(%error, "other users may read the data in {}", path.display());
        }

        let name = path.join("in-use-by");
        let mut lock = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(&name)
            .map_err(Error::file(&name))?;

        if lock.try_lock().is_err() {
            let pid = fs::read_to_string(&name)
                .ok()
                .and_then(|text| text.trim().parse().ok())
                .unwrap_or(0);
            return Err(Error::InUse { path: path.to_owned(), pid });
        }

        lock.set_len(0)
            .and_then(|()| writeln!(lock, "{}", std::process::id()))
            .map_err(Error::file(&name))?;
        Ok(Self { path: path.to_owned(), _lock: lock })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }
}

fn close_to_others(path: &Path) -> io::Result<()> {
    let mode = fs::metadata(path)?.permissions().mode();
    if mode & OTHERS == 0 {
        return Ok(());
    }
    if mode & STICKY != 0 {
        return Err(io::Error::other("it is a shared directory: use one below it"));
    }
    fs::set_permissions(path, Permissions::from_mode(mode & !OTHERS))
}

/// Creates a directory with its parents, and syncs the directories above: a synced file survives a
/// power failure only when the names that lead to it do.
///
/// # Errors
/// When it cannot be created, or its parent cannot be synced.
pub fn make_directory(path: &Path) -> Result<(), Error> {
    fs::create_dir_all(path).map_err(Error::file(path))?;
    let path = fs::canonicalize(path).map_err(Error::file(path))?;

    // The syncs run in parallel, because each takes up to half a second on a slow disk.
    std::thread::scope(|scope| {
        // Directories further up may be new too. One that this process may not open was not created
        // here.
        for directory in path.ancestors().skip(2) {
            scope.spawn(move || drop(sync(directory)));
        }
        path.parent().map_or(Ok(()), sync)
    })
}

/// Syncs a directory, so that renames and new files in it are durable.
pub(crate) fn sync(path: &Path) -> Result<(), Error> {
    File::open(path).and_then(|directory| directory.sync_all()).map_err(Error::file(path))
}

/// Replaces a small file atomically: a crash leaves the old or the new content.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    let partial = path.with_extension("partial");
    let mut file = File::create(&partial).map_err(Error::file(&partial))?;
    file.write_all(bytes).and_then(|()| file.sync_all()).map_err(Error::file(&partial))?;
    fs::rename(&partial, path).map_err(Error::file(path))?;
    sync(path.parent().unwrap_or(Path::new(".")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_data_directory_is_closed_unless_all_users_share_it() {
        let parent = tempfile::tempdir().unwrap();
        let path = parent.path().join("data");
        let locked_mode = || {
            drop(DataDirectory::lock(&path).unwrap());
            fs::metadata(&path).unwrap().permissions().mode() & 0o1777
        };
        assert_eq!(locked_mode(), 0o700);
        for (before, after) in [(0o755, 0o700), (0o770, 0o700), (0o1777, 0o1777)] {
            fs::set_permissions(&path, Permissions::from_mode(before)).unwrap();
            assert_eq!(locked_mode(), after);
        }
    }
}
