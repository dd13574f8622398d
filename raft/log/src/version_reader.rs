//! The parallel load of all versions of the state. Several threads take turns to read, check and
//! decode stretches of revisions, and the calling thread builds the maps.

use std::fs::File;
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};

use raft_state::{
    Entry, IndexedVersion, Keyring, Payload, Refusal, Revision, RevisionKey, Siblings, Snapshot,
    State,
};
use rocksdb::{DB, DBRawIterator};
use rustix::fs::{Advice, fadvise};

use crate::database::uncached_reads;
use crate::state_format::{VERSIONS, family, parse_version_key, read_version, version_key};
use crate::{Error, memory_limit};

/// With more readers, the thread that builds the maps would be the bottleneck.
const READERS_MAX: usize = 4;

/// The approximate size of a stretch on disk.
const STRETCH_BYTES: u64 = 4 << 20;

/// The kernel reads no more ahead for one advice than its window, which is 128 KiB by default.
const ADVICE_BYTES: usize = 128 << 10;

/// A reader hands over this many bytes at a time. Each batch wakes the thread that builds the maps.
const BATCH_BYTES: usize = 1 << 20;
/// The number of batches that a reader may be ahead of that thread.
const BATCHES_AHEAD_MAX: u8 = 32;

/// What a decoded version takes beside its stored bytes.
const DECODED_BYTES: usize = 160;

/// The versions from a revision up to the next stretch, and their approximate place in a table
/// file.
struct Stretch {
    start: Revision,
    table: Option<(PathBuf, u64)>,
}

impl Stretch {
    /// Asks the kernel to read the stretch in the background. A failure only makes the later read
    /// slower.
    fn prefetch(&self) {
        let Some((path, offset)) = &self.table else { return };
        let Ok(file) = File::open(path) else { return };
        for at in (*offset..offset + STRETCH_BYTES).step_by(ADVICE_BYTES) {
            let _ = fadvise(&file, at, NonZeroU64::new(ADVICE_BYTES as u64), Advice::WillNeed);
        }
    }
}

enum Version {
    Put(Arc<Entry>),
    Deletion(Box<[u8]>, IndexedVersion),
}

/// The versions that a reader hands over at a time.
struct Batch {
    versions: Vec<Version>,
    /// Whether the stretch ends with them.
    is_last: bool,
}

/// Loads each version into the state, in the order of the revisions, until the first error. The
/// versions that `live` has are shared with it.
pub(crate) fn load_all(db: &DB, state: &mut State, live: &Snapshot) -> Result<(), Error> {
    let stretches = &stretches(db)?;
    let keyring = &*state.keyring().clone();
    let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    let count = cores.min(READERS_MAX).min(stretches.len());

    std::thread::scope(|scope| {
        let mut readers = Vec::new();
        for first in 0..count {
            let (sender, batches) =
                mpsc::sync_channel(memory_limit::buffers(BATCHES_AHEAD_MAX).into());
            let work = move || {
                let mut reader =
                    Reader { db, keyring, live, siblings: Siblings::default(), batches: sender };
                reader.read_stretches(stretches, first, count);
            };
            let reader =
                std::thread::Builder::new().name("load".to_owned()).spawn_scoped(scope, work);
            reader.map_err(Error::file(db.path()))?;
            readers.push(batches);
        }

        // An error drops the receivers, which ends the readers. A reader that has panicked makes
        // the scope panic.
        for batches in readers.iter().cycle().take(stretches.len()) {
            for batch in batches {
                let Batch { versions, is_last } = batch?;
                load_versions(state, versions);
                if is_last {
                    break;
                }
            }
        }
        Ok(())
    })
}

fn load_versions(state: &mut State, versions: Vec<Version>) {
    let mut entries = Vec::with_capacity(versions.len());
    for version in versions {
        match version {
            Version::Put(entry) => entries.push(entry),
            Version::Deletion(key, deletion) => {
                // The deleted key may be among the entries so far.
                state.load_entries(entries.drain(..));
                state.load_deletion(&key, deletion);
            }
        }
    }
    state.load_entries(entries);
}

/// The stretches, ascending from revision 0. It assumes that a table's bytes are spread evenly over
/// its revisions.
fn stretches(db: &DB) -> Result<Vec<Stretch>, Error> {
    let mut stretches = vec![Stretch { start: 0, table: None }];
    for table in db.live_files()?.iter().filter(|table| table.column_family_name == VERSIONS) {
        let revision = |key: &Option<Vec<u8>>| Some(parse_version_key(key.as_ref()?)?.revision);
        let Some((first, last)) = revision(&table.start_key).zip(revision(&table.end_key)) else {
            continue;
        };
        let parts = (table.size as u64).div_ceil(STRETCH_BYTES);
        let path = db.path().join(table.name.trim_start_matches('/'));
        stretches.extend((0..parts).map(|part| Stretch {
            start: first + last.saturating_sub(first) / parts * part,
            table: Some((path.clone(), table.size as u64 / parts * part)),
        }));
    }

    stretches.sort_by_key(|stretch| stretch.start);
    stretches.dedup_by_key(|stretch| stretch.start);
    Ok(stretches)
}

/// One of the threads that read.
struct Reader<'a> {
    db: &'a DB,
    keyring: &'a dyn Keyring,
    live: &'a Snapshot,
    siblings: Siblings,
    batches: mpsc::SyncSender<Result<Batch, Error>>,
}

impl Reader<'_> {
    /// Reads the stretch at `first`, and every `step`-th one after it.
    fn read_stretches(&mut self, stretches: &[Stretch], first: usize, step: usize) {
        for at in (first..stretches.len()).step_by(step) {
            if let Some(next) = stretches.get(at + step) {
                next.prefetch();
            }
            let end = stretches.get(at + 1).map(|next| next.start);
            if !self.read_stretch(stretches[at].start, end) {
                return;
            }
        }
    }

    /// Returns false after an error, or when the receiver is gone.
    fn read_stretch(&mut self, start: Revision, end: Option<Revision>) -> bool {
        let key_of = |revision| version_key(RevisionKey { revision, sub: 0 });
        let mut options = uncached_reads();
        if let Some(end) = end {
            options.set_iterate_upper_bound(key_of(end));
        }
        let mut rows = self.db.raw_iterator_cf_opt(family(self.db, VERSIONS), options);
        match start {
            0 => rows.seek_to_first(),
            _ => rows.seek(key_of(start)),
        }

        loop {
            let batch = self.read_batch(&mut rows);
            let has_failed = batch.is_err();
            let is_last = batch.as_ref().is_ok_and(|batch| batch.is_last);
            if self.batches.send(batch).is_err() || has_failed {
                return false;
            }
            if is_last {
                return true;
            }
        }
    }

    fn read_batch(&mut self, rows: &mut DBRawIterator<'_>) -> Result<Batch, Error> {
        let mut versions = Vec::new();
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && let Some((key, stored)) = rows.item()
        {
            versions.push(self.decode(key, stored)?);
            bytes += stored.len() + DECODED_BYTES;
            rows.next();
        }
        rows.status()?;
        Ok(Batch { versions, is_last: !rows.valid() })
    }

    fn decode(&mut self, key: &[u8], stored: &[u8]) -> Result<Version, Error> {
        let (at, record) = read_version(key, stored)?;
        if let Some(entry) = Entry::from_record(at, &record, self.keyring) {
            let entry = match self.live.get(&entry.key) {
                Some(known) if **known == entry && known.value() == entry.value() => known.clone(),
                _ => self.siblings.share(entry),
            };
            return Ok(Version::Put(entry));
        }

        match record.payload {
            None => {
                let deletion = IndexedVersion { at, create_revision: record.create_revision };
                Ok(Version::Deletion(record.key.into(), deletion))
            }
            Some(Payload::Sealed { .. }) => Err(Error::WrongKey { revision: at.revision }),
            Some(_) => {
                let detail = format!("revision {}: {}", at.revision, Refusal::NotDecryptable);
                Err(Error::Damaged { what: "the state", detail })
            }
        }
    }
}
