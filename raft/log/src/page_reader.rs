//! Reads of stored versions, for watches and reads that are behind the watch cache.

use raft_state::history::KeyPage;
use raft_state::{RevisionKey, VersionRecord};
use rocksdb::{DB, DBRawIterator};

use crate::Error;
use crate::database::uncached_reads;
use crate::state_format::{
    VERSIONS, family, parse_version_key, read_applied_mark, read_record, version_key,
};

/// From this many versions on, an iterator is cheaper than a point read of each: it must first find
/// its place in every level, but then keeps its block.
const ITERATED_MIN: usize = 16;
/// An iterator takes up to this many steps before it seeks, which costs about as much.
const STEPS_MAX: u64 = 8;
/// It steps only from smaller versions than this. Beside a larger one, each step may read a block.
const STEPPED_BYTES_MAX: usize = 4 << 10;

/// Reads the keys of about `max` changes from `first` on. It copies no value.
pub(crate) fn read_keys(db: &DB, first: RevisionKey, max: usize) -> Result<KeyPage, Error> {
    let scalars = read_applied_mark(db)?.scalars;
    let mut page = KeyPage::new(max, scalars.compacted);

    let mut rows = db.raw_iterator_cf(family(db, VERSIONS));
    rows.seek(version_key(first));
    while let Some((key, stored)) = rows.item() {
        let Some(at) = parse_version_key(key) else { break };
        let record = read_record::<&[u8]>(at, stored)?;
        // Later revisions may be incomplete.
        if at.revision > scalars.revision || !page.push(at, &record) {
            break;
        }
        rows.next();
    }
    rows.status()?;
    Ok(page)
}

/// Reads one version.
pub(crate) fn read_version(db: &DB, at: RevisionKey) -> Result<Option<VersionRecord>, Error> {
    let stored = db.get_pinned_cf(family(db, VERSIONS), version_key(at))?;
    stored.map(|stored| read_record(at, &stored)).transpose()
}

/// Reads versions one by one. In ascending order, it reads each block once.
pub(crate) struct VersionLookup<'a> {
    db: &'a DB,
    /// `None` for a few versions.
    rows: Option<DBRawIterator<'a>>,
}

impl<'a> VersionLookup<'a> {
    /// A lookup of about this many versions.
    pub(crate) fn new(db: &'a DB, count: usize) -> Self {
        let rows = (count >= ITERATED_MIN)
            .then(|| db.raw_iterator_cf_opt(family(db, VERSIONS), uncached_reads()));
        Self { db, rows }
    }

    pub(crate) fn get(&mut self, at: RevisionKey) -> Result<Option<VersionRecord>, Error> {
        let Some(rows) = &mut self.rows else { return read_version(self.db, at) };
        let is_just_before = |(key, stored): (&[u8], &[u8])| {
            let is_near = |row: RevisionKey| row < at && at.revision - row.revision <= STEPS_MAX;
            stored.len() < STEPPED_BYTES_MAX && parse_version_key(key).is_some_and(is_near)
        };
        for _ in 0..STEPS_MAX {
            if !rows.item().is_some_and(is_just_before) {
                break;
            }
            rows.next();
        }

        let key = version_key(at);
        if rows.key() != Some(&key[..]) {
            // A seek would clear the error of a step.
            rows.status()?;
            rows.seek(key);
        }
        rows.status()?;
        let stored = rows.item().filter(|(found, _)| *found == key);
        stored.map(|(_, stored)| read_record(at, stored)).transpose()
    }
}
