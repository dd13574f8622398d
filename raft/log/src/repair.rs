//! Repair of the log's database: copies the live records into a new one.
//!
//! RocksDB refuses all writes after it has met a damaged block in a compaction, even when the block
//! holds only purged records. A restart alone does not help: the next compaction meets the block
//! again. So a failed write leaves a mark, and the next start copies the live records, with their
//! checksums verified, into a new database that replaces the old one. Damage to live records is an
//! error, as at any start.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use rocksdb::{DB, Options, WriteBatch};

use crate::log_format::{MARKS, check_records, key, purged_up_to};
use crate::{Error, data_folder, wal};

/// A file that requests the repair at the next start.
const MARK: &str = "renew";
/// Folder of the database.
const DATABASE: &str = "rocksdb";
/// Folder of the new database until it is complete.
const NEW: &str = "rocksdb-new";
/// Folder of the old database until the new one has replaced it.
const OLD: &str = "rocksdb-old";

/// Size of a write batch of the copy.
const BATCH_BYTES: usize = 1 << 20;

/// Handles a failed write of the log's database: requests a repair when the cause is damage.
pub(crate) fn on_failed_write(folder: &Path, error: Error) -> Error {
    if !error.is_damage() {
        return error;
    }
    let marked = File::create(folder.join(MARK)).and_then(|mark| mark.sync_all());
    match marked.map_err(Error::file(folder)).and_then(|()| data_folder::sync(folder)) {
        Ok(()) => Error::Refused { why: error.to_string() },
        Err(unmarked) => unmarked,
    }
}

/// Repairs the database in a log's folder if requested. A crash at any step is harmless: the next
/// start goes on. Blocks.
///
/// # Errors
/// When live records are damaged, or the disk fails.
pub(crate) fn run(folder: &Path, options: &Options) -> Result<(), Error> {
    let (mark, database, new, old) =
        (folder.join(MARK), folder.join(DATABASE), folder.join(NEW), folder.join(OLD));
    if !mark.exists() {
        return Ok(());
    }
    if database.exists() {
        for left_over in [&new, &old] {
            remove(left_over).map_err(Error::file(left_over))?;
        }
        copy(&database, &new, options)?;
        data_folder::sync(&new)?;
        fs::rename(&database, &old).map_err(Error::file(&database))?;
        data_folder::sync(folder)?;
    }
    if new.exists() {
        fs::rename(&new, &database).map_err(Error::file(&new))?;
        data_folder::sync(folder)?;
    }
    remove(&old).map_err(Error::file(&old))?;
    fs::remove_file(&mark).map_err(Error::file(&mark))?;
    data_folder::sync(folder)?;
    tracing::warn!(
        "the log's database had damage in deleted records, and was rebuilt from its live records"
    );
    Ok(())
}

fn copy(from: &Path, to: &Path, options: &Options) -> Result<(), Error> {
    wal::check_record_types(from)?;
    let from = DB::open_for_read_only(options, from, false)?;
    let to = DB::open(options, to)?;
    let mut batch = WriteBatch::default();
    for mark in MARKS {
        if let Some(value) = from.get(mark)? {
            batch.put(mark, value);
        }
    }
    check_records(&from, purged_up_to(&from)?, |index, stored| {
        batch.put(key(index), stored);
        if batch.size_in_bytes() >= BATCH_BYTES {
            to.write(std::mem::take(&mut batch))?;
        }
        Ok(())
    })?;
    to.write(batch)?;
    Ok(to.flush_wal(true)?)
}

fn remove(folder: &Path) -> io::Result<()> {
    match fs::remove_dir_all(folder) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;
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
    fn filled(folder: &Path) -> PathBuf {
        let (log, _) = Log::open(folder).unwrap();
        append(&log, 1..=RECORDS).unwrap();
        log.save_vote(b"vote").unwrap();
        log.flush_tables();
        log.purge(PURGED, b"id").unwrap();
        log.flush_tables();
        drop(log);
        let files = fs::read_dir(folder.join(DATABASE)).unwrap().map(|entry| entry.unwrap().path());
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

    #[test]
    fn damage_to_purged_records_is_repaired_by_the_next_start() {
        let folder = tempfile::tempdir().unwrap();
        flip(&filled(folder.path()), 100);
        let (log, before) = Log::open(folder.path()).unwrap();
        append(&log, [RECORDS + 1]).unwrap();
        // The compaction meets the damaged block.
        log.compact_tables();
        let refused = append(&log, [RECORDS + 2]).unwrap_err();
        assert!(matches!(refused, Error::Refused { .. }) && !refused.is_damage(), "{refused:?}");
        drop(log);
        let (log, after) = Log::open(folder.path()).unwrap();
        assert_eq!((after.vote, after.purged), (before.vote, before.purged));
        let range = after.range.unwrap();
        assert!(range.0 == PURGED + 1 && range.1 > RECORDS, "{range:?}");
        let records = log.read(PURGED + 1, RECORDS + 1, usize::MAX).unwrap();
        assert!(
            records.len() as u64 == RECORDS - PURGED
                && records.iter().all(|(i, r)| r[..] == [*i as u8; 1000])
        );
        log.compact_tables();
        append(&log, [range.1 + 1]).unwrap();
        assert!(!folder.path().join(MARK).exists() && !folder.path().join(OLD).exists());
    }

    #[test]
    fn damage_to_live_records_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        flip(&filled(folder.path()), 900);
        File::create(folder.path().join(MARK)).unwrap();
        let error = Log::open(folder.path()).err().unwrap();
        assert!(error.is_damage(), "{error}");
        assert!(folder.path().join(DATABASE).exists(), "it stays for people to look at");
    }

    #[test]
    fn an_interrupted_repair_goes_on() {
        let folder = tempfile::tempdir().unwrap();
        filled(folder.path());
        let path = folder.path();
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
