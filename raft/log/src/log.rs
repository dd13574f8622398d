//! The Raft log and vote on disk.
//!
//! Appends are written to memory and made durable by [`Log::sync`]. One sync serves all appends
//! that wait for it.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use bytes::Bytes;
use planted_bugs::planted;
use rocksdb::{
    DB, DBCompressionType, DBRecoveryMode, Direction, IteratorMode, Options, WriteBatch,
    WriteOptions,
};

use crate::database::uncached_reads;
use crate::log_format::{
    COMMITTED, FORMAT, PURGED, VOTE, WRITES, check_record, check_records, index_of, key,
    last_write, purge_mark,
};
use crate::repair::{DATABASE, LogDatabase};
use crate::tail_marker::TailMarker;
use crate::wal::prefill::{self, Prefill};
use crate::{Error, codec, data_directory, database};

/// Size of a memtable. Small ones bound the memory of a member.
const WRITE_BUFFER_BYTES: usize = 4 << 20;

/// What the write-ahead log holds beside a batch: the number of the write, and a header.
const BESIDE_BATCH_BYTES: usize = 30;

/// About what a batch holds for each record beside its bytes: a key, lengths and a checksum.
const BESIDE_RECORD_BYTES: usize = 24;

/// The room in a batch for the marks that are written with its records.
const MARKS_BYTES: usize = 128;

/// Called when an append is on disk, or has failed.
pub type AppendCallback = Box<dyn FnOnce(Result<(), Error>) + Send>;

/// The contents of the log at its opening.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveredLog {
    /// The vote saved by [`Log::save_vote`].
    pub vote: Option<Bytes>,
    /// The committed log id saved by [`Log::append`] or [`Log::save_committed`].
    pub committed: Option<Bytes>,
    /// Index and opaque id of the last purged record.
    pub purged: Option<(u64, Bytes)>,
    /// First and last index of the records.
    pub range: Option<(u64, u64)>,
}

/// An append that is written and not yet synced.
struct Unsynced {
    /// Index of its last record; `None` without records.
    index: Option<u64>,
    /// Number of the write.
    write: u64,
    /// Its size in the write-ahead log.
    bytes: usize,
    done: AppendCallback,
}

/// Called after every sync with its duration.
pub type OnSync = Box<dyn Fn(Duration) + Send + Sync>;

/// Called with the cause when a write finds that live records are lost. The write succeeds.
pub type OnDamage = Box<dyn Fn(String) + Send + Sync>;

/// The Raft log. Appends are readable at once, and durable when [`Log::sync`] calls their callback.
/// All other writes are durable when they return.
pub struct Log {
    directory: PathBuf,
    database_path: PathBuf,
    database: LogDatabase,
    unsynced: Mutex<Vec<Unsynced>>,
    on_sync: OnceLock<OnSync>,
    on_damage: OnceLock<OnDamage>,
    tail: Mutex<TailMarker>,
    prefill: Mutex<Prefill>,
    /// Number of the last write. It is locked during a write, so that the database has the writes
    /// in the order of their numbers.
    writes: Mutex<u64>,
    bytes_appended: AtomicU64,
    /// No record has a higher index.
    last_index: AtomicU64,
}

/// Locks a mutex. Poisoning is ignored, because a panic cannot leave the log's mutexes
/// half-changed.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn synced() -> WriteOptions {
    let mut options = WriteOptions::default();
    options.set_sync(true);
    options
}

fn options() -> Options {
    let mut options = Options::default();
    options.create_if_missing(true);
    // Records are purged soon: compressing them is not worth the processor's time.
    options.set_compression_type(DBCompressionType::None);
    options.set_block_based_table_factory(&database::small_cache());
    options.set_write_buffer_size(WRITE_BUFFER_BYTES);
    options.set_max_write_buffer_number(database::memtables());
    // Many small files are cheap here: only lagging followers read from them.
    options.set_level_zero_file_num_compaction_trigger(16);
    options.set_level_zero_slowdown_writes_trigger(40);
    options.set_level_zero_stop_writes_trigger(64);
    options.set_bytes_per_sync(database::WRITE_BACK_BYTES);
    database::limit_bookkeeping(&mut options);
    options.set_paranoid_checks(true);
    options.set_manual_wal_flush(true);
    // A record torn by a crash was never synced. Other damage is an error, and not cut off.
    options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
    options
}

impl Log {
    /// Opens or creates the log in a directory. Blocks on the disk.
    ///
    /// # Errors
    /// When the log is damaged, has another format, or lacks acknowledged records.
    pub fn open(path: &Path) -> Result<(Self, RecoveredLog), Error> {
        data_directory::make_directory(path)?;

        // Damage that RocksDB would refuse or hang on is handled before it opens the files.
        let database_path = path.join(DATABASE);
        prefill::cut_torn_ends(&database_path)?;
        let database = LogDatabase::open(path, options())?;
        database.with(check_format)?;
        let (tail, known) = TailMarker::open(&path.join("tail"))?;
        // RocksDB syncs the files in its directory, but not the directory's own name.
        data_directory::sync(path)?;
        let recovered = database.with(Self::recover)?;

        // The log must reach at least as far as the tail marker.
        let end = match (recovered.range, &recovered.purged) {
            (Some((_, last)), _) => last,
            (None, Some((purged, _))) => *purged,
            (None, None) => 0,
        };
        if end < known.index {
            return Err(Error::TailLost { end, acknowledged: known.index });
        }
        let writes = database.with(last_write)?;
        if writes < known.write {
            let detail =
                format!("write {writes} is the last one, but write {} was synced", known.write);
            return Err(Error::Damaged { what: "the log", detail });
        }

        let log = Self {
            directory: path.to_owned(),
            database_path,
            database,
            unsynced: Mutex::default(),
            on_sync: OnceLock::new(),
            on_damage: OnceLock::new(),
            tail: Mutex::new(tail),
            prefill: Mutex::default(),
            writes: Mutex::new(writes),
            bytes_appended: AtomicU64::new(0),
            last_index: AtomicU64::new(end),
        };
        Ok((log, recovered))
    }

    fn recover(db: &DB) -> Result<RecoveredLog, Error> {
        let get = |key: &[u8]| -> Result<Option<Bytes>, Error> {
            let Some(stored) = db.get(key)? else { return Ok(None) };
            let value = codec::verify_checksum("a number of the log", 0, &stored)?;
            Ok(Some(Bytes::copy_from_slice(value)))
        };

        // Every record is checked, so that damage is found at the start, and not when a peer or
        // apply reads the record.
        let purged = purge_mark(db)?;
        let purged_index = purged.as_ref().map_or(0, |(index, _)| *index);
        let range = check_records(db, purged_index, |_, _| Ok(()))?;
        let recovered = RecoveredLog {
            vote: get(VOTE)?,
            committed: get(COMMITTED)?,
            purged: purged.map(|(index, id)| (index, id.into())),
            range,
        };

        if let (Some((purged, _)), Some((first, _))) = (&recovered.purged, recovered.range)
            && first > purged + 1
        {
            let detail = format!("records {} to {} are missing", purged + 1, first - 1);
            return Err(Error::Damaged { what: "the log", detail });
        }
        Ok(recovered)
    }

    /// Sets the callback for the durations of syncs. Only the first call has an effect.
    pub fn on_sync(&self, callback: OnSync) {
        let _ = self.on_sync.set(callback);
    }

    /// Sets the callback for lost records. Only the first call has an effect.
    pub fn on_damage(&self, callback: OnDamage) {
        let _ = self.on_damage.set(callback);
    }

    /// Appends records with contiguous indexes, and saves the committed log id if given, which must
    /// be of an earlier record. Writes to memory only: the records are readable when this returns,
    /// and durable when the next [`Log::sync`] calls `done`. A failed write calls `done` at once.
    ///
    /// # Panics
    /// When the indexes have a gap, or a record would replace one that was not truncated, and so
    /// may be acknowledged.
    pub fn append(&self, records: &[(u64, Bytes)], committed: Option<&[u8]>, done: AppendCallback) {
        assert!(
            records.is_sorted_by(|a, b| a.0 + 1 == b.0),
            "the records of an append are not contiguous"
        );

        let mut bytes = 0;
        for (index, record) in records {
            let last = self.last_index.swap(*index, Ordering::Relaxed);
            assert!(*index > last, "record {index} is appended to a log that ends at {last}");
            bytes += record.len();
        }

        let mut logged = 0;
        let batch_bytes = bytes + records.len() * BESIDE_RECORD_BYTES;
        let written = self.write(&mut lock(&self.writes), batch_bytes, |batch| {
            for (index, record) in records {
                batch.put(key(*index), codec::add_checksum(*index, record));
            }
            if let Some(committed) = committed {
                batch.put(COMMITTED, codec::add_checksum(0, committed));
            }
            logged = batch.size_in_bytes() + BESIDE_BATCH_BYTES;
        });
        match written {
            Ok(write) => {
                self.bytes_appended.fetch_add(bytes as u64, Ordering::Relaxed);
                let index = records.last().map(|(index, _)| *index);
                lock(&self.unsynced).push(Unsynced { index, write, bytes: logged, done });
            }
            Err(error) => done(Err(error)),
        }
    }

    /// Syncs all appends so far with one fsync, and calls their callbacks. Blocks.
    pub fn sync(&self) {
        let waiting = std::mem::take(&mut *lock(&self.unsynced));
        if waiting.is_empty() {
            return;
        }

        let bytes = waiting.iter().map(|append| append.bytes).sum();
        lock(&self.prefill).before_sync(&self.database_path, bytes);
        let synced = self.sync_up_to(&waiting);
        tracing::trace!(appends = waiting.len(), bytes, "log synced");
        for append in waiting {
            (append.done)(synced.as_ref().map_err(Error::duplicate).copied());
        }
    }

    fn sync_up_to(&self, waiting: &[Unsynced]) -> Result<(), Error> {
        // The bug spares a new cluster's memberships: a member that loses one is fenced, and no
        // client would see a lost write.
        if planted!(NoFsync) && waiting.iter().any(|append| append.index > Some(20)) {
            return Ok(());
        }
        self.sync_wal()?;

        let last =
            waiting.iter().rev().find_map(|append| append.index.map(|index| (index, append.write)));
        let Some((index, write)) = last else { return Ok(()) };
        lock(&self.tail).mark(index, write).map_err(Error::file(&self.directory))
    }

    fn sync_wal(&self) -> Result<(), Error> {
        let begun = Instant::now();
        let synced = self.change(|db| db.flush_wal(true));
        if let Some(callback) = self.on_sync.get() {
            callback(begun.elapsed());
        }
        synced
    }

    /// Writes the batch that `fill` makes, and numbers it. A batch that outgrows `record_bytes` is
    /// copied into fresh pages.
    fn write(
        &self,
        writes: &mut u64,
        record_bytes: usize,
        mut fill: impl FnMut(&mut WriteBatch),
    ) -> Result<u64, Error> {
        let number = *writes + 1;
        self.change(|db| {
            let mut batch = WriteBatch::with_capacity_bytes(record_bytes + MARKS_BYTES);
            fill(&mut batch);
            batch.put(WRITES, codec::add_checksum(0, &number.to_le_bytes()));
            db.write(batch)
        })?;
        *writes = number;
        Ok(number)
    }

    /// Changes the database. If that refuses because of damage, it is renewed and asked again.
    fn change(
        &self,
        mut change: impl FnMut(&DB) -> Result<(), rocksdb::Error>,
    ) -> Result<(), Error> {
        let damage = match self.database.with(|db| Ok(change(db)?)) {
            Err(error) if error.is_damage() => error,
            changed => return changed,
        };

        let renewed = self.database.renew(self.last_index.load(Ordering::Relaxed));
        let lost = renewed.map_err(|error| Error::Refused { why: format!("{damage}; {error}") })?;
        tracing::error!(lost, "the log's database was rebuilt from its live records: {damage}");
        if lost > 0
            && let Some(report) = self.on_damage.get()
        {
            report(format!("the log has lost {lost} entries: {damage}"));
        }
        self.database.with(|db| Ok(change(db)?))
    }

    /// Writes a batch durably, in the time of one sync.
    fn write_through(&self, fill: impl FnMut(&mut WriteBatch)) -> Result<(), Error> {
        let mut writes = lock(&self.writes);
        let number = self.write(&mut writes, 0, fill)?;
        self.sync_wal()?;
        lock(&self.tail).mark_write(number).map_err(Error::file(&self.directory))
    }

    /// Reads the records from `from` to `to` (exclusive): at least one, and no more than fit
    /// `bytes_max`. May block.
    ///
    /// # Errors
    /// When a record is damaged or missing.
    pub fn read(&self, from: u64, to: u64, bytes_max: usize) -> Result<Vec<(u64, Bytes)>, Error> {
        self.database.with(|db| read(db, from, to, bytes_max))
    }

    /// Checks about `bytes_max` bytes of records from an index on. Returns the bytes read and the
    /// next index, `None` at the end. Records that are purged meanwhile are skipped. Blocks.
    ///
    /// # Errors
    /// When a record is damaged or missing, or cannot be read.
    pub fn scan(&self, from: u64, bytes_max: u64) -> Result<(u64, Option<u64>), Error> {
        self.database.with(|db| scan(db, from, bytes_max))
    }

    /// Truncates the log after `index`, durably. Blocks.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn truncate_after(&self, index: u64) -> Result<(), Error> {
        // A later sync of earlier appends would raise the marker again.
        self.sync();

        // The marker first: after a crash in between, the log is longer than the marker says, which
        // is harmless.
        lock(&self.tail).lower(index).map_err(Error::file(&self.directory))?;

        self.last_index.fetch_min(index, Ordering::Relaxed);
        self.write_through(|batch| batch.delete_range(key(index + 1), key(u64::MAX)))
    }

    /// Deletes the records up to `index`, and saves its opaque log id, durably. Blocks.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn purge(&self, index: u64, id: &[u8]) -> Result<(), Error> {
        self.write_through(|batch| {
            batch.put(PURGED, codec::add_checksum(0, &codec::encode(&(index, id))));
            batch.delete_range(key(0), key(index + 1));
        })
    }

    /// Saves the vote durably: after a lost vote this member could vote twice in a term. Blocks.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn save_vote(&self, vote: &[u8]) -> Result<(), Error> {
        if planted!(VoteNotPersisted) {
            return Ok(());
        }
        self.write_through(|batch| batch.put(VOTE, codec::add_checksum(0, vote)))
    }

    /// Saves the committed log id, a hint for a faster start. It is durable after the next sync of
    /// an append.
    ///
    /// # Errors
    /// When the write fails.
    pub fn save_committed(&self, committed: &[u8]) -> Result<(), Error> {
        self.change(|db| db.put(COMMITTED, codec::add_checksum(0, committed)))
    }

    /// Flushes the memtable.
    #[cfg(test)]
    pub(crate) fn flush_tables(&self) {
        self.database.with(|db| Ok(db.flush()?)).unwrap();
    }

    /// Compacts the database.
    #[cfg(test)]
    pub(crate) fn compact_tables(&self) {
        let compact = |db: &DB| {
            db.compact_range::<&[u8], &[u8]>(None, None);
            Ok(())
        };
        self.database.with(compact).unwrap();
    }

    /// Bytes appended since the log was opened.
    pub fn bytes_appended(&self) -> u64 {
        self.bytes_appended.load(Ordering::Relaxed)
    }
}

impl Drop for Log {
    fn drop(&mut self) {
        self.sync();
    }
}

fn read(db: &DB, from: u64, to: u64, bytes_max: usize) -> Result<Vec<(u64, Bytes)>, Error> {
    let mut records = Vec::new();
    let mut bytes = 0;
    for item in db.iterator(IteratorMode::From(&key(from), Direction::Forward)) {
        let (found, stored) = item?;
        let Some(index) = index_of(&found).filter(|index| *index < to) else { break };
        let expected = from + records.len() as u64;
        if index != expected {
            return Err(Error::Damaged {
                what: "the log",
                detail: format!("record {expected} is missing"),
            });
        }

        let record = codec::verify_checksum("a record of the log", index, &stored)?;
        let record = Bytes::copy_from_slice(record);
        bytes += record.len();
        if bytes > bytes_max && !records.is_empty() {
            break;
        }
        records.push((index, record));
    }
    Ok(records)
}

fn scan(db: &DB, from: u64, bytes_max: u64) -> Result<(u64, Option<u64>), Error> {
    let mut bytes = 0;
    let mut next = None;
    for item in
        db.iterator_opt(IteratorMode::From(&key(from), Direction::Forward), uncached_reads())
    {
        let (found, stored) = item?;
        let Some(index) = index_of(&found) else { break };
        check_record(index, &stored, next)?;
        bytes += (found.len() + stored.len()) as u64;
        next = Some(index + 1);
        if bytes >= bytes_max {
            return Ok((bytes, next));
        }
    }
    Ok((bytes, None))
}

fn check_format(db: &DB) -> Result<(), Error> {
    match db.get(FORMAT)? {
        None => Ok(db.put_opt(FORMAT, [codec::VERSION], &synced())?),
        Some(found) if found == [codec::VERSION] => Ok(()),
        Some(found) => {
            let found = found.first().copied().unwrap_or(0);
            Err(Error::UnknownVersion { what: "the log", found, supported: codec::VERSION })
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    fn append(log: &Log, indexes: std::ops::RangeInclusive<u64>) {
        let records: Vec<(u64, Bytes)> =
            indexes.map(|i| (i, Bytes::from(format!("record {i}")))).collect();
        let (sender, done) = mpsc::channel();
        log.append(&records, None, Box::new(move |result| sender.send(result.is_ok()).unwrap()));
        assert!(done.try_recv().is_err(), "it is not synced yet");
        log.sync();
        assert!(done.recv().unwrap());
    }

    fn indexes(log: &Log, from: u64, to: u64) -> Vec<u64> {
        log.read(from, to, usize::MAX).unwrap().into_iter().map(|(index, _)| index).collect()
    }

    #[test]
    fn records_come_back_after_a_restart() {
        let directory = tempfile::tempdir().unwrap();
        let (log, recovered) = Log::open(directory.path()).unwrap();
        assert_eq!(recovered, RecoveredLog::default());
        append(&log, 1..=10);
        log.save_vote(b"vote").unwrap();
        log.save_committed(b"at 7").unwrap();
        log.truncate_after(8).unwrap();
        log.purge(3, b"id of 3").unwrap();
        drop(log);
        let (log, recovered) = Log::open(directory.path()).unwrap();
        assert_eq!(recovered.vote.as_deref(), Some(&b"vote"[..]));
        assert_eq!(recovered.committed.as_deref(), Some(&b"at 7"[..]));
        assert_eq!(recovered.purged, Some((3, Bytes::from_static(b"id of 3"))));
        assert_eq!(recovered.range, Some((4, 8)));
        assert_eq!(indexes(&log, 4, 100), [4, 5, 6, 7, 8]);
        assert_eq!(indexes(&log, 5, 7), [5, 6]);
        append(&log, 9..=9);
        assert_eq!(indexes(&log, 8, 100), [8, 9]);
    }

    #[test]
    #[should_panic(expected = "record 5 is appended to a log that ends at 5")]
    fn a_record_is_not_replaced_without_a_truncation() {
        let directory = tempfile::tempdir().unwrap();
        let (log, _) = Log::open(directory.path()).unwrap();
        append(&log, 1..=5);
        append(&log, 5..=6);
    }

    #[test]
    fn reads_are_bounded_but_never_empty() {
        let directory = tempfile::tempdir().unwrap();
        let (log, _) = Log::open(directory.path()).unwrap();
        append(&log, 1..=5);
        assert_eq!(log.read(1, 6, 1).unwrap().len(), 1);
        assert_eq!(log.read(1, 6, 17).unwrap().len(), 2);
    }

    #[test]
    fn a_log_that_lost_acknowledged_records_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let (log, _) = Log::open(directory.path()).unwrap();
        append(&log, 1..=5);
        drop(log);
        std::fs::remove_dir_all(directory.path().join("rocksdb")).unwrap();
        let error = Log::open(directory.path()).err().unwrap();
        assert!(matches!(error, Error::TailLost { end: 0, acknowledged: 5 }), "{error}");
    }

    #[test]
    fn a_missing_record_is_damage_and_not_an_end() {
        let directory = tempfile::tempdir().unwrap();
        let (log, _) = Log::open(directory.path()).unwrap();
        append(&log, 1..=5);
        log.change(|db| db.delete(key(3))).unwrap();
        assert!(matches!(log.read(1, 6, usize::MAX), Err(Error::Damaged { .. })));
        log.change(|db| db.put(key(3), codec::add_checksum(4, b"in the wrong place"))).unwrap();
        assert!(matches!(log.read(1, 6, usize::MAX), Err(Error::Damaged { .. })));
    }

    #[test]
    fn any_lost_write_is_found_at_the_next_start() {
        let check = |name: &str, write: &dyn Fn(&Log)| {
            let directory = tempfile::tempdir().unwrap();
            let (log, _) = Log::open(directory.path()).unwrap();
            append(&log, 1..=5);
            drop(log);
            let database = directory.path().join("rocksdb");
            let kept = directory.path().join("kept");
            copy(&database, &kept);
            let (log, _) = Log::open(directory.path()).unwrap();
            write(&log);
            drop(log);
            // The disk loses everything written since, but for the marker.
            std::fs::remove_dir_all(&database).unwrap();
            std::fs::rename(&kept, &database).unwrap();
            assert!(Log::open(directory.path()).is_err(), "{name} is not missed");
        };
        check("an append", &|log| append(log, 6..=6));
        check("a vote", &|log| log.save_vote(b"vote").unwrap());
        check("a cut, and an append in its place", &|log| {
            log.truncate_after(4).unwrap();
            append(log, 5..=5);
        });
        check("a purge", &|log| log.purge(2, b"id").unwrap());
    }

    fn copy(from: &Path, to: &Path) {
        std::fs::create_dir_all(to).unwrap();
        for entry in std::fs::read_dir(from).unwrap() {
            let path = entry.unwrap().path();
            std::fs::copy(&path, to.join(path.file_name().unwrap())).unwrap();
        }
    }

    #[test]
    fn a_record_that_is_damaged_on_the_disk_is_found_at_the_start() {
        let directory = tempfile::tempdir().unwrap();
        let (log, _) = Log::open(directory.path()).unwrap();
        append(&log, 1..=5);
        log.change(|db| db.put(key(3), codec::add_checksum(4, b"in the wrong place"))).unwrap();
        drop(log);
        assert!(Log::open(directory.path()).is_err());
    }
}
