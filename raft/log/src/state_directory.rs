//! The directories of the state. Each installed snapshot gets a new directory `state-<n>`, and the
//! file `current` names the one in use.

use std::fs;
use std::path::{Path, PathBuf};

use crate::{Error, data_directory};

const CURRENT: &str = "current";

pub(crate) fn directory_of(root: &Path, number: u64) -> PathBuf {
    root.join(format!("state-{number}"))
}

/// The number in the file `current`; 0 without the file.
pub(crate) fn current(root: &Path) -> Result<u64, Error> {
    let path = root.join(CURRENT);
    let damaged = |detail: &str| Error::Damaged { what: "the state", detail: detail.to_owned() };
    let number = match fs::read(&path) {
        Ok(bytes) => parse_current(&String::from_utf8_lossy(&bytes))
            .ok_or_else(|| damaged("the file `current` does not name a directory"))?,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => 0,
        Err(error) => return Err(Error::file(&path)(error)),
    };

    // An empty state must not be created beside an existing one.
    if !directories(root)?.is_empty() && !directory_of(root, number).exists() {
        return Err(damaged("the directory that `current` names does not exist"));
    }
    Ok(number)
}

/// Replaces the file `current`, atomically and durably.
pub(crate) fn set_current(root: &Path, number: u64) -> Result<(), Error> {
    data_directory::replace(&root.join(CURRENT), text_of_current(number).as_bytes())
}

/// Removes the directories that installations have left behind.
pub(crate) fn remove_others(root: &Path, keep: u64) -> Result<(), Error> {
    for (_, path) in directories(root)?.iter().filter(|(number, _)| *number != Some(keep)) {
        fs::remove_dir_all(path).map_err(Error::file(path))?;
    }
    Ok(())
}

/// Moves a checkpoint in and makes it the current state, whatever `current` says. The other
/// directories then replace the contents of `aside`.
pub(crate) fn replace(root: &Path, checkpoint: &Path, aside: &Path) -> Result<(), Error> {
    data_directory::make_directory(root)?;
    let old = directories(root)?;
    let next = old.iter().filter_map(|(number, _)| *number).max().map_or(0, |last| last + 1);
    fs::rename(checkpoint, directory_of(root, next)).map_err(Error::file(checkpoint))?;
    data_directory::sync(root)?;
    set_current(root, next)?;

    if aside.exists() {
        fs::remove_dir_all(aside).map_err(Error::file(aside))?;
    }
    fs::create_dir_all(aside).map_err(Error::file(aside))?;
    for (_, path) in old {
        let kept = aside.join(path.file_name().unwrap_or_default());
        fs::rename(&path, kept).map_err(Error::file(&path))?;
    }
    Ok(())
}

/// The directories `state-…`, each with its number.
fn directories(root: &Path) -> Result<Vec<(Option<u64>, PathBuf)>, Error> {
    let mut found = Vec::new();
    for entry in fs::read_dir(root).map_err(Error::file(root))? {
        let entry = entry.map_err(Error::file(root))?;
        if let Some(number) = entry.file_name().to_string_lossy().strip_prefix("state-") {
            found.push((number.parse().ok(), entry.path()));
        }
    }
    Ok(found)
}

/// The number with a checksum. After a wrong number, [`remove_others`] would delete the state.
fn text_of_current(number: u64) -> String {
    format!("{number} {:08x}\n", crc32c::crc32c(&number.to_le_bytes()))
}

fn parse_current(text: &str) -> Option<u64> {
    let number = text.split_whitespace().next()?.parse().ok()?;
    (text == text_of_current(number)).then_some(number)
}
