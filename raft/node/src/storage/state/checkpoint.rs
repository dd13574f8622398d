//! Raft snapshots on this member's disk: checkpoints of the state, which are directories of hard
//! links.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use openraft::alias::SnapshotOf;
use parking_lot::Mutex;
use planted_bugs::planted;
use raft_log::VerifiedCheckpoint;
use raft_proto::peer::SnapshotFile;
use raft_state::Keyring;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use crate::environment::simulation::{is_simulated, run_blocking, spawn_blocking, spawn_thread};
use crate::environment::state_storage::StateStorage;
use crate::node::metrics::Metrics;
use crate::raft::types::{LogId, SnapshotMeta, TypeConfig};
use crate::storage::state::applied::decode_applied;

/// A checkpoint: a directory with the files of the state at one applied index. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Checkpoint(Arc<Directory>);

#[derive(Debug)]
struct Directory {
    path: PathBuf,
    /// Another checkpoint has replaced it: it is removed when its last user drops it.
    obsolete: AtomicBool,
    /// The state in it, when it was received from a peer and checked.
    verified: Mutex<Option<VerifiedCheckpoint>>,
    /// Its files with their checksums, once a transfer has read them.
    files: Mutex<Option<Vec<SnapshotFile>>>,
}

impl Drop for Directory {
    fn drop(&mut self) {
        if !self.obsolete.load(Ordering::Acquire) {
            return;
        }
        let path = std::mem::take(&mut self.path);
        // The last user is usually one of Raft's tasks, which must not block. If the member stops
        // first, its next start removes the directory.
        spawn_blocking(move || match remove(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::warn!("removing the old snapshot {}: {error}", path.display());
            }
            _ => {}
        });
    }
}

/// Removes a checkpoint. It is renamed first: after a crash, half of its files must not pass for a
/// checkpoint.
fn remove(path: &Path) -> io::Result<()> {
    let renamed = path.with_extension("removed");
    fs::rename(path, &renamed)?;
    fs::remove_dir_all(renamed)
}

impl Checkpoint {
    fn at(path: PathBuf) -> Self {
        Self(Arc::new(Directory {
            path,
            obsolete: AtomicBool::new(false),
            verified: Mutex::default(),
            files: Mutex::default(),
        }))
    }

    /// A checkpoint from a peer. Installing it moves its files away, and dropping it removes them.
    pub(crate) fn incoming(path: PathBuf) -> Self {
        let checkpoint = Self::at(path);
        checkpoint.mark_obsolete();
        checkpoint
    }

    /// The peer may have read damaged files, so all of it is read and checked here, as at a start.
    pub(crate) async fn checked(
        self,
        storage: Arc<dyn StateStorage>,
        keyring: Arc<dyn Keyring>,
    ) -> io::Result<Self> {
        let verified = self.verify_checkpoint(storage, keyring).await?;
        *self.0.verified.lock() = Some(verified);
        Ok(self)
    }

    /// Reads and checks all of it, on a thread of its own.
    pub(crate) async fn verify_checkpoint(
        &self,
        storage: Arc<dyn StateStorage>,
        keyring: Arc<dyn Keyring>,
    ) -> io::Result<VerifiedCheckpoint> {
        let path = self.path().to_owned();
        let (done, verified) = oneshot::channel();
        spawn_thread("examine", move || {
            // Sending fails if the caller has given up.
            drop(done.send(storage.verify_checkpoint(&path, keyring)));
        })?;
        Ok(verified.await.map_err(io::Error::other)??)
    }

    /// The applied position of a received checkpoint.
    pub(crate) fn position(&self) -> io::Result<Option<SnapshotMeta>> {
        let verified = self.0.verified.lock();
        verified.as_ref().map(|verified| decode_applied(verified.applied())).transpose()
    }

    /// The state of a received checkpoint. It can be taken once.
    pub(crate) fn take_verified(&self) -> Option<VerifiedCheckpoint> {
        self.0.verified.lock().take()
    }

    /// The cached list of its files.
    pub(crate) fn files(&self) -> Option<Vec<SnapshotFile>> {
        self.0.files.lock().clone()
    }

    pub(crate) fn set_files(&self, files: Option<Vec<SnapshotFile>>) {
        *self.0.files.lock() = files;
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0.path
    }

    fn mark_obsolete(&self) {
        self.0.obsolete.store(true, Ordering::Release);
    }
}

type Snapshot = SnapshotOf<TypeConfig, Checkpoint>;

/// The checkpoints of this member.
///
/// The latest one is usable while the log has every entry after it. When this member has installed
/// the snapshot of a peer, its own checkpoints are older than the first entry of its log; a crash
/// at that point leaves them on the disk.
pub(crate) struct Checkpoints {
    directory: PathBuf,
    storage: Arc<dyn StateStorage>,
    latest: Mutex<Option<(SnapshotMeta, Checkpoint)>>,
    /// The last entry that was purged from the log.
    purged: watch::Receiver<Option<LogId>>,
    metrics: Arc<Metrics>,
    /// Held while a checkpoint is made: one at a time.
    building: tokio::sync::Mutex<()>,
}

impl Checkpoints {
    /// Opens the latest complete checkpoint of an earlier run, and removes all others. If the log
    /// does not lead on from it, it makes one: damage must show before Raft asks for it. Blocks.
    pub(crate) fn open(
        directory: &Path,
        storage: Arc<dyn StateStorage>,
        purged: watch::Receiver<Option<LogId>>,
        metrics: Arc<Metrics>,
    ) -> io::Result<Self> {
        if is_simulated() {
            fs::create_dir_all(directory)?;
        } else {
            raft_log::make_directory(directory)?;
        }

        let mut complete: Vec<(u64, PathBuf)> = Vec::new();
        for entry in fs::read_dir(directory)? {
            let path = entry?.path();
            match index_of(&path) {
                Some(index) => complete.push((index, path)),
                None => fs::remove_dir_all(&path)?,
            }
        }

        complete.sort();
        let mut latest = match complete.pop() {
            Some((_, path)) => open_checkpoint(&*storage, path)?,
            None => None,
        };
        for (_, path) in complete {
            remove(&path)?;
        }
        if !is_usable(latest.as_ref(), &purged) {
            if let Some((_, outdated)) = latest.take() {
                remove(outdated.path())?;
            }
            let (meta, path) = build(directory, &*storage, None)?;
            latest = Some((meta, Checkpoint::at(path)));
        }

        Ok(Self {
            directory: directory.to_owned(),
            storage,
            latest: Mutex::new(latest),
            purged,
            metrics,
            building: tokio::sync::Mutex::new(()),
        })
    }

    /// The latest checkpoint if it is usable, else a new one. `None` when there is none and the log
    /// has every entry.
    pub(crate) async fn current(&self) -> io::Result<Option<Snapshot>> {
        let latest = self.latest.lock().clone();
        if is_usable(latest.as_ref(), &self.purged) {
            return Ok(latest.map(|(meta, snapshot)| Snapshot { meta, snapshot }));
        }
        self.build().await.map(Some)
    }

    /// The latest checkpoint, usable or not.
    pub(crate) fn latest(&self) -> Option<Checkpoint> {
        self.latest.lock().as_ref().map(|(_, checkpoint)| checkpoint.clone())
    }

    /// Drops the latest checkpoint, whose files the state no longer has.
    pub(crate) fn discard(&self) {
        if let Some((_, old)) = self.latest.lock().take() {
            old.mark_obsolete();
        }
    }

    /// Makes a checkpoint, while entries are applied. Its position comes from its own files.
    pub(crate) async fn build(&self) -> io::Result<Snapshot> {
        if planted!(OutdatedSnapshotOffered)
            && let Some((meta, snapshot)) = self.latest.lock().clone()
            && meta.last_log_id < *self.purged.borrow()
        {
            return Ok(Snapshot { meta, snapshot });
        }

        let _one_at_a_time = self.building.lock().await;
        let directory = self.directory.clone();
        let storage = self.storage.clone();
        let latest = self.latest().map(|latest| latest.path().to_owned());
        let started = Instant::now();
        let (meta, path) =
            run_blocking(move || build(&directory, &*storage, latest.as_deref())).await?;
        self.metrics.snapshot_build_us.record_elapsed(started);

        let checkpoint = self.set_latest(&meta, path);
        tracing::info!(index = meta.last_log_id.map(|id| id.index), "a snapshot is made");
        Ok(Snapshot { meta, snapshot: checkpoint })
    }

    /// Makes the checkpoint at `path` the latest, and the previous one obsolete.
    fn set_latest(&self, meta: &SnapshotMeta, path: PathBuf) -> Checkpoint {
        let mut latest = self.latest.lock();
        let previous = latest.take();
        let checkpoint = match &previous {
            // Nothing was applied since the last one: its readers share it.
            Some((_, same)) if same.path() == path => same.clone(),
            _ => Checkpoint::at(path),
        };
        *latest = Some((meta.clone(), checkpoint.clone()));
        if let Some((_, old)) = previous
            && old.path() != checkpoint.path()
        {
            old.mark_obsolete();
        }
        checkpoint
    }
}

/// The index in the name of a complete checkpoint.
fn index_of(path: &Path) -> Option<u64> {
    path.file_name()?.to_str()?.strip_prefix("snapshot-")?.parse().ok()
}

/// Fills a new directory with links to the files of the latest complete checkpoint in `directory`.
/// Blocks.
pub(crate) fn link_latest(directory: &Path, new: &Path) -> io::Result<()> {
    let paths = fs::read_dir(directory)?.flatten().map(|entry| entry.path());
    let latest = paths.filter_map(|path| Some((index_of(&path)?, path))).max();
    let (_, latest) = latest.ok_or_else(|| io::Error::other("there is none"))?;

    fs::create_dir_all(new)?;
    for file in fs::read_dir(latest)? {
        let file = file?;
        fs::hard_link(file.path(), new.join(file.file_name()))?;
    }
    File::open(new)?.sync_all()
}

/// Whether the log has every entry after this checkpoint.
fn is_usable(
    latest: Option<&(SnapshotMeta, Checkpoint)>,
    purged: &watch::Receiver<Option<LogId>>,
) -> bool {
    let index = |id: Option<LogId>| id.map(|id| id.index);
    latest.and_then(|(meta, _)| index(meta.last_log_id)) >= index(*purged.borrow())
}

/// Opens a checkpoint of an earlier run. One that cannot be read is removed: the state itself was
/// read without errors before, and another checkpoint can be made of it.
fn open_checkpoint(
    storage: &dyn StateStorage,
    path: PathBuf,
) -> io::Result<Option<(SnapshotMeta, Checkpoint)>> {
    let applied = storage.inspect(&path).map_err(io::Error::from);
    match applied.and_then(|applied| decode_applied(&applied)) {
        Ok(meta) => Ok(Some((meta, Checkpoint::at(path)))),
        Err(error) => {
            tracing::warn!(
                "the snapshot {} cannot be read and is removed: {error}",
                path.display()
            );
            remove(&path)?;
            Ok(None)
        }
    }
}

fn build(
    directory: &Path,
    storage: &dyn StateStorage,
    latest: Option<&Path>,
) -> io::Result<(SnapshotMeta, PathBuf)> {
    let partial = directory.join("partial");
    if partial.exists() {
        fs::remove_dir_all(&partial)?;
    }
    let meta = decode_applied(&storage.checkpoint(&partial)?)?;

    let index = meta.last_log_id.map_or(0, |id| id.index);
    let name = format!("snapshot-{index:020}");
    let mut path = directory.join(&name);
    // A discarded checkpoint keeps its name until its last user drops it. The next start removes a
    // checkpoint with a longer name.
    let mut number = 1;
    while path.exists() && latest != Some(&path) {
        number += 1;
        path = directory.join(format!("{name}-{number}"));
    }
    if path.exists() {
        // Nothing was applied since the last one, which may be in use.
        fs::remove_dir_all(&partial)?;
    } else {
        fs::rename(&partial, &path)?;
        File::open(directory)?.sync_all()?;
    }
    Ok((meta, path))
}

#[cfg(test)]
mod tests {
    use raft_log::StateStore;
    use raft_state::StateDelta;
    use tests_solo::TestKeyring;

    use super::*;
    use crate::raft::types::{StoredMembership, log_id};
    use crate::storage::state::applied::encode_applied;

    struct Disk {
        directory: tempfile::TempDir,
        store: Arc<StateStore>,
        purged: watch::Sender<Option<LogId>>,
    }

    impl Disk {
        fn new() -> Self {
            let directory = tempfile::tempdir().expect("a directory");
            let (store, ..) =
                StateStore::open(&directory.path().join("state"), Arc::new(TestKeyring))
                    .expect("a state");
            Self { directory, store: Arc::new(store), purged: watch::Sender::new(None) }
        }

        fn apply(&self, index: u64) {
            let applied = encode_applied(&log_id(1, 1, index), &StoredMembership::default());
            self.store.write(&StateDelta::default(), &applied).expect("a write");
        }

        /// Opens the checkpoints as a start does.
        fn open(&self) -> Checkpoints {
            let directory = self.directory.path().join("snapshots");
            Checkpoints::open(
                &directory,
                self.store.clone(),
                self.purged.subscribe(),
                Arc::default(),
            )
            .expect("snapshots")
        }
    }

    async fn current(checkpoints: &Checkpoints) -> Option<u64> {
        let current = checkpoints.current().await.expect("a disk");
        current.and_then(|snapshot| snapshot.meta.last_log_id).map(|id| id.index)
    }

    #[tokio::test]
    async fn a_checkpoint_older_than_the_log_is_replaced() {
        let disk = Disk::new();
        disk.apply(5);
        assert_eq!(current(&disk.open()).await, None, "the log has every entry");
        disk.open().build().await.expect("a snapshot");
        disk.apply(9);
        for (purged, expected) in [(None, 5), (Some(5), 5), (Some(6), 9)] {
            disk.purged.send_replace(purged.map(|index| log_id(1, 1, index)));
            assert_eq!(current(&disk.open()).await, Some(expected), "purged up to {purged:?}");
        }
    }

    #[test]
    fn a_replaced_checkpoint_is_removed_on_another_thread() {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .max_blocking_threads(1)
            .build()
            .expect("a runtime");
        runtime.block_on(async {
            let disk = Disk::new();
            let checkpoints = disk.open();
            let old = checkpoints.build().await.expect("a snapshot").snapshot;
            disk.apply(5);
            checkpoints.build().await.expect("a snapshot");
            let there = || {
                fs::read_dir(disk.directory.path().join("snapshots")).expect("a directory").count()
            };
            let (release, released) = std::sync::mpsc::channel::<()>();
            tokio::task::spawn_blocking(move || released.recv());
            drop(old);
            assert_eq!(there(), 2, "the other thread is busy");
            drop(release);
            run_blocking(|| Ok(())).await.expect("its next job");
            assert_eq!(there(), 1);
        });
    }

    #[tokio::test]
    async fn a_checkpoint_without_all_its_files_is_removed() {
        let disk = Disk::new();
        disk.apply(5);
        let built = disk.open().build().await.expect("a snapshot").snapshot;
        fs::remove_file(built.path().join("CURRENT")).expect("a file");
        assert_eq!(current(&disk.open()).await, None);
        assert!(!built.path().exists());
    }
}
