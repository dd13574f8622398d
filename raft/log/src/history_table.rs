//! The table of the objects' history: in the state's database, so that it is flushed and sent with
//! the state.
//!
//! The rows of changes have a column family to themselves. They come in ascending order, so RocksDB
//! moves their files and never writes them again, and they expire as whole files. The rows of the
//! indexes are among the state's marks, and expire when RocksDB merges them. No row is deleted for
//! its age: that would cost more than writing it.

use std::sync::{Arc, PoisonError, RwLock, RwLockWriteGuard};

use raft_state::object_history::{
    COVERAGE_KEY, Row, Rows, Unreadable, change_key, floor_in, is_change_key, revision_of_row,
};
use raft_state::{Revision, RevisionKey, StateDelta};
use rocksdb::{
    BlockBasedIndexType, BottommostLevelCompaction, CompactOptions, CompactionDecision, DB,
    DBCompactionStyle, DBRawIterator, Options, ReadOptions, ReadTier, WriteBatch,
};

use crate::state_format::{HISTORY, META, VERSIONS, family, read_record, version_key};
use crate::{Error, database};

/// Sorted runs of the indexes before some are merged. Fewer make a seek quicker, and a row is
/// written more often.
const INDEX_RUNS: i32 = 8;
/// A file of changes below this size comes from a flush that other writes, such as heartbeats, have
/// caused.
const SMALL_FILE_BYTES: usize = 128 << 10;
/// Small files are merged once there are this many, because each is held open.
const SMALL_FILES_MAX: usize = 32;

/// The revision up to which rows may be dropped from the files. The floor on disk is never below
/// it, so no row above the floor is missing after a crash.
#[derive(Clone, Default)]
pub(crate) struct Expiry(Arc<RwLock<Revision>>);

impl Expiry {
    /// Adapts the state's options for the column family of changes.
    pub(crate) fn options_of_changes(&self, options: Options) -> Options {
        let mut options = self.options(options);
        // A seek reads every file of level 0, and moving a file to the next level costs nothing.
        options.set_level_zero_file_num_compaction_trigger(2);
        options
    }

    /// Adapts the state's options for the column family with the indexes.
    pub(crate) fn options_of_indexes(&self, options: Options) -> Options {
        let mut options = self.options(options);
        // Each flush adds a few rows all over the key space: leveled compaction would rewrite a
        // whole level for them.
        options.set_compaction_style(DBCompactionStyle::Universal);
        options.set_level_zero_file_num_compaction_trigger(INDEX_RUNS);
        options
    }

    fn options(&self, mut options: Options) -> Options {
        let mut tables = database::small_cache();
        // A file's index is read through the cache, except for a top level of some hundred bytes,
        // so memory does not grow with the history.
        tables.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
        options.set_block_based_table_factory(&tables);

        let expiry = self.clone();
        options.set_compaction_filter("expiry", move |_, key: &[u8], _: &[u8]| {
            let through = *expiry.0.read().unwrap_or_else(PoisonError::into_inner);
            match revision_of_row(key) {
                Some(revision) if revision <= through => CompactionDecision::Remove,
                _ => CompactionDecision::Keep,
            }
        });
        options
    }

    /// The rows as they are now. Their files stay for as long as they are read.
    pub(crate) fn rows<'a>(&self, db: &'a DB) -> StoredRows<'a> {
        let _held = self.0.read().unwrap_or_else(PoisonError::into_inner);
        StoredRows::of(db)
    }

    /// Keeps readers from opening the rows until the guard is dropped. They would otherwise see
    /// only a part of a removal.
    pub(crate) fn hold_readers(&self) -> RwLockWriteGuard<'_, Revision> {
        self.0.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Expires the rows up to the floor that was last flushed, and removes the files that have no
    /// other rows.
    pub(crate) fn advance(&self, db: &DB) -> Result<(), Error> {
        let mut flushed = ReadOptions::default();
        flushed.set_read_tier(ReadTier::Persisted);
        let Some(coverage) = db.get_cf_opt(family(db, META), COVERAGE_KEY, &flushed)? else {
            return Ok(());
        };
        let floor = floor_in(&coverage).map_err(damaged)?;
        *self.hold_readers() = floor;
        Ok(db.delete_file_in_range_cf(family(db, HISTORY), change_key(0), change_key(floor))?)
    }
}

pub(crate) fn damaged(Unreadable(detail): Unreadable) -> Error {
    Error::Damaged { what: "the history", detail }
}

/// Merges the small files of changes, if there are many.
pub(crate) fn merge_small_files(db: &DB) -> Result<(), Error> {
    let mut files = db.live_files()?;
    files.retain(|file| file.column_family_name == HISTORY && file.size < SMALL_FILE_BYTES);
    if files.len() >= SMALL_FILES_MAX {
        let first = files.iter().filter_map(|file| file.start_key.as_deref()).min();
        let last = files.iter().filter_map(|file| file.end_key.as_deref()).max();
        rewrite(db, HISTORY, first, last);
    }
    Ok(())
}

/// Writes all files again, without the rows that were deleted or have expired.
pub(crate) fn erase(db: &DB) {
    for name in [HISTORY, META] {
        rewrite(db, name, None, None);
    }
}

fn rewrite(db: &DB, name: &str, first: Option<&[u8]>, last: Option<&[u8]>) {
    let mut options = CompactOptions::default();
    options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
    db.compact_range_cf_opt(family(db, name), first, last, &options);
}

/// The rows as they were when they were opened.
pub(crate) struct StoredRows<'a> {
    changes: DBRawIterator<'a>,
    indexes: DBRawIterator<'a>,
    /// The last error of the database.
    pub(crate) failure: Option<Error>,
}

impl<'a> StoredRows<'a> {
    /// Opens the rows of a database that loses none meanwhile. Otherwise use [`Expiry::rows`].
    pub(crate) fn of(db: &'a DB) -> Self {
        // Opened in this order, each row of an index finds its change. RocksDB's snapshots are not
        // used, because releasing one makes RocksDB rewrite files.
        let indexes = db.raw_iterator_cf(family(db, META));
        let changes = db.raw_iterator_cf(family(db, HISTORY));
        Self { changes, indexes, failure: None }
    }

    /// Calls a function with the rows. Its error is the database's, or else damage.
    pub(crate) fn read<T>(
        mut self,
        read: impl FnOnce(&mut dyn Rows) -> Result<T, Unreadable>,
    ) -> Result<T, Error> {
        let result = read(&mut self);
        result.map_err(|unreadable| self.failure.unwrap_or_else(|| damaged(unreadable)))
    }

    /// Reads every block, and so checks its checksum.
    pub(crate) fn verify(self) -> Result<(), Error> {
        for mut iterator in [self.changes, self.indexes] {
            iterator.seek_to_first();
            while iterator.valid() {
                iterator.next();
            }
            iterator.status()?;
        }
        Ok(())
    }
}

impl Rows for StoredRows<'_> {
    fn seek(&mut self, from: &[u8]) -> Result<Option<Row<'_>>, Unreadable> {
        let iterator = if is_change_key(from) { &mut self.changes } else { &mut self.indexes };

        // Most reads want the current row or the next one, and need no seek.
        let is_found = match iterator.key().map(|key| key.cmp(from)) {
            Some(std::cmp::Ordering::Less) => {
                iterator.next();
                iterator.key().is_some_and(|key| key >= from)
            }
            order => order.is_some_and(std::cmp::Ordering::is_eq),
        };
        if !is_found {
            iterator.seek(from);
        }

        if let Err(error) = iterator.status() {
            let unreadable = Unreadable(error.to_string());
            self.failure = Some(error.into());
            return Err(unreadable);
        }
        Ok(iterator.item())
    }
}

/// Adds the history of a log entry to its batch.
pub(crate) fn write(db: &DB, batch: &mut WriteBatch, delta: &StateDelta) -> Result<(), Error> {
    if delta.history.is_empty() {
        return Ok(());
    }

    // The version was live until this entry, so no compaction has deleted it.
    let stored = |at: RevisionKey| match delta.records.binary_search_by_key(&at, |(at, _)| *at) {
        Ok(index) => Ok(delta.records[index].1.clone()),
        Err(_) => {
            let missing = || Error::Damaged {
                what: "the state",
                detail: format!("version {} is missing", at.revision),
            };
            let stored = db.get_cf(family(db, VERSIONS), version_key(at))?.ok_or_else(missing)?;
            read_record(at, &stored)
        }
    };

    let changes = family(db, HISTORY);
    let indexes = family(db, META);
    delta.history.write_rows(stored, |key, value| {
        let family = if is_change_key(key) { changes } else { indexes };
        match value {
            Some(value) => batch.put_cf(family, key, value),
            None => batch.delete_cf(family, key),
        }
    })
}
