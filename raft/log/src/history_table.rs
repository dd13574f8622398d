//! The table of the objects' history: a column family of the state's database, so that it is flushed and sent with the state.

use raft_state::object_history::{Row, Rows, Unreadable, expired_rows};
use raft_state::{RevisionKey, StateDelta};
use rocksdb::{BlockBasedIndexType, DB, DBRawIterator, Options, WriteBatch};

use crate::state_format::{HISTORY, VERSIONS, family, read_record, version_key};
use crate::{Error, database};

/// Versions of an object, and objects of a kind, are much alike: they compress well together.
const BLOCK_BYTES: usize = 16 << 10;
/// The size of the first level. Every few flushes write its index rows again, so it is small.
const FIRST_LEVEL_BYTES: u64 = 16 << 20;
/// The size of a file: half of the first level.
const FILE_BYTES: u64 = 8 << 20;

/// The options of the column family, from those of the others.
pub(crate) fn options(mut options: Options) -> Options {
    let mut tables = database::small_cache();
    tables.set_block_size(BLOCK_BYTES);
    // A file's index is read through the cache, but for a top level of some hundred bytes: memory does not grow with history.
    tables.set_index_type(BlockBasedIndexType::TwoLevelIndexSearch);
    options.set_block_based_table_factory(&tables);
    // A seek reads every file of level 0.
    options.set_level_zero_file_num_compaction_trigger(6);
    options.set_max_bytes_for_level_base(FIRST_LEVEL_BYTES);
    options.set_target_file_size_base(FILE_BYTES);
    options
}

/// The rows as an iterator sees them.
pub(crate) struct StoredRows<'a> {
    iterator: DBRawIterator<'a>,
    /// The last error of the database.
    pub(crate) failure: Option<Error>,
}

impl<'a> StoredRows<'a> {
    pub(crate) fn of(db: &'a DB) -> Self {
        Self { iterator: db.raw_iterator_cf(family(db, HISTORY)), failure: None }
    }

    /// Calls a function with the rows. Its error is the database's, or else damage.
    pub(crate) fn read<T>(mut self, read: impl FnOnce(&mut dyn Rows) -> Result<T, Unreadable>) -> Result<T, Error> {
        let result = read(&mut self);
        result.map_err(|Unreadable(detail)| self.failure.unwrap_or(Error::Damaged { what: "the history", detail }))
    }

    /// Reads every block, and so checks its checksum.
    pub(crate) fn verify(mut self) -> Result<(), Error> {
        self.iterator.seek_to_first();
        while self.iterator.valid() {
            self.iterator.next();
        }
        Ok(self.iterator.status()?)
    }
}

impl Rows for StoredRows<'_> {
    fn seek(&mut self, from: &[u8]) -> Result<Option<Row<'_>>, Unreadable> {
        self.iterator.seek(from);
        if let Err(error) = self.iterator.status() {
            let unreadable = Unreadable(error.to_string());
            self.failure = Some(error.into());
            return Err(unreadable);
        }
        Ok(self.iterator.item())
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
            let missing =
                || Error::Damaged { what: "the state", detail: format!("version {} is missing", at.revision) };
            read_record(at, &db.get_cf(family(db, VERSIONS), version_key(at))?.ok_or_else(missing)?)
        }
    };
    let history = family(db, HISTORY);
    delta.history.write_rows(stored, |key, value| match value {
        Some(value) => batch.put_cf(history, key, value),
        None => batch.delete_cf(history, key),
    })
}

/// The next batch that deletes expired changes; `None` when there are none.
pub(crate) fn expired(db: &DB) -> Result<Option<WriteBatch>, Error> {
    let mut batch = WriteBatch::default();
    for (key, value) in StoredRows::of(db).read(expired_rows)? {
        match value {
            Some(value) => batch.put_cf(family(db, HISTORY), key, value),
            None => batch.delete_cf(family(db, HISTORY), key),
        }
    }
    Ok((!batch.is_empty()).then_some(batch))
}
