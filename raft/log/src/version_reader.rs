//! Reads all versions of the state at a start, on two threads: one reads, checks and decodes, the other builds the maps.

use std::sync::mpsc;

use raft_state::{RevisionKey, VersionRecord};
use rocksdb::DB;

use crate::Error;
use crate::scan::uncached_reads;
use crate::state_format::{VERSIONS, family, read_version};

/// The threads hand over so many bytes at a time, and the reader is so many batches ahead at most.
const BATCH_BYTES: usize = 256 << 10;
const BATCHES_AHEAD: usize = 8;

type Batch = Vec<(RevisionKey, VersionRecord)>;

/// Calls `take` with each version, in the order of the revisions, until the first error.
pub(crate) fn read_all(
    db: &DB,
    mut take: impl FnMut(RevisionKey, &VersionRecord) -> Result<(), Error>,
) -> Result<(), Error> {
    let (sender, batches) = mpsc::sync_channel(BATCHES_AHEAD);
    std::thread::scope(|scope| {
        let reader = std::thread::Builder::new().name("load".to_owned()).spawn_scoped(scope, move || read(db, &sender));
        let reader = reader.map_err(Error::file(db.path()))?;
        // An error drops the receiver, which ends the reader.
        batches.into_iter().flatten().try_for_each(|(at, record)| take(at, &record))?;
        reader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

fn read(db: &DB, batches: &mpsc::SyncSender<Batch>) -> Result<(), Error> {
    let mut versions = db.raw_iterator_cf_opt(family(db, VERSIONS), uncached_reads());
    versions.seek_to_first();
    while versions.valid() {
        let (mut batch, mut bytes) = (Batch::new(), 0);
        while let Some((key, stored)) = versions.item().filter(|_| bytes < BATCH_BYTES) {
            batch.push(read_version(key, stored)?);
            bytes += stored.len();
            versions.next();
        }
        if batches.send(batch).is_err() {
            break;
        }
    }
    Ok(versions.status()?)
}
