//! Held files: second names for the files of the databases while a start opens them.
//!
//! RocksDB deletes every table that its manifest does not list. If the manifest is damaged, those
//! are the data, and a repair by hand needs them.

use std::path::{Path, PathBuf};
use std::{fs, io};

/// The directory of the second names, in the data directory.
const HELD: &str = "held";

/// The directories of the databases, in the data directory.
const DATABASES: [&str; 2] = ["log", "state"];

/// Puts the files back that have been deleted, unless it is [released](HeldFiles::release).
pub struct HeldFiles(Option<PathBuf>);

impl HeldFiles {
    /// Holds the files in a data directory, beside those that an interrupted start has held. A start
    /// goes on without, because a database may be on another file system.
    pub fn hold(directory: &Path) -> Self {
        for name in DATABASES {
            if let Err(error) =
                link_missing(&directory.join(name), &directory.join(HELD).join(name))
            {
                tracing::debug!("the files in {name} are not held: {error}");
            }
        }
        Self(Some(directory.to_owned()))
    }

    /// Lets the files go: the databases are sound.
    pub fn release(mut self) {
        if let Some(directory) = self.0.take() {
            remove(&directory);
        }
    }
}

impl Drop for HeldFiles {
    fn drop(&mut self) {
        let Some(directory) = &self.0 else { return };
        let put_back = |name| link_missing(&directory.join(HELD).join(name), &directory.join(name));
        match DATABASES.into_iter().try_for_each(put_back) {
            Ok(()) => remove(directory),
            Err(error) => tracing::warn!("files of the databases stay in {HELD}: {error}"),
        }
    }
}

fn remove(directory: &Path) {
    // The next start removes what is left.
    let _ = fs::remove_dir_all(directory.join(HELD));
}

/// Gives the tables below `from` a name below `to`, where they lack one. Manifests and write-ahead
/// logs are left out: put back beside newer ones, they would be read again.
fn link_missing(from: &Path, to: &Path) -> io::Result<()> {
    if !from.is_dir() {
        return Ok(());
    }
    for entry in fs::read_dir(from)? {
        let path = entry?.path();
        let link = to.join(path.file_name().unwrap_or_default());
        if path.extension().is_none_or(|extension| extension != "sst") {
            link_missing(&path, &link)?;
        } else if !link.exists() {
            fs::create_dir_all(to)?;
            fs::hard_link(&path, &link)?;
        }
    }
    Ok(())
}
