//! The applied state on disk: opening, writes, compaction, checkpoints, and the installation of
//! received ones.

mod past;
mod readable;
mod reclaim;
pub(crate) mod salvage;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock, Weak};

use raft_state::state_delta::bulk_deletion::BulkDeletion;
use raft_state::{
    Keyring, Revision, RevisionKey, Scalars, Snapshot, State, StateDelta, VersionRecord, WatchCache,
};
use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    ColumnFamilyDescriptor, DB, DBCompressionType, Direction, FlushOptions, IteratorMode, Options,
    WriteBatch, WriteOptions,
};

use crate::codec::number;
use crate::database::{self, Database};
use crate::history_table::{self, Expiry, StoredRows};
use crate::loss::Loss;
use crate::retry_window::StoredWindow;
use crate::state_directory::{self, directory_of};
use crate::state_format::{
    APPLIED, AppliedMark, CLEARED, FAMILIES, FORMAT, HISTORY, LAYOUT, LEASES, LastApplied, META,
    ROSTER, VERSIONS, WINDOW, encoded_size, family, lease_position, parse_version_key,
    read_applied_mark, read_cluster_metadata, read_lease, read_record, read_version, version_key,
    write_cluster_metadata,
};
use crate::{Error, codec, data_directory, version_reader, wal};

/// Size of a memtable. Small ones bound the memory of a member.
const WRITE_BUFFER_BYTES: usize = 4 << 20;

/// About what a write adds to a batch beside its version: its change in the history, and its
/// outcome.
const BESIDE_VERSION_BYTES: usize = 512;

/// The tombstones of bulk deletions are written in batches of this size, a fraction of a memtable.
const TOMBSTONE_BATCH_BYTES: usize = 1 << 20;

/// A compaction sorts this many deletions at a time: a megabyte, and about what fills a memtable.
const SORTED_DELETIONS: usize = 64 << 10;

/// It writes them in batches of this many, because apply waits for each.
const BATCH_DELETIONS: usize = 1000;

/// Versions are read in long runs, and neighbors are alike: large blocks compress to a fraction,
/// in less time.
const VERSION_BLOCK_BYTES: usize = 32 << 10;

/// The size of the buffer for writing a table, held at RocksDB's initial size. Each doubling would
/// copy the buffer into fresh pages.
const FILE_BUFFER_BYTES: u64 = 64 << 10;

/// The size of the first level of versions, and about that of the input of any later merge. RocksDB's
/// defaults would need more room than a full disk has.
const LEVEL_BYTES: u64 = 32 << 20;

/// So a merge of versions writes at most this much: the first level, and the flushes above it.
const MERGE_BYTES_MAX: u64 = LEVEL_BYTES + 12 * WRITE_BUFFER_BYTES as u64;

/// With any limit of open files, RocksDB opens a table when it is read, and not all at once. This
/// is the lowest that it takes.
const LAZY_OPEN_FILES: i32 = 20;

/// The applied state on disk. All methods may block on the disk, except the methods of
/// [`History`](raft_state::History).
///
/// The database is in one of the directories `state-<n>`. The file `current` names it, so that an
/// installed snapshot replaces it atomically.
pub struct StateStore {
    root: PathBuf,
    db: RwLock<Arc<Database>>,
    window: Mutex<StoredWindow>,
    /// The log index and the revision of the last write or installed checkpoint; zeros before the
    /// first.
    last_written: Mutex<(u64, Revision)>,
    on_unreadable: OnceLock<OnUnreadable>,
    /// Held by a write of several batches, and by a checkpoint, which must not contain a part of
    /// one.
    long_write: Mutex<()>,
    /// The state in memory. It is locked while a checkpoint is loaded, so that only one is.
    live: Mutex<Weak<WatchCache>>,
}

/// Called with the error when stored data cannot be read.
pub type OnUnreadable = Box<dyn Fn(&Error) + Send + Sync>;

fn options() -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    options.create_missing_column_families(true);
    options.set_atomic_flush(true);
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_block_based_table_factory(&database::small_cache());
    options.set_write_buffer_size(WRITE_BUFFER_BYTES);
    options.set_max_write_buffer_number(database::memtables());
    // Versions are written in ascending order, and read at a start: compacting their tables early
    // gains nothing.
    options.set_level_zero_file_num_compaction_trigger(12);
    options.set_level_zero_slowdown_writes_trigger(40);
    options.set_level_zero_stop_writes_trigger(64);
    options.set_bytes_per_sync(database::WRITE_BACK_BYTES);
    options.set_writable_file_max_buffer_size(FILE_BUFFER_BYTES);
    database::limit_bookkeeping(&mut options);
    options.set_paranoid_checks(true);
    options
}

fn options_of_versions() -> Options {
    let mut options = options();
    let mut tables = database::small_cache();
    tables.set_block_size(VERSION_BLOCK_BYTES);
    options.set_block_based_table_factory(&tables);
    options.set_max_bytes_for_level_base(LEVEL_BYTES);
    options.set_max_compaction_bytes(LEVEL_BYTES);
    options.set_target_file_size_base(LEVEL_BYTES / 4);
    options
}

/// Options with which a table is opened only when it is read.
fn lazy_options() -> Options {
    let mut options = options();
    options.set_max_open_files(LAZY_OPEN_FILES);
    options.set_skip_stats_update_on_db_open(true);
    options
}

/// Options of a write without a write-ahead log.
fn unlogged() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    options
}

fn open_database(path: &Path) -> Result<Database, Error> {
    let expiry = Expiry::default();
    let families = FAMILIES.map(|name| match name {
        HISTORY => ColumnFamilyDescriptor::new(name, expiry.options_of_changes(options())),
        META => ColumnFamilyDescriptor::new(name, expiry.options_of_indexes(options())),
        VERSIONS => ColumnFamilyDescriptor::new(name, options_of_versions()),
        _ => ColumnFamilyDescriptor::new(name, options()),
    });
    wal::check_record_types(path)?;
    let db = DB::open_cf_descriptors(&options(), path, families)?;

    let loss = Loss::read(&db, "the state")?;
    if loss.is_none() {
        db.put_cf_opt(family(&db, META), FORMAT, [LAYOUT], &unlogged())?;
    }
    Ok(Database::new(db, path.to_owned(), expiry, loss.unwrap_or_default()))
}

impl StateStore {
    /// Opens or creates the state under `root`, and loads it into memory.
    ///
    /// # Errors
    /// When it is damaged, has another format, or is encrypted with other keys.
    pub fn open(
        root: &Path,
        keyring: Arc<dyn Keyring>,
    ) -> Result<(Self, State, LastApplied), Error> {
        Self::open_with(root, |db| load(db, keyring, &Snapshot::default()))
    }

    /// As [`StateStore::open`], right after [`StateStore::replace_closed`] has loaded the state.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn open_verified(
        root: &Path,
        verified: VerifiedCheckpoint,
    ) -> Result<(Self, State, LastApplied), Error> {
        Self::open_with(root, |_| Ok(verified.0))
    }

    fn open_with(
        root: &Path,
        load: impl FnOnce(&Database) -> Result<Loaded, Error>,
    ) -> Result<(Self, State, LastApplied), Error> {
        data_directory::make_directory(root)?;
        let number = state_directory::current(root)?;
        state_directory::remove_others(root, number)?;
        let db = open_database(&directory_of(root, number))?;
        data_directory::sync(root)?;

        remove_unapplied_tombstones(&db)?;
        let Loaded { state, applied, window } = load(&db)?;
        Ok((Self::new(root, db, window), state, applied))
    }

    fn new(root: &Path, db: Database, window: StoredWindow) -> Self {
        Self {
            root: root.to_owned(),
            db: RwLock::new(Arc::new(db)),
            window: Mutex::new(window),
            last_written: Mutex::default(),
            on_unreadable: OnceLock::new(),
            long_write: Mutex::default(),
            live: Mutex::default(),
        }
    }

    /// Creates an empty database in `path` itself. Flushed and dropped, it is a checkpoint.
    fn create(path: &Path) -> Result<Self, Error> {
        Ok(Self::new(path, open_database(path)?, StoredWindow::default()))
    }

    /// Writes the checkpoint of an empty state into a new directory.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn write_empty(path: &Path) -> Result<(), Error> {
        Self::create(path)?.flush()
    }

    /// Makes a checkpoint the state under `root`, which is not open. The old databases move into
    /// the directory `aside`. A crash leaves the old or the new state.
    ///
    /// # Errors
    /// When the checkpoint is damaged, or the disk fails.
    pub fn replace_closed(
        root: &Path,
        checkpoint: &Path,
        keyring: Arc<dyn Keyring>,
        aside: &Path,
    ) -> Result<VerifiedCheckpoint, Error> {
        let verified = Self::verify(checkpoint, keyring)?;
        state_directory::replace(root, checkpoint, aside)?;
        Ok(verified)
    }

    /// What this state lacks since a salvage.
    pub fn loss(&self) -> Loss {
        self.db().loss()
    }

    fn live_snapshot(&self) -> Snapshot {
        let live = self.live.lock().unwrap_or_else(PoisonError::into_inner).upgrade();
        live.map(|cache| cache.snapshot()).unwrap_or_default()
    }

    /// Sets the callback for damage that a read, a write or a flush has met. The operation fails
    /// too. Only the first call has an effect.
    pub fn on_unreadable(&self, callback: OnUnreadable) {
        let _ = self.on_unreadable.set(callback);
    }

    /// The directory of the database.
    ///
    /// # Errors
    /// When the file `current` is damaged, or cannot be read.
    pub fn directory(&self) -> Result<PathBuf, Error> {
        Ok(directory_of(&self.root, state_directory::current(&self.root)?))
    }

    pub(crate) fn db(&self) -> Arc<Database> {
        self.db.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Writes the changes of a log entry with its index, atomically. They are in memory until
    /// [`StateStore::flush`] or a full memtable brings them to disk. The entry must be durable in
    /// the local log before.
    ///
    /// # Errors
    /// When the write fails.
    ///
    /// # Panics
    /// When the log index or the revision decreases.
    pub fn write(&self, delta: &StateDelta, applied: &LastApplied) -> Result<(), Error> {
        self.assert_advances(applied.index, delta.scalars.revision);
        let db = self.db();
        let versions = family(&db, VERSIONS);
        let meta = family(&db, META);

        // A batch that grows is copied again and again, into fresh pages each time.
        let bytes = delta
            .records
            .iter()
            .map(|(_, record)| encoded_size(record) + BESIDE_VERSION_BYTES)
            .sum::<usize>();
        let mut batch = WriteBatch::with_capacity_bytes(bytes + BESIDE_VERSION_BYTES);

        // Large deletions take several batches. Their tombstones count only with the applied mark,
        // which is in the last batch.
        let mut long_write = None;
        for (at, record) in delta.bulk_deletions.iter().flat_map(BulkDeletion::records) {
            put_version(&mut batch, versions, at, &record);
            if batch.size_in_bytes() >= TOMBSTONE_BATCH_BYTES {
                long_write.get_or_insert_with(|| {
                    self.long_write.lock().unwrap_or_else(PoisonError::into_inner)
                });
                self.report_damage(
                    db.write_opt(std::mem::take(&mut batch), &unlogged()).map_err(Error::from),
                )?;
            }
        }

        for (at, record) in &delta.records {
            put_version(&mut batch, versions, *at, record);
        }
        for (id, lease) in &delta.leases {
            let key = id.to_be_bytes();
            match lease {
                Some(lease) => {
                    let stored = codec::add_checksum(lease_position(*id), &codec::encode(lease));
                    batch.put_cf(family(&db, LEASES), key, stored);
                }
                None => batch.delete_cf(family(&db, LEASES), key),
            }
        }
        for change in &delta.cluster_metadata {
            write_cluster_metadata(&mut batch, family(&db, ROSTER), change);
        }
        self.report_damage(history_table::write(&db, &mut batch, delta))?;
        self.window.lock().unwrap_or_else(PoisonError::into_inner).write(
            &mut batch,
            family(&db, WINDOW),
            delta,
        );

        let mark = AppliedMark { applied: applied.clone(), scalars: delta.scalars };
        batch.put_cf(meta, APPLIED, codec::add_checksum(0, &codec::encode(&mark)));
        let may_raise_floor = delta.compacted.is_some() || delta.history.coverage.is_some();
        let loss = may_raise_floor.then(|| db.loss()).filter(|loss| !loss.is_none());
        let loss = loss.map(|loss| loss.after(delta));
        if let Some(loss) = loss {
            batch.put_cf(meta, FORMAT, loss.encode());
        }

        // A reader must see all of a purge or none of it.
        let is_purge = !delta.history.purged.is_empty();
        let _no_readers = if is_purge { Some(db.expiry.hold_readers()) } else { None };
        self.report_damage(db.write_opt(batch, &unlogged()).map_err(Error::from))?;
        if let Some(loss) = loss {
            db.set_loss(loss);
        }
        Ok(())
    }

    fn assert_advances(&self, index: u64, revision: Revision) {
        let next = (index, revision);
        let last = std::mem::replace(
            &mut *self.last_written.lock().unwrap_or_else(PoisonError::into_inner),
            next,
        );
        assert!(
            next.0 >= last.0 && next.1 >= last.1,
            "index and revision of the state fall from {last:?} to {next:?}"
        );
    }

    /// Calls the callback when an operation failed because of damage.
    fn report_damage<T>(&self, result: Result<T, Error>) -> Result<T, Error> {
        if let (Err(error), Some(callback)) = (&result, self.on_unreadable.get())
            && error.is_damage()
        {
            callback(error);
        }
        result
    }

    /// Flushes all writes so far to disk, atomically.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn flush(&self) -> Result<(), Error> {
        self.report_damage(flush(&self.db()))
    }

    /// Deletes the versions that a compaction up to this floor has superseded. Other operations go
    /// on meanwhile.
    ///
    /// It starts where the last completed one ended, not at the last floor. A crash or a checkpoint
    /// can leave superseded versions behind; deleting a later deletion of such a key would bring it
    /// back to life. Deletions at the floor itself stay until the next compaction, because etcd's
    /// watches may start there.
    ///
    /// # Errors
    /// When the database fails.
    pub fn compact(&self, to: Revision) -> Result<(), Error> {
        let db = self.db();
        let versions = family(&db, VERSIONS);
        let meta = family(&db, META);
        // A repair may have installed an earlier state since this was asked for.
        let to = to.min(read_applied_mark(&db)?.scalars.compacted);
        let from = db.get_cf(meta, CLEARED)?.and_then(|bytes| number(&bytes)).unwrap_or(0);

        let mut obsolete = Vec::new();
        let mut rows = db.raw_iterator_cf(versions);
        rows.seek(version_key(RevisionKey { revision: from, sub: 0 }));
        while let Some((key, stored)) = rows.item()
            && let Some(at) = parse_version_key(key).filter(|at| at.revision <= to)
        {
            let record = read_record::<&[u8]>(at, stored)?;
            obsolete.extend(record.previous);
            if record.payload.is_none() && at.revision < to {
                obsolete.push(at);
            }
            if obsolete.len() >= SORTED_DELETIONS {
                delete_versions(&db, &mut obsolete)?;
            }
            rows.next();
        }
        rows.status()?;

        delete_versions(&db, &mut obsolete)?;
        Ok(db.put_cf_opt(meta, CLEARED, to.max(from).to_be_bytes(), &unlogged())?)
    }

    /// Frees the disk space of the history's changes up to its floor, where that is cheap. With
    /// `erase` it writes the table's files again, so that nothing that has expired or was deleted
    /// stays in them. Other operations go on meanwhile.
    ///
    /// # Errors
    /// When the database fails.
    pub fn prune_history(&self, erase: bool) -> Result<(), Error> {
        let db = self.db();
        if erase {
            flush(&db)?;
        }
        db.expiry.advance(&db)?;
        if erase {
            history_table::erase(&db);
        }
        history_table::merge_small_files(&db)
    }

    /// Creates a checkpoint: a directory of hard links with the state at the returned applied
    /// index. Apply goes on meanwhile.
    ///
    /// # Errors
    /// When the disk fails or the directory exists.
    pub fn checkpoint(&self, path: &Path) -> Result<LastApplied, Error> {
        let db = self.db();
        let _no_long_write = self.long_write.lock().unwrap_or_else(PoisonError::into_inner);
        self.report_damage(flush(&db))?;
        Checkpoint::new(&**db)?.create_checkpoint(path)?;
        Self::inspect(path)
    }

    /// Reads the last applied entry of a checkpoint. Of its other tables, which can be thousands,
    /// only the sizes are checked.
    ///
    /// # Errors
    /// When it is damaged or has another format.
    pub fn inspect(path: &Path) -> Result<LastApplied, Error> {
        let (db, _) = open_read_only(path, &lazy_options())?;

        for table in db.live_files()? {
            let file = path.join(table.name.trim_start_matches('/'));
            if fs::metadata(&file).map_err(Error::file(&file))?.len() != table.size as u64 {
                return Err(Error::Damaged {
                    what: "the snapshot",
                    detail: format!("{} has another size", file.display()),
                });
            }
        }
        Ok(read_applied_mark(&db)?.applied)
    }

    /// Reads and verifies a complete checkpoint, so that a damaged one is refused before it
    /// replaces the state.
    ///
    /// # Errors
    /// When it is damaged, has another format, or is encrypted with other keys.
    pub fn verify(path: &Path, keyring: Arc<dyn Keyring>) -> Result<VerifiedCheckpoint, Error> {
        VerifiedCheckpoint::load(path, keyring, &Snapshot::default())
    }

    /// Names the state in memory, for [`StateStore::verify_beside`].
    pub fn share_entries_with(&self, live: Weak<WatchCache>) {
        *self.live.lock().unwrap_or_else(PoisonError::into_inner) = live;
    }

    /// As [`StateStore::verify`], for one checkpoint at a time. Only the entries that the state in
    /// memory lacks take more memory.
    ///
    /// # Errors
    /// Those of [`StateStore::verify`].
    pub fn verify_beside(
        &self,
        path: &Path,
        keyring: Arc<dyn Keyring>,
    ) -> Result<VerifiedCheckpoint, Error> {
        let live = self.live.lock().unwrap_or_else(PoisonError::into_inner);
        let snapshot = live.upgrade().map(|cache| cache.snapshot()).unwrap_or_default();
        VerifiedCheckpoint::load(path, keyring, &snapshot)
    }

    /// Replaces the state by a received checkpoint, whose directory is moved. A crash leaves the
    /// old or the new state.
    ///
    /// # Errors
    /// When the disk fails. The old state stays.
    pub fn install(
        &self,
        received: &Path,
        checkpoint: VerifiedCheckpoint,
    ) -> Result<(State, LastApplied), Error> {
        let VerifiedCheckpoint(Loaded { state, applied, window }) = checkpoint;
        let next = state_directory::current(&self.root)? + 1;
        let path = directory_of(&self.root, next);
        if path.exists() {
            fs::remove_dir_all(&path).map_err(Error::file(&path))?;
        }
        fs::rename(received, &path).map_err(Error::file(received))?;
        data_directory::sync(&self.root)?;
        let db = open_database(&path)?;

        // Once `current` is replaced, a restart opens the new state.
        state_directory::set_current(&self.root, next)?;
        let old = std::mem::replace(
            &mut *self.db.write().unwrap_or_else(PoisonError::into_inner),
            Arc::new(db),
        );
        *self.window.lock().unwrap_or_else(PoisonError::into_inner) = window;
        *self.last_written.lock().unwrap_or_else(PoisonError::into_inner) =
            (applied.index, state.snapshot().revision());
        old.mark_obsolete();
        Ok((state, applied))
    }
}

/// The contents of a checkpoint that was read and verified.
pub struct VerifiedCheckpoint(Loaded);

impl VerifiedCheckpoint {
    fn load(path: &Path, keyring: Arc<dyn Keyring>, live: &Snapshot) -> Result<Self, Error> {
        let db = open_checkpoint(path)?;
        StoredRows::of(&db).verify()?;
        Ok(Self(load(&db, keyring, live)?))
    }

    /// The contents of a checkpoint that is not a RocksDB database, such as the simulator's.
    pub fn from_parts(state: State, applied: LastApplied) -> Self {
        Self(Loaded { state, applied, window: StoredWindow::default() })
    }

    pub fn into_state(self) -> (State, LastApplied) {
        (self.0.state, self.0.applied)
    }

    pub fn applied(&self) -> &LastApplied {
        &self.0.applied
    }
}

impl std::fmt::Debug for VerifiedCheckpoint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("VerifiedCheckpoint")
            .field("applied", self.applied())
            .finish_non_exhaustive()
    }
}

/// Opens a checkpoint read-only.
pub(crate) fn open_checkpoint(path: &Path) -> Result<DB, Error> {
    Ok(open_read_only(path, &options())?.0)
}

/// Opens all tables of a database, and closes them again.
pub(crate) fn open_tables(path: &Path) -> Result<(), Error> {
    open_files(path, &options()).map(drop)
}

fn open_files(path: &Path, options: &Options) -> Result<DB, Error> {
    wal::check_record_types(path)?;
    Ok(DB::open_cf_for_read_only(options, path, FAMILIES, false)?)
}

fn open_read_only(path: &Path, options: &Options) -> Result<(DB, Loss), Error> {
    let db = open_files(path, options)?;
    let loss = Loss::read(&db, "the snapshot")?.ok_or_else(|| Error::Damaged {
        what: "the snapshot",
        detail: "it has no format version".to_owned(),
    })?;
    Ok((db, loss))
}

fn put_version(
    batch: &mut WriteBatch,
    versions: &rocksdb::ColumnFamily,
    at: RevisionKey,
    record: &VersionRecord,
) {
    batch.put_cf(
        versions,
        version_key(at),
        codec::encode_with_checksum(at.revision, record, encoded_size(record)),
    );
}

/// Deletes versions in ascending order, and empties the list. So a version never outlasts a later
/// one that names it, and the memtable need not search for the place of each.
fn delete_versions(db: &DB, obsolete: &mut Vec<RevisionKey>) -> Result<(), Error> {
    let versions = family(db, VERSIONS);
    obsolete.sort_unstable();
    for keys in obsolete.chunks(BATCH_DELETIONS) {
        let mut batch = WriteBatch::default();
        keys.iter().for_each(|at| batch.delete_cf(versions, version_key(*at)));
        db.write_opt(batch, &unlogged())?;
    }
    obsolete.clear();
    Ok(())
}

/// Removes what a crash has left of a bulk deletion. The log still has its entry.
fn remove_unapplied_tombstones(db: &DB) -> Result<(), Error> {
    let versions = family(db, VERSIONS);
    let first = version_key(RevisionKey::after(read_applied_mark(db)?.scalars.revision));
    for item in db.iterator_cf(versions, IteratorMode::From(&first, Direction::Forward)) {
        let (key, stored) = item?;
        let (_, record) = read_version(&key, &stored)?;
        if record.payload.is_none() {
            db.delete_cf_opt(versions, &key, &unlogged())?;
        }
    }
    Ok(())
}

fn flush(db: &DB) -> Result<(), Error> {
    let mut options = FlushOptions::default();
    options.set_wait(true);
    let families = FAMILIES.map(|name| family(db, name));
    let families: Vec<&&rocksdb::ColumnFamily> = families.iter().collect();
    Ok(db.flush_cfs_opt(&families, &options)?)
}

struct Loaded {
    state: State,
    applied: LastApplied,
    window: StoredWindow,
}

fn load(db: &DB, keyring: Arc<dyn Keyring>, live: &Snapshot) -> Result<Loaded, Error> {
    let mut state = State::new(keyring);
    let mark = read_applied_mark(db)?;

    // First the metadata, which limits the version index.
    load_beside_versions(db, &mut state)?;
    version_reader::load_all(db, &mut state, live)?;
    let window = StoredWindow::load(db, family(db, WINDOW), &mut state)?;

    check_hash(&mut state, mark.scalars)?;
    StoredRows::of(db).read(|rows| state.load_history(rows))?;
    Ok(Loaded { state, applied: mark.applied, window })
}

/// Loads the leases and the cluster metadata.
fn load_beside_versions(db: &DB, state: &mut State) -> Result<(), Error> {
    for item in db.iterator_cf(family(db, LEASES), IteratorMode::Start) {
        let (key, stored) = item?;
        let (id, lease) = read_lease(&key, &stored)?;
        state.load_lease(id, lease);
    }
    for item in db.iterator_cf(family(db, ROSTER), IteratorMode::Start) {
        let (key, stored) = item?;
        state.load_cluster_metadata(&read_cluster_metadata(&key, &stored)?);
    }
    Ok(())
}

/// Ends a load, if the live entries and leases have the stored hash.
fn check_hash(state: &mut State, stored: Scalars) -> Result<(), Error> {
    if state.finish_load(stored) {
        return Ok(());
    }
    let detail = "the hash over the live entries is not the one that was stored".to_owned();
    Err(Error::Damaged { what: "the state", detail })
}

#[cfg(test)]
mod tests {
    use tests_solo::TestKeyring;

    use super::*;
    use crate::page_reader::read_keys;

    #[test]
    fn operations_on_a_replaced_state_finish() {
        let directory = tempfile::tempdir().unwrap();
        let (store, ..) = StateStore::open(directory.path(), Arc::new(TestKeyring)).unwrap();
        let received = directory.path().join("received");
        let applied = LastApplied { index: 1, ..LastApplied::default() };
        store.write(&StateDelta::default(), &applied).unwrap();
        store.checkpoint(&received).unwrap();
        let checkpoint = StateStore::verify(&received, Arc::new(TestKeyring)).unwrap();
        // As a checkpoint, a compaction or a read of history that is under way.
        let begun = store.db();
        begun.put_cf_opt(family(&begun, META), b"key", b"value", &unlogged()).unwrap();
        store.install(&received, checkpoint).unwrap();
        flush(&begun).expect("its files stay");
        assert!(read_keys(&begun, RevisionKey::after(0), 1).unwrap().changes().is_empty());
        drop(begun);
        assert!(!directory_of(directory.path(), 0).exists());
        assert!(directory_of(directory.path(), 1).exists());
    }
}
