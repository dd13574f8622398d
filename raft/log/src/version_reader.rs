//! Reads all versions of the state at a start. Several threads read, check and decode stretches of revisions in turns, and the caller
//! builds the maps.

use std::sync::mpsc;

use raft_state::{Entry, Keyring, Refusal, Revision, RevisionKey, State, VersionRecord};
use rocksdb::DB;

use crate::Error;
use crate::scan::uncached_reads;
use crate::state_format::{VERSIONS, family, parse_version_key, read_version, version_key};

/// With more, the thread that builds the maps would be the only one that matters.
const READERS_MAX: usize = 4;

/// A stretch takes about so much of the disk.
const STRETCH_BYTES: usize = 4 << 20;
const READ_AHEAD_BYTES: usize = 256 << 10;

/// A reader hands over so many bytes at a time, and is so many batches ahead at most.
const BATCH_BYTES: usize = 256 << 10;
const BATCHES_AHEAD: usize = 32;

enum Version {
    Put(Entry),
    Deletion(RevisionKey, VersionRecord),
}

/// Versions, and whether their stretch ends with them.
type Batch = Result<(Vec<Version>, bool), Error>;

/// Loads each version into the state, in the order of the revisions, until the first error.
pub(crate) fn load_all(db: &DB, state: &mut State) -> Result<(), Error> {
    let (starts, keyring) = (&stretch_starts(db)?, &*state.keyring().clone());
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let count = cores.min(READERS_MAX).min(starts.len());
    std::thread::scope(|scope| {
        let mut readers = Vec::new();
        for first in 0..count {
            let (sender, batches) = mpsc::sync_channel(BATCHES_AHEAD);
            let work = move || {
                let mut own = (first..starts.len()).step_by(count);
                own.all(|at| read(db, keyring, starts[at], starts.get(at + 1).copied(), &sender))
            };
            let reader = std::thread::Builder::new().name("load".to_owned()).spawn_scoped(scope, work);
            reader.map_err(Error::file(db.path()))?;
            readers.push(batches);
        }
        // An error drops the receivers, which ends the readers. One that has panicked makes the scope panic.
        for batches in readers.iter().cycle().take(starts.len()) {
            for batch in batches {
                let (versions, is_last) = batch?;
                for version in versions {
                    match version {
                        Version::Put(entry) => state.load_entry(entry),
                        Version::Deletion(at, record) => {
                            state.load_record(at, &record).map_err(|why| refused(at, &why))?
                        }
                    }
                }
                if is_last {
                    break;
                }
            }
        }
        Ok(())
    })
}

/// The first revision of each stretch, ascending from 0. It assumes that a table's bytes are spread evenly over its revisions.
fn stretch_starts(db: &DB) -> Result<Vec<Revision>, Error> {
    let mut starts = vec![0];
    for table in db.live_files()?.iter().filter(|table| table.column_family_name == VERSIONS) {
        let revision = |key: &Option<Vec<u8>>| Some(parse_version_key(key.as_ref()?)?.revision);
        let Some((first, last)) = revision(&table.start_key).zip(revision(&table.end_key)) else { continue };
        let parts = table.size.div_ceil(STRETCH_BYTES) as u64;
        starts.extend((0..parts).map(|part| first + last.saturating_sub(first) / parts * part));
    }
    starts.sort_unstable();
    starts.dedup();
    Ok(starts)
}

/// Reads one stretch; false when nothing more is to be read.
fn read(
    db: &DB,
    keyring: &dyn Keyring,
    start: Revision,
    end: Option<Revision>,
    batches: &mpsc::SyncSender<Batch>,
) -> bool {
    let key_of = |revision| version_key(RevisionKey { revision, sub: 0 });
    let mut options = uncached_reads();
    options.set_readahead_size(READ_AHEAD_BYTES);
    if let Some(end) = end {
        options.set_iterate_upper_bound(key_of(end));
    }
    let mut rows = db.raw_iterator_cf_opt(family(db, VERSIONS), options);
    match start {
        0 => rows.seek_to_first(),
        _ => rows.seek(key_of(start)),
    }
    let mut next_batch = || -> Batch {
        let (mut versions, mut bytes) = (Vec::new(), 0);
        while let Some((key, stored)) = rows.item().filter(|_| bytes < BATCH_BYTES) {
            let (at, record) = read_version(key, stored)?;
            versions.push(match Entry::from_record(at, &record, keyring) {
                Some(entry) => Version::Put(entry),
                None if record.payload.is_none() => Version::Deletion(at, record),
                None => return Err(refused(at, &Refusal::NotDecryptable)),
            });
            bytes += stored.len();
            rows.next();
        }
        rows.status()?;
        Ok((versions, !rows.valid()))
    };
    loop {
        let batch = next_batch();
        let is_last = batch.as_ref().ok().map(|(_, is_last)| *is_last);
        match (batches.send(batch), is_last) {
            (Ok(()), Some(false)) => {}
            (sent, is_last) => return sent.is_ok() && is_last.is_some(),
        }
    }
}

fn refused(at: RevisionKey, why: &Refusal) -> Error {
    Error::Damaged { what: "the state", detail: format!("revision {}: {why}", at.revision) }
}
