//! The readable rows of a damaged column family. RocksDB's iterator ends at a damaged block; this
//! finds where the rows go on.

use std::ops::Range;

use raft_state::object_history::{change_key, revision_of_row};
use raft_state::{Revision, RevisionKey};
use rocksdb::DB;

use crate::Error;
use crate::database::uncached_reads;
use crate::error::unless_damaged;
use crate::state_format::{HISTORY, VERSIONS, family, parse_version_key, version_key};

/// A row, or the place of rows that cannot be read.
pub(super) enum Found<'a> {
    Row(RevisionKey, &'a [u8]),
    Hole,
}

/// A column family whose rows are in the order of revisions.
#[derive(Clone, Copy)]
pub(super) enum Table {
    Versions,
    Changes,
}

/// A [`RevisionKey`] as a number, so that a range of keys can be halved.
type Place = u128;

fn place(at: RevisionKey) -> Place {
    (Place::from(at.revision) << u32::BITS) | Place::from(at.sub)
}

impl Table {
    fn key(self, place: Place) -> Vec<u8> {
        let at = RevisionKey { revision: (place >> u32::BITS) as Revision, sub: place as u32 };
        match self {
            Self::Versions => version_key(at).to_vec(),
            Self::Changes => change_key(at.revision + Revision::from(at.sub > 0)).to_vec(),
        }
    }

    fn parse(self, key: &[u8]) -> Option<RevisionKey> {
        match self {
            Self::Versions => parse_version_key(key),
            Self::Changes => revision_of_row(key).map(|revision| RevisionKey { revision, sub: 0 }),
        }
    }

    /// Visits the rows of these revisions in order, and each hole between them.
    pub(super) fn visit(
        self,
        db: &DB,
        revisions: Range<Revision>,
        mut visit: impl FnMut(Found<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        let [mut next, end] = [revisions.start, revisions.end]
            .map(|revision| place(RevisionKey { revision, sub: 0 }));
        while next < end {
            let mut rows = self.seek(db, next..end);
            while let Some((key, value)) = rows.item() {
                let at = self.parse(key).ok_or_else(|| Error::Damaged {
                    what: "the state",
                    detail: "a row without a revision".to_owned(),
                })?;
                visit(Found::Row(at, value))?;
                next = place(at) + 1;
                rows.next();
            }
            if unless_damaged(rows.status().map_err(Error::from))?.is_some() {
                break;
            }
            visit(Found::Hole)?;
            next = self.end_of_hole(db, next..end)?;
        }
        Ok(())
    }

    /// What the rows of these revisions take in the tables.
    pub(super) fn approximate_bytes(self, db: &DB, revisions: Range<Revision>) -> u64 {
        let [start, end] = [revisions.start, revisions.end]
            .map(|revision| self.key(place(RevisionKey { revision, sub: 0 })));
        let rows = [rocksdb::Range::new(&start, &end)];
        db.get_approximate_sizes_cf(family(db, self.name()), &rows).iter().sum()
    }

    fn name(self) -> &'static str {
        match self {
            Self::Versions => VERSIONS,
            Self::Changes => HISTORY,
        }
    }

    fn seek(self, db: &DB, places: Range<Place>) -> rocksdb::DBRawIterator<'_> {
        let mut options = uncached_reads();
        options.set_iterate_upper_bound(self.key(places.end));
        let mut rows = db.raw_iterator_cf_opt(family(db, self.name()), options);
        rows.seek(self.key(places.start));
        rows
    }

    /// The first place at which a seek succeeds, after a hole at the start of `places`. A block can
    /// span any number of revisions, so the steps double, and then halve.
    fn end_of_hole(self, db: &DB, places: Range<Place>) -> Result<Place, Error> {
        let is_readable = |at: Place| -> Result<bool, Error> {
            let status = || self.seek(db, at..places.end).status().map_err(Error::from);
            Ok(at >= places.end || unless_damaged(status())?.is_some())
        };

        let mut unreadable = places.start;
        let mut step = 1;
        while !is_readable(unreadable + step)? {
            unreadable += step;
            step *= 2;
        }
        while step > 1 {
            step /= 2;
            if !is_readable(unreadable + step)? {
                unreadable += step;
            }
        }
        Ok(unreadable + 1)
    }
}
