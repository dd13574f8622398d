//! The log's database, and its renewal: a copy of the live records into a new one.
//!
//! RocksDB refuses all writes after it has met a damaged block in a compaction, even when the block
//! holds only purged records. A restart alone does not help: the next compaction meets the block
//! again. So the write that is refused renews the database, and is then repeated.
//!
//! A mark is on the disk meanwhile. After a crash, or if there was no room, the next start does the
//! renewal. Damage to live records is then an error, as at any start.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError, RwLock};

use rocksdb::{DB, Options, WriteBatch};

use crate::error::unless_damaged;
use crate::log_format::{MARKS, check_record, check_records, key, purged_up_to};
use crate::{Error, data_directory, wal};

/// A file that requests the renewal at the next start.
const MARK: &str = "renew";
/// Directory of the database.
pub(crate) const DATABASE: &str = "rocksdb";
/// Directory of the new database until it is complete.
const NEW: &str = "rocksdb-new";
/// Directory of the old database until the new one has replaced it.
const OLD: &str = "rocksdb-old";

/// Size of a write batch of the copy.
const BATCH_BYTES: usize = 1 << 20;

/// Stands for a live record that could not be read. It has no checksum, so it stays damaged until it
/// is purged.
const LOST_RECORD: &[u8] = &[];

/// The database in a log's directory.
pub(crate) struct LogDatabase {
    directory: PathBuf,
    options: Options,
    /// `None` after a renewal that has failed between closing the old one and opening the new one.
    db: RwLock<Option<DB>>,
    /// Held during a renewal.
    renewing: Mutex<()>,
}

impl LogDatabase {
    /// Opens it, after a renewal if one is requested. Blocks.
    pub(crate) fn open(directory: &Path, options: Options) -> Result<Self, Error> {
        let database = directory.join(DATABASE);
        if directory.join(MARK).exists() {
            renew_closed(directory, &options)?;
        }
        wal::check_record_types(&database)?;
        let db = RwLock::new(Some(DB::open(&options, &database)?));
        Ok(Self { directory: directory.to_owned(), options, db, renewing: Mutex::default() })
    }

    pub(crate) fn with<T>(&self, work: impl FnOnce(&DB) -> Result<T, Error>) -> Result<T, Error> {
        let db = self.db.read().unwrap_or_else(PoisonError::into_inner);
        let closed = || Error::Refused { why: "its renewal has failed".to_owned() };
        work(db.as_ref().ok_or_else(closed)?)
    }

    /// Replaces a database that refuses writes by a durable copy of its records up to `last_index`.
    /// Returns how many of them were unreadable. Reads go on during the copy. Blocks.
    pub(crate) fn renew(&self, last_index: u64) -> Result<u64, Error> {
        let _one_at_a_time = self.renewing.lock().unwrap_or_else(PoisonError::into_inner);
        let directory = &self.directory;
        let marked = File::create(directory.join(MARK)).and_then(|mark| mark.sync_all());
        marked.map_err(Error::file(directory))?;
        data_directory::sync(directory)?;

        let mut lost = 0;
        self.with(|old| {
            let mut new = NewDatabase::begin(directory, old, &self.options)?;
            // An iterator would end at the first damaged block.
            for index in purged_up_to(old)? + 1..=last_index {
                match unless_damaged(read_record(old, index))? {
                    Some(Some(stored)) => new.add(index, &stored)?,
                    // It is of the write that was refused.
                    Some(None) => {}
                    None => {
                        lost += 1;
                        new.add(index, LOST_RECORD)?;
                    }
                }
            }
            new.finish()
        })?;

        let mut db = self.db.write().unwrap_or_else(PoisonError::into_inner);
        *db = None;
        swap(directory)?;
        *db = Some(DB::open(&self.options, directory.join(DATABASE))?);
        Ok(lost)
    }
}

fn read_record(db: &DB, index: u64) -> Result<Option<Vec<u8>>, Error> {
    let Some(stored) = db.get(key(index))? else { return Ok(None) };
    check_record(index, &stored, None)?;
    Ok(Some(stored))
}

/// A crash at any step is harmless: the next start goes on.
fn renew_closed(directory: &Path, options: &Options) -> Result<(), Error> {
    // The database is missing only after a crash between the two renames. The copy is complete
    // then.
    let database = directory.join(DATABASE);
    if database.exists() {
        wal::check_record_types(&database)?;
        let old = DB::open_for_read_only(options, &database, false)?;
        let mut new = NewDatabase::begin(directory, &old, options)?;
        check_records(&old, purged_up_to(&old)?, |index, stored| new.add(index, stored))?;
        new.finish()?;
    }
    swap(directory)?;
    tracing::warn!(
        "the log's database had damage in deleted records, and was rebuilt from its live records"
    );
    Ok(())
}

/// The new database, while it is written.
struct NewDatabase {
    db: DB,
    batch: WriteBatch,
}

impl NewDatabase {
    /// Begins with all of the old database but its records.
    fn begin(directory: &Path, old: &DB, options: &Options) -> Result<Self, Error> {
        for left_over in [NEW, OLD].map(|name| directory.join(name)) {
            remove(&left_over).map_err(Error::file(&left_over))?;
        }
        let mut batch = WriteBatch::default();
        for mark in MARKS {
            if let Some(value) = old.get(mark)? {
                batch.put(mark, value);
            }
        }
        Ok(Self { db: DB::open(options, directory.join(NEW))?, batch })
    }

    fn add(&mut self, index: u64, stored: &[u8]) -> Result<(), Error> {
        self.batch.put(key(index), stored);
        if self.batch.size_in_bytes() >= BATCH_BYTES {
            self.db.write(std::mem::take(&mut self.batch))?;
        }
        Ok(())
    }

    /// Makes it durable, and closes it.
    fn finish(self) -> Result<(), Error> {
        self.db.write(self.batch)?;
        self.db.flush_wal(true)?;
        data_directory::sync(self.db.path())
    }
}

/// Puts the complete copy in the place of the closed database, and removes the mark.
fn swap(directory: &Path) -> Result<(), Error> {
    let [database, new, old, mark] = [DATABASE, NEW, OLD, MARK].map(|name| directory.join(name));
    if database.exists() {
        fs::rename(&database, &old).map_err(Error::file(&database))?;
        data_directory::sync(directory)?;
    }
    if new.exists() {
        fs::rename(&new, &database).map_err(Error::file(&new))?;
        data_directory::sync(directory)?;
    }

    remove(&old).map_err(Error::file(&old))?;
    fs::remove_file(&mark).map_err(Error::file(&mark))?;
    data_directory::sync(directory)
}

fn remove(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use bytes::Bytes;

    use super::*;
    use crate::Log;

    const RECORDS: u64 = 3000;
    const PURGED: u64 = 2000;

    fn append(log: &Log, indexes: impl IntoIterator<Item = u64>) -> Result<(), Error> {
        let records: Vec<_> =
            indexes.into_iter().map(|i| (i, Bytes::from(vec![i as u8; 1000]))).collect();
        let (sender, done) = mpsc::channel();
        log.append(&records, None, Box::new(move |result| sender.send(result).unwrap()));
        log.sync();
        done.recv().unwrap()
    }

    /// A log with purged and live records in one table; the table's path.
    fn filled(directory: &Path) -> PathBuf {
        let (log, _) = Log::open(directory).unwrap();
        append(&log, 1..=RECORDS).unwrap();
        log.save_vote(b"vote").unwrap();
        log.flush_tables();
        log.purge(PURGED, b"id").unwrap();
        log.flush_tables();
        drop(log);
        let files =
            fs::read_dir(directory.join(DATABASE)).unwrap().map(|entry| entry.unwrap().path());
        let tables = files.filter(|path| path.extension().is_some_and(|end| end == "sst"));
        tables.max_by_key(|path| fs::metadata(path).unwrap().len()).unwrap()
    }

    /// Flips a bit at `part` thousandths of a table.
    fn flip(table: &Path, part: usize) {
        let mut bytes = fs::read(table).unwrap();
        let at = bytes.len() * part / 1000;
        bytes[at] ^= 0x10;
        fs::write(table, bytes).unwrap();
    }

    /// Opens a log that reports to a channel, and lets a compaction meet a flipped bit in it.
    fn damaged(directory: &Path, part: usize) -> (Log, mpsc::Receiver<String>) {
        let table = filled(directory);
        let (log, _) = Log::open(directory).unwrap();
        let (report, reports) = mpsc::channel();
        log.on_damage(Box::new(move |why| report.send(why).unwrap()));
        append(&log, [RECORDS + 1]).unwrap();
        flip(&table, part);
        log.compact_tables();
        (log, reports)
    }

    fn is_right(record: &(u64, Bytes)) -> bool {
        record.1[..] == [record.0 as u8; 1000]
    }

    #[test]
    fn damage_to_purged_records_fails_no_write() {
        let check = |write: &dyn Fn(&Log) -> Result<(), Error>, vote: &[u8], last: u64| {
            let directory = tempfile::tempdir().unwrap();
            let (log, reports) = damaged(directory.path(), 100);
            write(&log).unwrap();
            log.compact_tables();
            append(&log, [last + 1]).unwrap();
            assert!(reports.try_recv().is_err(), "nothing is lost");
            drop(log);

            assert!(!directory.path().join(MARK).exists() && !directory.path().join(OLD).exists());
            let (log, after) = Log::open(directory.path()).unwrap();
            assert_eq!(after.vote.as_deref(), Some(vote));
            assert_eq!(after.range, Some((PURGED + 1, last + 1)));
            assert!(log.read(PURGED + 1, last + 2, usize::MAX).unwrap().iter().all(is_right));
        };
        check(&|log| append(log, [RECORDS + 2, RECORDS + 3]), b"vote", RECORDS + 3);
        check(&|log| log.save_vote(b"later"), b"later", RECORDS + 1);
        check(&|log| log.truncate_after(RECORDS - 5), b"vote", RECORDS - 5);
    }

    #[test]
    fn a_lost_record_fails_no_write_and_stays_damaged_until_it_is_purged() {
        for is_purged in [false, true] {
            let directory = tempfile::tempdir().unwrap();
            let (log, reports) = damaged(directory.path(), 900);
            append(&log, [RECORDS + 2]).unwrap();
            assert!(reports.try_recv().unwrap().contains("checksum"));

            let reads = (PURGED + 1..=RECORDS + 2).map(|index| log.read(index, index + 1, 1));
            let (read, failed): (Vec<_>, Vec<_>) = reads.partition(Result::is_ok);
            assert!(read.iter().flatten().all(|found| found.len() == 1 && is_right(&found[0])));
            assert!((1..10).contains(&failed.len()), "one block is lost: {}", failed.len());

            if is_purged {
                log.purge(RECORDS, b"id").unwrap();
            }
            drop(log);
            let is_damage = Log::open(directory.path()).err().map(|error| error.is_damage());
            assert_eq!(is_damage, (!is_purged).then_some(true));
        }
    }

    #[test]
    fn a_renewal_that_fails_is_left_to_the_next_start() {
        let directory = tempfile::tempdir().unwrap();
        let (log, _) = damaged(directory.path(), 100);
        // A file in its way.
        File::create(directory.path().join(NEW)).unwrap();
        let refused = append(&log, [RECORDS + 2]).unwrap_err();
        assert!(matches!(refused, Error::Refused { .. }) && !refused.is_damage(), "{refused:?}");
        drop(log);

        fs::remove_file(directory.path().join(NEW)).unwrap();
        let (log, after) = Log::open(directory.path()).unwrap();
        assert_eq!(after.range, Some((PURGED + 1, RECORDS + 1)));
        log.compact_tables();
        append(&log, [RECORDS + 2]).unwrap();
    }

    #[test]
    fn damage_to_live_records_is_an_error() {
        let directory = tempfile::tempdir().unwrap();
        flip(&filled(directory.path()), 900);
        File::create(directory.path().join(MARK)).unwrap();
        let error = Log::open(directory.path()).err().unwrap();
        assert!(error.is_damage(), "{error}");
        assert!(directory.path().join(DATABASE).exists(), "it stays for people to look at");
    }

    #[test]
    fn an_interrupted_repair_goes_on() {
        let directory = tempfile::tempdir().unwrap();
        filled(directory.path());
        let path = directory.path();
        File::create(path.join(MARK)).unwrap();
        fs::create_dir(path.join(NEW)).unwrap();
        fs::write(path.join(NEW).join("CURRENT"), "half").unwrap();
        let range = Some((PURGED + 1, RECORDS));
        assert_eq!(Log::open(path).unwrap().1.range, range, "half of the new one was written");
        File::create(path.join(MARK)).unwrap();
        fs::rename(path.join(DATABASE), path.join(NEW)).unwrap();
        assert_eq!(Log::open(path).unwrap().1.range, range, "the old one had been moved away");
    }
}
