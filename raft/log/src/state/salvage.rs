//! Salvage: writes a new database from what is left of a damaged one.
//!
//! Live data come from an image of the state: of the one in memory, or of one that is loaded from
//! the readable versions and has the stored hash. Old versions and history are copied from the last
//! damaged place on, and the new database records what it lacks as its [`Loss`].

use std::io;
use std::path::Path;
use std::sync::Arc;

use raft_state::object_history::{
    COVERAGE_KEY, HistoryDelta, Operation, PROGRESS_KEY, Unreadable, change_in, marks_in,
};
use raft_state::{
    Keyring, Revision, RevisionKey, Snapshot, State, StateDelta, StateImage, VersionRecord,
};
use rocksdb::DB;

use super::readable::{Found, Table};
use super::{StateStore, check_hash, lazy_options, load_beside_versions, open_read_only, unlogged};
use crate::error::unless_damaged;
use crate::history_table::damaged;
use crate::loss::Loss;
use crate::retry_window::StoredWindow;
use crate::state_format::{
    FORMAT, LastApplied, META, VERSIONS, WINDOW, encoded_size, family, read_applied_mark,
    read_record, version_key,
};
use crate::{Error, state_directory};

/// Rows are written in batches of this size, a fraction of a memtable.
const BATCH_BYTES: usize = 1 << 20;

/// What a salvage starts from.
#[derive(Clone, Copy)]
pub enum Salvage<'a> {
    /// The database alone, to which nothing is written meanwhile. It fails if live data are damaged.
    Disk,
    /// The state in memory, and the database, which has been written up to there at least.
    MemoryAndDisk(&'a StateImage, &'a LastApplied),
    /// The state in memory alone. Its whole past is lost.
    Memory(&'a StateImage, &'a LastApplied),
}

impl StateStore {
    /// Writes a checkpoint into a new directory from what is left of this state.
    ///
    /// # Errors
    /// When live data are in no source, the disk fails, or it would take more than `room_bytes`.
    pub fn salvage(
        &self,
        from: Salvage<'_>,
        keyring: Arc<dyn Keyring>,
        path: &Path,
        room_bytes: u64,
    ) -> Result<(), Error> {
        let db = self.db();
        let old = Old { db: &db, loss: db.loss() };
        match from {
            Salvage::Disk => {
                let live = self.live_snapshot();
                let (image, applied) = load_readable(&db, keyring.clone(), &live)?;
                write(Some(&old), &image, &applied, &*keyring, path, room_bytes)
            }
            Salvage::MemoryAndDisk(image, applied) => {
                write(Some(&old), image, applied, &*keyring, path, room_bytes)
            }
            Salvage::Memory(image, applied) => {
                write(None, image, applied, &*keyring, path, room_bytes)
            }
        }
    }

    /// As [`Salvage::Disk`], for the state under `root` that [`StateStore::open`] refuses. It changes
    /// none of its files.
    ///
    /// # Errors
    /// When live data are damaged, the disk fails, or it would take more than `room_bytes`.
    pub fn salvage_closed(
        root: &Path,
        keyring: Arc<dyn Keyring>,
        path: &Path,
        room_bytes: u64,
    ) -> Result<(), Error> {
        let directory = state_directory::directory_of(root, state_directory::current(root)?);
        let mut options = lazy_options();
        // A table that is cut short is a hole like any other.
        options.set_paranoid_checks(false);
        let (db, loss) = open_read_only(&directory, &options)?;
        let (image, applied) = load_readable(&db, keyring.clone(), &Snapshot::default())?;
        write(Some(&Old { db: &db, loss }), &image, &applied, &*keyring, path, room_bytes)
    }
}

/// Loads a state from the versions that can be read. The hash shows whether the others were all
/// superseded. Entries that `live` has are shared with it.
fn load_readable(
    db: &DB,
    keyring: Arc<dyn Keyring>,
    live: &Snapshot,
) -> Result<(StateImage, LastApplied), Error> {
    let mark = read_applied_mark(db)?;
    let mut state = State::new(keyring);
    load_beside_versions(db, &mut state)?;
    StoredWindow::load(db, family(db, WINDOW), &mut state)?;

    Table::Versions.visit(db, 0..mark.scalars.revision + 1, |found| {
        let Some((at, record)) = version_in(&found)? else { return Ok(()) };
        match live.get(&record.key) {
            Some(known) if record.digest(at.revision) == Some(known.digest) => {
                state.load_entries([known.clone()]);
                Ok(())
            }
            _ => state
                .load_record(at, &record)
                .map_err(|_| Error::WrongKey { revision: at.revision }),
        }
    })?;
    check_hash(&mut state, mark.scalars)?;

    let mut image = state.image();
    let coverage = db.get_cf(family(db, META), COVERAGE_KEY)?;
    let progress = db.get_cf(family(db, META), PROGRESS_KEY)?;
    image.rest.history = marks_in(coverage.as_deref(), progress.as_deref()).map_err(damaged)?;
    Ok((image, mark.applied))
}

/// `None` for a hole, or a row with a wrong checksum.
fn version_in(found: &Found<'_>) -> Result<Option<(RevisionKey, VersionRecord)>, Error> {
    let Found::Row(at, stored) = found else { return Ok(None) };
    Ok(unless_damaged(read_record(*at, stored))?.map(|record| (*at, record)))
}

/// The damaged database, with the loss of an earlier salvage.
struct Old<'a> {
    db: &'a DB,
    loss: Loss,
}

impl Old<'_> {
    /// About what the versions and the history above their floors take in a new database. They count
    /// twice: a version keeps the one that it superseded, and a change has its indexes.
    fn past_bytes(&self, StateImage { live, rest }: &StateImage) -> u64 {
        let history = rest.history.coverage.as_ref().map_or(0, |coverage| coverage.floor);
        let end = live.revision() + 1;
        let versions = Table::Versions.approximate_bytes(self.db, live.compacted()..end);
        2 * (versions + Table::Changes.approximate_bytes(self.db, history..end))
    }

    fn version(&self, at: RevisionKey) -> Result<Option<VersionRecord>, Error> {
        let stored = self.db.get_cf(family(self.db, VERSIONS), version_key(at))?;
        stored.map(|stored| read_record(at, &stored)).transpose()
    }

    /// The lowest compaction floor for which no version is missing: all from there on can be read,
    /// and so can those that the later ones superseded.
    fn whole_versions(&self, live: &Snapshot) -> Result<Revision, Error> {
        let mut floor = live.compacted().max(self.loss.versions.unwrap_or(0));
        let end = live.revision() + 1;
        let mut is_after_hole = false;
        Table::Versions.visit(self.db, floor..end, |found| {
            let Some((at, record)) = version_in(&found)? else {
                is_after_hole = true;
                return Ok(());
            };
            if std::mem::take(&mut is_after_hole) {
                floor = at.revision + Revision::from(at.sub > 0);
            }
            if let Some(previous) = record.previous.filter(|_| at.revision > floor)
                && unless_damaged(self.version(previous))?.flatten().is_none()
            {
                floor = at.revision;
            }
            Ok(())
        })?;
        Ok(if is_after_hole { end } else { floor })
    }

    fn copy_versions(
        &self,
        floor: Revision,
        end: Revision,
        new: &mut Writer<'_>,
    ) -> Result<(), Error> {
        Table::Versions.visit(self.db, floor..end, |found| {
            let (at, record) = version_in(&found)?.ok_or_else(changed)?;
            if let Some(previous) = record.previous
                && previous.revision < floor
                && at.revision > floor
            {
                new.add_version(previous, self.version(previous)?.ok_or_else(changed)?)?;
            }
            new.add_version(at, record)
        })
    }

    /// The floor and the time that the history needs, if changes after `floor` are missing. `all`
    /// are those that drop every change.
    fn lost_history(
        &self,
        floor: Revision,
        all: (Revision, i64),
    ) -> Result<Option<(Revision, i64)>, Error> {
        let mut lost = self.loss.history;
        let mut is_after_hole = false;
        let first = lost.map_or(floor, |(floor, _)| floor) + 1;
        Table::Changes.visit(self.db, first..all.0 + 1, |found| {
            let change = match found {
                Found::Row(_, value) => change_in(value).ok(),
                Found::Hole => None,
            };
            match change {
                None => is_after_hole = true,
                // The marker of a purge has no time.
                Some((change, _)) if is_after_hole && change.operation != Operation::Purged => {
                    lost = Some((change.revision, change.time_ms));
                    is_after_hole = false;
                }
                Some(_) => {}
            }
            Ok(())
        })?;
        Ok(if is_after_hole { Some(all) } else { lost })
    }

    /// Copies the changes after `floor`. Their indexes are made again, so damage to those costs
    /// nothing.
    fn copy_history(&self, floor: Revision, end: Revision, new: &Writer<'_>) -> Result<(), Error> {
        let mut changes = Vec::new();
        let mut bytes = 0;
        let mut last_timed = None;
        Table::Changes.visit(self.db, floor + 1..end, |found| {
            let Found::Row(_, value) = found else { return Err(changed()) };
            changes.push(change_in(value).map_err(damaged)?);
            bytes += value.len();
            if bytes < BATCH_BYTES {
                return Ok(());
            }
            bytes = 0;
            new.write_history(HistoryDelta::restored(std::mem::take(&mut changes), &mut last_timed))
        })?;
        new.write_history(HistoryDelta::restored(changes, &mut last_timed))
    }
}

/// The error when the second reading of the old database finds less than the first. The next salvage
/// starts from what is there then.
fn changed() -> Error {
    damaged(Unreadable("it has changed during the salvage".to_owned()))
}

/// Writes the new database.
struct Writer<'a> {
    store: StateStore,
    applied: &'a LastApplied,
    batch: StateDelta,
    bytes: usize,
}

impl Writer<'_> {
    fn add_version(&mut self, at: RevisionKey, record: VersionRecord) -> Result<(), Error> {
        self.bytes += encoded_size(&record);
        self.batch.records.push((at, record));
        if self.bytes >= BATCH_BYTES { self.write_versions() } else { Ok(()) }
    }

    fn write_versions(&mut self) -> Result<(), Error> {
        self.store.write(&self.batch, self.applied)?;
        self.batch.records.clear();
        self.bytes = 0;
        Ok(())
    }

    fn write_history(&self, history: HistoryDelta) -> Result<(), Error> {
        let delta = StateDelta { history, scalars: self.batch.scalars, ..StateDelta::default() };
        self.store.write(&delta, self.applied)
    }
}

fn write(
    old: Option<&Old<'_>>,
    image: &StateImage,
    applied: &LastApplied,
    keyring: &dyn Keyring,
    path: &Path,
    room_bytes: u64,
) -> Result<(), Error> {
    let StateImage { live, rest } = image;
    let live_bytes: usize = live.range(b"", None).map(|entry| entry.size_bytes()).sum();
    let needed_bytes = live_bytes as u64 + old.map_or(0, |old| old.past_bytes(image));
    if needed_bytes > room_bytes {
        let lacking = (needed_bytes - room_bytes).div_ceil(1 << 20);
        let text = format!("the repair needs {lacking} MiB more of free space");
        return Err(Error::file(path)(io::Error::new(io::ErrorKind::StorageFull, text)));
    }

    let end = live.revision() + 1;
    let batch = StateDelta { scalars: rest.scalars, ..StateDelta::default() };
    let mut new = Writer { store: StateStore::create(path)?, applied, batch, bytes: 0 };

    // The versions. Of those below the floor, only the live ones and the ones that a copied version
    // superseded are written: a lost deletion must not bring its key back.
    let floor = old.map_or(Ok(end), |old| old.whole_versions(live))?;
    for entry in live.range(b"", None).filter(|entry| entry.mod_revision < floor) {
        let record = entry.to_record(keyring).ok_or_else(|| Error::Damaged {
            what: "the state in memory",
            detail: format!("the version of revision {} has another digest", entry.mod_revision),
        })?;
        new.add_version(entry.revision_key(), record)?;
    }
    if let Some(old) = old {
        old.copy_versions(floor, end, &mut new)?;
    }
    new.write_versions()?;
    let mut loss = Loss { versions: Some(floor), history: None };

    // The history.
    if let Some(coverage) = rest.history.coverage.as_ref().filter(|coverage| coverage.is_on) {
        let all = (live.revision(), rest.history.progress.unwrap_or_default().time_ms);
        loss.history = old.map_or(Ok(Some(all)), |old| old.lost_history(coverage.floor, all))?;
        if let Some(old) = old {
            old.copy_history(loss.history.map_or(coverage.floor, |(floor, _)| floor), end, &new)?;
        }
    }

    new.store.write(rest, applied)?;
    let db = new.store.db();
    db.put_cf_opt(family(&db, META), FORMAT, loss.after(rest).encode(), &unlogged())?;
    new.store.flush()
}
