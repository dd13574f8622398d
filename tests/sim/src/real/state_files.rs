//! The files of a member's state: an image in memory, of which the flushed part survives a crash.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use planted_bugs::planted;
use raft_log::{Error, LastApplied, OnUnreadable, VerifiedCheckpoint};
use raft_node::environment::StateStorage;
use raft_state::history::{History, KeyPage, StoredChange, StoredVersion, read_changes, walk_back};
use raft_state::object_history::{HistoryTable, Rows, Unreadable};
use raft_state::store::BoxFuture;
use raft_state::{Keyring, Revision, RevisionKey, State, StateDelta};

use super::crash_point::{CrashPoint, CrashPoints};
use crate::common::clock::Clock;
use crate::common::state_image::StateImage;

/// The file of a checkpoint that names its contents.
const NAME: &str = "image";
/// Further files, so that a checkpoint is sent in several parts.
const REST: [&str; 3] = ["000011.sst", "000012.sst", "MANIFEST"];

/// A state, and the entry up to which it is applied.
#[derive(Clone, Debug)]
pub struct AppliedState {
    image: StateImage,
    applied: LastApplied,
    /// A bit has flipped. Checkpoints share their tables with the state, so they inherit it.
    is_damaged: bool,
}

impl Default for AppliedState {
    fn default() -> Self {
        Self { image: StateImage::empty(), applied: LastApplied::default(), is_damaged: false }
    }
}

impl AppliedState {
    /// Loads the state into memory.
    ///
    /// # Errors
    /// When it is damaged, or the hash over what was loaded is not the stored one.
    pub fn load(&self, keyring: Arc<dyn Keyring>) -> Result<(State, LastApplied), Error> {
        self.verify()?;
        let state = self
            .image
            .load(keyring)
            .ok_or_else(|| damaged("the hash over it is not the one stored"))?;
        Ok((state, self.applied.clone()))
    }

    fn verify(&self) -> Result<(), Error> {
        if self.is_damaged { Err(damaged("a bit has flipped")) } else { Ok(()) }
    }
}

fn damaged(detail: &str) -> Error {
    Error::Damaged { what: "the state", detail: detail.to_owned() }
}

/// The contents of all checkpoints of a world, by the number in their files.
#[derive(Default)]
pub struct Checkpoints(Mutex<BTreeMap<u64, AppliedState>>);

impl Checkpoints {
    fn write(&self, state: AppliedState, path: &Path) -> Result<(), Error> {
        let mut states = lock(&self.0);
        let number = states.len() as u64;
        states.insert(number, state);
        let file = |source| Error::File { path: path.to_owned(), source };
        fs::create_dir_all(path).map_err(file)?;
        fs::write(path.join(NAME), number.to_string()).map_err(file)?;
        for name in REST {
            fs::write(path.join(name), format!("{name} of {number}")).map_err(file)?;
        }
        Ok(())
    }

    fn read(&self, path: &Path) -> Result<AppliedState, Error> {
        let text = fs::read_to_string(path.join(NAME)).map_err(|e| damaged(&e.to_string()))?;
        let number = text.trim().parse().ok();
        number
            .and_then(|number| lock(&self.0).get(&number).cloned())
            .ok_or_else(|| damaged("it names no image"))
    }
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The files of one member. They outlive its processes.
pub struct StateFiles {
    durable: Mutex<AppliedState>,
    written: Mutex<AppliedState>,
    database: Mutex<OpenDatabase>,
    checkpoints: Arc<Checkpoints>,
    clock: Clock,
    crash_points: Arc<CrashPoints>,
}

/// What lasts only as long as the process that has the files open.
#[derive(Default)]
struct OpenDatabase {
    on_unreadable: Option<Arc<OnUnreadable>>,
    /// As RocksDB does after a merge has met damage.
    refuses_writes: bool,
    /// The applied index of the files, and that of an entry which was written without following it.
    gap: Option<(u64, u64)>,
}

impl StateFiles {
    /// The files of a new machine.
    pub fn new(
        checkpoints: Arc<Checkpoints>,
        clock: Clock,
        crash_points: Arc<CrashPoints>,
    ) -> Self {
        Self {
            durable: Mutex::default(),
            written: Mutex::default(),
            database: Mutex::default(),
            checkpoints,
            clock,
            crash_points,
        }
    }

    /// The process has ended: what it had not flushed is lost.
    pub fn crash(&self) {
        *lock(&self.written) = lock(&self.durable).clone();
        *lock(&self.database) = OpenDatabase::default();
    }

    /// Flips a bit. The member notices when it reads old versions, compacts, sends a checkpoint or
    /// starts.
    pub(super) fn damage(&self) {
        lock(&self.written).is_damaged = true;
        lock(&self.durable).is_damaged = true;
    }

    pub(super) fn is_damaged(&self) -> bool {
        lock(&self.written).is_damaged
    }

    /// Fails every write, until the process ends or installs another state.
    pub(super) fn refuse_writes(&self) {
        lock(&self.database).refuses_writes = true;
    }

    /// Reads the files, and tells the member if they are damaged.
    pub(super) fn read_tables(&self) -> Result<(), Error> {
        let verified = lock(&self.written).verify();
        let callback = lock(&self.database).on_unreadable.clone();
        if let (Err(error), Some(callback)) = (&verified, callback) {
            callback(error);
        }
        verified
    }

    /// The applied index of the files, and that of an entry which was written without following it.
    pub(super) fn gap(&self) -> Option<(u64, u64)> {
        lock(&self.database).gap
    }

    fn check_writable(&self) -> Result<(), Error> {
        if lock(&self.database).refuses_writes {
            return Err(damaged("a merge has met a flipped bit"));
        }
        Ok(())
    }

    /// What a start finds.
    pub fn recover(&self) -> AppliedState {
        lock(&self.written).clone()
    }

    /// What a loss of power would leave.
    pub(super) fn flushed(&self) -> AppliedState {
        lock(&self.durable).clone()
    }

    /// The last applied entry.
    pub(super) fn applied(&self) -> LastApplied {
        lock(&self.written).applied.clone()
    }

    /// Replaces the files, while they are not open.
    pub(super) fn replace(&self, state: AppliedState) {
        *lock(&self.durable) = state;
        self.crash();
    }

    /// Replaces the files with a verified checkpoint, or with an empty state, while they are not open.
    pub(super) fn replace_closed(
        &self,
        checkpoint: Option<&Path>,
        keyring: Arc<dyn Keyring>,
    ) -> Result<(), Error> {
        let state =
            checkpoint.map(|path| self.checkpoints.read(path)).transpose()?.unwrap_or_default();
        state.load(keyring)?;
        self.replace(state);
        Ok(())
    }

    /// Flushes the buffers.
    pub fn flush_buffers(&self) {
        if self.crash_points.was_killed() {
            return;
        }
        *lock(&self.durable) = lock(&self.written).clone();
    }
}

impl History for StateFiles {
    fn versions_at(
        &self,
        later: Vec<RevisionKey>,
        revision: Revision,
        bytes_max: usize,
    ) -> BoxFuture<'_, Result<Option<Vec<StoredVersion>>, Unreadable>> {
        Box::pin(async move {
            self.clock.sleep(200).await;
            self.read_tables().map_err(|error| Unreadable(error.to_string()))?;
            walk_back(&later, revision, bytes_max, |at| Ok(lock(&self.written).image.version(at)))
        })
    }

    fn keys(&self, first: RevisionKey, max: usize) -> BoxFuture<'_, Result<KeyPage, Unreadable>> {
        Box::pin(async move {
            // Apply and compaction go on while a page is read, and while it is returned.
            self.clock.sleep(200).await;
            self.read_tables().map_err(|error| Unreadable(error.to_string()))?;
            let page = lock(&self.written).image.keys(first, max.min(16));
            self.clock.sleep(200).await;
            Ok(page)
        })
    }

    fn changes(
        &self,
        wanted: Vec<RevisionKey>,
        with_previous: bool,
    ) -> BoxFuture<'_, Result<Option<Vec<StoredChange>>, Unreadable>> {
        Box::pin(async move {
            self.read_tables().map_err(|error| Unreadable(error.to_string()))?;
            let get = |at| Ok(lock(&self.written).image.version(at));
            let changes = read_changes(&wanted, with_previous, get, get);
            self.clock.sleep(200).await;
            changes
        })
    }
}

impl HistoryTable for StateFiles {
    fn read(&self, read: &mut dyn FnMut(&mut dyn Rows)) {
        let mut rows = lock(&self.written).image.history.clone();
        read(&mut rows);
    }
}

impl StateStorage for StateFiles {
    fn on_unreadable(&self, callback: OnUnreadable) {
        lock(&self.database).on_unreadable = Some(Arc::new(callback));
    }

    fn write(&self, delta: &StateDelta, applied: &LastApplied) -> Result<(), Error> {
        self.check_writable()?;
        let mut written = lock(&self.written);
        if applied.index != written.applied.index + 1 {
            lock(&self.database).gap.get_or_insert((written.applied.index, applied.index));
        }
        written.image.write(delta);
        written.applied = applied.clone();
        Ok(())
    }

    fn flush(&self) -> Result<(), Error> {
        self.check_writable()?;
        self.flush_buffers();
        Ok(())
    }

    fn compact(&self, to: Revision) -> Result<(), Error> {
        lock(&self.written).verify()?;
        lock(&self.written).image.compact(to);
        Ok(())
    }

    fn prune_history(&self, _erase: bool) -> Result<(), Error> {
        lock(&self.written).image.history.delete_expired();
        Ok(())
    }

    fn checkpoint(&self, path: &Path) -> Result<LastApplied, Error> {
        self.check_writable()?;
        // With the bug: the state that was flushed last, under the index of the state in memory.
        let stale = planted!(SnapshotIndexFromMemory).then(|| lock(&self.durable).image.clone());
        self.flush_buffers();
        let mut state = self.recover();
        state.image = stale.unwrap_or(state.image);
        let applied = state.applied.clone();
        self.checkpoints.write(state, path)?;
        Ok(applied)
    }

    fn write_empty(&self, path: &Path) -> Result<(), Error> {
        self.checkpoints.write(AppliedState::default(), path)
    }

    fn inspect(&self, path: &Path) -> Result<LastApplied, Error> {
        Ok(self.checkpoints.read(path)?.applied)
    }

    fn verify_checkpoint(
        &self,
        path: &Path,
        keyring: Arc<dyn Keyring>,
    ) -> Result<VerifiedCheckpoint, Error> {
        self.crash_points.reach(CrashPoint::Received);
        let (state, applied) = self.checkpoints.read(path)?.load(keyring)?;
        Ok(VerifiedCheckpoint::from_parts(state, applied))
    }

    fn install(
        &self,
        received: &Path,
        examined: VerifiedCheckpoint,
    ) -> Result<(State, LastApplied), Error> {
        self.crash_points.reach(CrashPoint::Verified);
        let state = self.checkpoints.read(received)?;
        fs::remove_dir_all(received)
            .map_err(|source| Error::File { path: received.to_owned(), source })?;
        *lock(&self.written) = state;
        lock(&self.database).refuses_writes = false;
        self.flush_buffers();
        self.crash_points.reach(CrashPoint::Swapped);
        Ok(examined.into_state())
    }
}
