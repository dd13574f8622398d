//! Reclaiming: gives the space of deleted data back to the file system now. RocksDB would wait for
//! further writes, which a full disk refuses.

use raft_state::Revision;
use raft_state::object_history::{COVERAGE_KEY, floor_in};
use rocksdb::Range;

use super::{MERGE_BYTES_MAX, StateStore};
use crate::Error;
use crate::history_table::damaged;
use crate::state_format::{META, VERSIONS, family, read_applied_mark, version_key};

impl StateStore {
    /// The compaction floor, and the floor of the history. Only what is below them can be reclaimed.
    ///
    /// # Errors
    /// When the database fails.
    pub fn floors(&self) -> Result<(Revision, Revision), Error> {
        let db = self.db();
        let coverage = db.get_cf(family(&db, META), COVERAGE_KEY)?;
        let history = coverage.map(|stored| floor_in(&stored)).transpose().map_err(damaged)?;
        Ok((read_applied_mark(&db)?.scalars.compacted, history.unwrap_or(0)))
    }

    /// The free space that [`StateStore::reclaim`] needs at most, if the live entries have this
    /// size. A merge writes its new files before it removes the old ones.
    ///
    /// # Errors
    /// When the database fails.
    pub fn reclaim_needs_bytes(&self, live_bytes: u64) -> Result<u64, Error> {
        let db = self.db();
        let key = |revision| version_key(raft_state::RevisionKey { revision, sub: 0 });
        let [floor, end] = [self.floors()?.0, Revision::MAX].map(key);
        let kept = db.get_approximate_sizes_cf(family(&db, VERSIONS), &[Range::new(&floor, &end)]);
        // A version above the floor also keeps the one that it superseded.
        Ok((live_bytes + 2 * kept.iter().sum::<u64>()).min(MERGE_BYTES_MAX))
    }

    /// Deletes what is below the floors, and merges the files that had it. Checkpoints keep theirs.
    /// Other operations go on meanwhile.
    ///
    /// # Errors
    /// When the database fails.
    pub fn reclaim(&self) -> Result<(), Error> {
        let (floor, _) = self.floors()?;
        self.compact(floor)?;
        self.flush()?;
        self.prune_history(false)?;

        let db = self.db();
        let end = version_key(raft_state::RevisionKey::after(floor));
        db.compact_range_cf(family(&db, VERSIONS), None::<&[u8]>, Some(end));
        // The merge reports no error, but a database that has met damage refuses this.
        self.flush()
    }
}
