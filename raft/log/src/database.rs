//! The handle of a RocksDB database, and the options that log and state share. The directory of an
//! obsolete database is removed after its last use.

use std::fs;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, PoisonError};

use rocksdb::{DB, ReadOptions};

use crate::history_table::Expiry;
use crate::loss::Loss;
use crate::memory_limit;

/// Read options of a scan: blocks are verified, and do not displace others in the cache.
pub(crate) fn uncached_reads() -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_verify_checksums(true);
    options.fill_cache(false);
    options
}

/// An open database. An installed snapshot can make it obsolete while a checkpoint, a compaction or
/// a read of history is under way: these finish, and the files stay until the last handle is
/// dropped.
pub(crate) struct Database {
    /// `None` only during the drop.
    db: Option<DB>,
    directory: PathBuf,
    obsolete: AtomicBool,
    pub(crate) expiry: Expiry,
    loss: Mutex<Loss>,
}

impl Database {
    pub(crate) fn new(db: DB, directory: PathBuf, expiry: Expiry, loss: Loss) -> Self {
        Self {
            db: Some(db),
            directory,
            obsolete: AtomicBool::new(false),
            expiry,
            loss: Mutex::new(loss),
        }
    }

    pub(crate) fn loss(&self) -> Loss {
        *self.loss.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn set_loss(&self, loss: Loss) {
        *self.loss.lock().unwrap_or_else(PoisonError::into_inner) = loss;
    }

    /// Marks the database as obsolete: the last drop removes its directory.
    pub(crate) fn mark_obsolete(&self) {
        self.obsolete.store(true, Ordering::Release);
    }
}

impl Deref for Database {
    type Target = DB;

    fn deref(&self) -> &DB {
        self.db.as_ref().expect("open until it is dropped")
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        // RocksDB writes to the directory until it is closed.
        drop(self.db.take());
        if self.obsolete.load(Ordering::Acquire)
            && let Err(error) = fs::remove_dir_all(&self.directory)
        {
            // The next start removes it.
            tracing::warn!("removing the old state {}: {error}", self.directory.display());
        }
    }
}

/// Size of the block cache. Readers find nearly everything decoded in memory; blocks are read from
/// disk once.
const CACHE_BYTES: usize = 2 << 20;

/// Tables are handed to the disk in pieces of this size while they are written. In one piece at the
/// end they would hold up the syncs of the log.
pub(crate) const WRITE_BACK_BYTES: u64 = 1 << 20;

/// Writes stop when this many memtables wait for their flush. A flush makes about eight syncs,
/// which take seconds on a slow disk, and a burst of large values must not wait for them. A disk
/// that keeps up needs two.
const MEMTABLES_MAX: u8 = 8;

/// The number of memtables that this process has the memory for.
pub(crate) fn memtables() -> i32 {
    memory_limit::buffers(MEMTABLES_MAX).into()
}

/// Bounds the two files that RocksDB appends to at every flush: by default, its `LOG` grows for
/// ever, and its manifest to 1 GiB.
pub(crate) fn limit_bookkeeping(options: &mut rocksdb::Options) {
    options.set_keep_log_file_num(2);
    // The messages of the last few dozen flushes.
    options.set_max_log_file_size(512 << 10);
    // Every checkpoint copies the manifest. A new one lists all tables, which for 100 GB takes
    // about a third of this.
    options.set_max_manifest_file_size(16 << 20);
}

/// Table options with a small block cache.
pub(crate) fn small_cache() -> rocksdb::BlockBasedOptions {
    let mut tables = rocksdb::BlockBasedOptions::default();
    tables.set_block_cache(&rocksdb::Cache::new_lru_cache(CACHE_BYTES));
    tables
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rocksdb::Options;

    use super::*;

    #[test]
    fn an_obsolete_database_is_removed_after_its_last_use() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("state-1");
        let mut options = Options::default();
        options.create_if_missing(true);
        let database = Arc::new(Database::new(
            DB::open(&options, &directory).unwrap(),
            directory.clone(),
            Expiry::default(),
            Loss::default(),
        ));
        let user = database.clone();
        database.mark_obsolete();
        drop(database);
        user.put(b"key", b"value").unwrap();
        user.flush().expect("its directory is there");
        drop(user);
        assert!(!directory.exists());
    }
}
