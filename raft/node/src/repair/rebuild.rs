//! Rebuild: a fenced member rejoins under a new id, as one with an empty data directory does, and
//! gets its state from its peers.
//!
//! Its old data are moved aside only after it has joined. While it cannot join (no quorum is left,
//! or it is the only member) they stay where they are, so that an operator can examine them.

use std::path::{Path, PathBuf};
use std::{fs, io};

use raft_log::{DataDirectory, Error, Identity};

use crate::config::NodeConfig;
use crate::environment::simulation::{RandomSource, is_simulated, run_blocking};
use crate::raft::types::LogId;
use crate::repair::fence;
use crate::repair::stateless::Stateless;
use crate::storage::log::disk::LogDisk;

/// The files and directories with a member's data, in its data directory.
const DATA: [&str; 6] = ["log", "state", "snapshots", "incoming", "standing", "identity"];

/// The directory, in the data directory, that they are moved to. The next rebuild overwrites it;
/// an operator may remove it.
pub(super) const ASIDE: &str = "damaged";

/// Why a data directory is not opened.
pub(crate) enum OpenError {
    /// It is damaged, or was fenced before.
    Fenced(String),
    /// Only its state is damaged.
    Stateless(Box<Stateless>),
    Other(io::Error),
}

impl From<io::Error> for OpenError {
    fn from(error: io::Error) -> Self {
        if Error::is_damage_in(&error) {
            Self::Fenced(error.to_string())
        } else {
            Self::Other(error)
        }
    }
}

impl From<Error> for OpenError {
    fn from(error: Error) -> Self {
        io::Error::from(error).into()
    }
}

/// Checks that the log begins no later than after the applied position.
pub(crate) fn check_log_reaches_state(log: &LogDisk, applied: Option<LogId>) -> Result<(), Error> {
    let purged = log.range().0.map(|id| id.index);
    let applied = applied.map(|id| id.index);
    if purged > applied {
        let detail =
            format!("it was applied up to {applied:?}, and the log begins after {purged:?}");
        return Err(Error::Damaged { what: "the state", detail });
    }
    Ok(())
}

/// Checks that a member that has applied entries has a vote.
pub(crate) fn check_vote(log: &LogDisk, applied: Option<LogId>) -> Result<(), Error> {
    let applied = applied.map(|id| id.index);
    // A restored member has a state at the first index, and no log.
    if log.vote().is_none() && applied > Some(0) {
        let detail = format!("it is empty, and the state was applied up to {applied:?}");
        return Err(Error::Damaged { what: "the log", detail });
    }
    Ok(())
}

/// The data directory of a fenced member, closed and locked.
pub(crate) struct FencedDirectory {
    path: PathBuf,
    /// `None` where the disk is simulated.
    lock: Option<DataDirectory>,
    /// It has a new birth, so that no member takes it for the old directory.
    pub(crate) identity: Identity,
}

impl FencedDirectory {
    pub(crate) async fn lock(config: &NodeConfig) -> io::Result<Self> {
        let path = config.data_dir.clone();
        let configured =
            Identity { cluster: config.cluster_id.clone(), member: 0, birth: RandomSource.id() };
        run_blocking(move || {
            let lock = if is_simulated() { None } else { Some(DataDirectory::lock(&path)?) };
            // A recovered cluster has another id than it was configured with.
            let identity = match Identity::read(&path) {
                Ok(Some(known)) if known.member != 0 => {
                    Identity { birth: configured.birth, ..known }
                }
                _ => configured,
            };
            Ok(Self { path, lock, identity })
        })
        .await
    }

    /// Makes the fence outlast this process.
    pub(crate) async fn mark(&self, why: &str) -> io::Result<()> {
        let path = self.path.clone();
        let why = why.to_owned();
        run_blocking(move || fence::set(&path, &why)).await
    }

    /// Makes it the empty directory of a member that has joined with this id.
    pub(crate) async fn rebuild(self, member: u64, why: &str) -> io::Result<()> {
        self.mark(why).await?;
        run_blocking(move || {
            let diverged = fence::diverged_directory(&self.path, self.identity.member);
            let aside = if diverged.exists() { diverged } else { self.path.join(ASIDE) };
            move_aside(&self.path, &aside)?;
            Identity { member, ..self.identity }.write(&self.path)?;
            fence::clear(&self.path)?;
            drop(self.lock);
            Ok(())
        })
        .await
    }
}

/// Moves the old data aside. It can be repeated after an interruption: the marker of the fence is
/// there until all is done.
fn move_aside(directory: &Path, aside: &Path) -> io::Result<()> {
    fs::create_dir_all(aside)?;
    for name in DATA {
        let from = directory.join(name);
        let to = aside.join(name);
        if !from.exists() {
            continue;
        }
        if to.is_dir() {
            fs::remove_dir_all(&to)?;
        }
        fs::rename(from, to)?;
    }
    fs::File::open(aside)?.sync_all()?;
    fs::File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_data_are_moved_aside_and_replace_older_ones() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path();
        for life in ["first", "second"] {
            fs::create_dir_all(path.join("log/rocksdb")).expect("a directory");
            fs::write(path.join("log/rocksdb/000001.log"), life).expect("a file");
            fs::write(path.join("identity"), life).expect("a file");
            fs::write(path.join("in-use-by"), "1").expect("a file");
            move_aside(path, &path.join(ASIDE)).expect("moved aside");
            move_aside(path, &path.join(ASIDE)).expect("again, after an interruption");
            assert_eq!(
                fs::read_to_string(path.join("damaged/log/rocksdb/000001.log")).expect("a file"),
                life
            );
            assert_eq!(fs::read_to_string(path.join("damaged/identity")).expect("a file"), life);
            assert!(!path.join("log").exists() && path.join("in-use-by").exists());
        }
    }
}
