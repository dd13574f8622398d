//! Errors of the disk, and of the data on it.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use rustix::fs::{Advice, fadvise};
use rustix::io::Errno;

/// An error of the disk or of the data on it.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// RocksDB failed.
    #[error("the database: {0}")]
    Database(#[source] rocksdb::Error),
    /// A file operation failed.
    #[error("{path}: {source}")]
    File { path: PathBuf, source: io::Error },
    /// Another process uses the data directory.
    #[error("the data directory {path} is in use by process {pid}")]
    InUse {
        path: PathBuf,
        /// The process that holds the lock; 0 when unknown.
        pid: u32,
    },
    /// The data has a format version that this build does not know.
    #[error("{what} has format version {found}; this build reads version {supported}")]
    UnknownVersion {
        /// Name of the data.
        what: &'static str,
        /// The version that the data has.
        found: u8,
        /// The version of this build.
        supported: u8,
    },
    /// The data read is not the data written.
    #[error("{what} is damaged: {detail}")]
    Damaged {
        /// Name of the data.
        what: &'static str,
        /// Position and kind of the damage.
        detail: String,
    },
    /// A record has the right checksum, and the keyring does not decrypt it.
    #[error(
        "wrong key: secrets.key does not decrypt the Secret of revision {revision}. The data is intact: put this cluster's secrets.key into --tls-dir, from another master or the recovery key"
    )]
    WrongKey { revision: u64 },
    /// The log's database has met a damaged block, accepts no more writes, and could not be renewed.
    /// The next start finds out whether live records are damaged.
    #[error(
        "the log's database accepts no more writes ({why}); the next start rebuilds it from its live records"
    )]
    Refused {
        /// RocksDB's message.
        why: String,
    },
    /// The log lacks records that were acknowledged.
    #[error(
        "the log ends at index {end}, but index {acknowledged} was acknowledged: this member has lost data and must rejoin as a new one"
    )]
    TailLost {
        /// Index of the last record.
        end: u64,
        /// Index of the last record that was synced.
        acknowledged: u64,
    },
}

impl Error {
    /// Whether the data on disk is damaged, so that a retry cannot help.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Damaged { .. } | Self::TailLost { .. } => true,
            // A missing file, or a manifest that lacks column families, is damage too. RocksDB's C
            // interface gives errors as text only: this file is the one place that reads it.
            Self::Database(error) => {
                let missing = ["No such file or directory", "Column family not found"];
                error.kind() == rocksdb::ErrorKind::Corruption
                    || missing.iter().any(|text| error.as_ref().contains(text))
            }
            Self::File { .. }
            | Self::InUse { .. }
            | Self::UnknownVersion { .. }
            | Self::Refused { .. }
            | Self::WrongKey { .. } => false,
        }
    }

    /// [`Error::is_damage`] for an error that was converted to [`io::Error`].
    pub fn is_damage_in(error: &io::Error) -> bool {
        error.get_ref().and_then(|cause| cause.downcast_ref::<Self>()).is_some_and(Self::is_damage)
    }

    /// The table with a damaged block, if a converted error names one.
    pub fn damaged_table_in(error: &io::Error) -> Option<PathBuf> {
        let Self::Database(error) = error.get_ref()?.downcast_ref()? else { return None };
        // RocksDB's text ends with "in PATH offset N size N".
        let (before, _) = error.as_ref().rsplit_once(".sst offset ")?;
        Some(PathBuf::from(format!("{}.sst", before.rsplit_once(" in ")?.1)))
    }

    /// A copy, for several callers that wait for one operation.
    pub(crate) fn duplicate(&self) -> Self {
        match self {
            Self::Database(error) => Self::Database(error.clone()),
            Self::File { path, source } => Self::File {
                path: path.clone(),
                source: io::Error::new(source.kind(), source.to_string()),
            },
            Self::InUse { path, pid } => Self::InUse { path: path.clone(), pid: *pid },
            Self::UnknownVersion { what, found, supported } => {
                Self::UnknownVersion { what, found: *found, supported: *supported }
            }
            Self::Damaged { what, detail } => Self::Damaged { what, detail: detail.clone() },
            Self::WrongKey { revision } => Self::WrongKey { revision: *revision },
            Self::Refused { why } => Self::Refused { why: why.clone() },
            Self::TailLost { end, acknowledged } => {
                Self::TailLost { end: *end, acknowledged: *acknowledged }
            }
        }
    }

    /// The error of an operation on this file.
    pub fn file(path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| {
            if is_io_failure(&source) && has_bad_sector(&path) {
                return Self::Damaged {
                    what: "a sector",
                    detail: format!("{}: {source}", path.display()),
                };
            }
            Self::File { path, source }
        }
    }
}

impl From<rocksdb::Error> for Error {
    fn from(error: rocksdb::Error) -> Self {
        // RocksDB's text is "IO error: OPERATION: PATH: Input/output error". musl words the end
        // otherwise.
        let failure = ["Input/output error", "I/O error"];
        let text = error.as_ref();
        let before = failure.iter().find_map(|end| text.split_once(&format!(": {end}")));
        match before.and_then(|(before, _)| before.rsplit_once(": ")) {
            Some((_, path)) if has_bad_sector(Path::new(path)) => {
                Self::Damaged { what: "a sector", detail: error.into_string() }
            }
            _ => Self::Database(error),
        }
    }
}

fn is_io_failure(error: &io::Error) -> bool {
    Errno::from_io_error(error) == Some(Errno::IO)
}

/// Whether reading a file fails again, while its directory takes a synced write. A disk that is gone
/// or cut off fails both, and may come back with all its data.
fn has_bad_sector(path: &Path) -> bool {
    let read = File::open(path).and_then(|mut file| {
        let _ = fadvise(&file, 0, None, Advice::DontNeed);
        io::copy(&mut file, &mut io::sink())
    });
    if !read.is_err_and(|error| is_io_failure(&error)) {
        return false;
    }
    let probe = path.with_extension("probe");
    let written = File::create(&probe).and_then(|mut file| {
        file.write_all(b"probe")?;
        file.sync_all()
    });
    let _ = fs::remove_file(probe);
    written.is_ok()
}

/// `None` for damage. Other errors may pass, and are no reason to give data up.
pub(crate) fn unless_damaged<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.is_damage() => Ok(None),
        other => other.map(Some),
    }
}

impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        match &error {
            Error::File { source, .. } if source.kind() == io::ErrorKind::StorageFull => {
                Self::new(io::ErrorKind::StorageFull, error)
            }
            _ => Self::other(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Address 0 of a process is not mapped, so a read of it fails as that of a bad sector does.
    const UNREADABLE: &str = "/proc/self/mem";

    #[test]
    fn a_read_error_is_damage_if_it_repeats_beside_a_synced_write() {
        let directory = tempfile::tempdir().unwrap();
        let bad = directory.path().join("bad.sst");
        std::os::unix::fs::symlink(UNREADABLE, &bad).unwrap();
        let healed = directory.path().join("healed.sst");
        fs::write(&healed, "sound").unwrap();

        for (what, path, is_damage) in [
            ("a bad sector", bad.as_path(), true),
            ("an error that has passed", &healed, false),
            ("a disk that takes no write either", Path::new(UNREADABLE), false),
        ] {
            assert_eq!(Error::file(path)(Errno::IO.into()).is_damage(), is_damage, "{what}");
        }
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2, "no probe is left");
    }
}
