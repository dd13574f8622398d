//! Background scans: read databases in use a little at a time, to find damage in data that nobody
//! reads.

use std::fs::{self, File};
use std::path::Path;
use std::sync::Arc;

use rocksdb::{DB, Direction, IteratorMode};

use crate::database::uncached_reads;
use crate::state::{open_checkpoint, open_tables};
use crate::state_format::{FAMILIES, check_record, family, hash_contribution, read_applied_mark};
use crate::{Error, StateStore};

/// The position of a scan of a state. The default is the beginning.
#[derive(Clone, Debug, Default)]
pub struct ScanPosition {
    family: usize,
    /// The lowest key of that column family that was not read yet.
    next: Vec<u8>,
    /// For a checkpoint: the hash of the live records so far.
    hash: u128,
}

/// The result of one step of a scan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScanStep {
    /// Bytes read, and found undamaged.
    pub bytes: u64,
    /// Whether the scan is complete.
    pub is_last: bool,
}

/// Scans about `bytes_max` bytes from a position on. `hash_of` gives the contribution of a record
/// to the hash of the live records.
fn scan(
    db: &DB,
    position: &mut ScanPosition,
    bytes_max: u64,
    hash_of: impl Fn(&str, &[u8], &[u8]) -> Result<u128, Error>,
) -> Result<ScanStep, Error> {
    let mut bytes = 0;
    while let Some(name) = FAMILIES.get(position.family) {
        let from = IteratorMode::From(&position.next, Direction::Forward);
        for item in db.iterator_cf_opt(family(db, name), uncached_reads(), from) {
            let (key, value) = item?;
            check_record(name, &key, &value)?;
            position.hash = position.hash.wrapping_add(hash_of(name, &key, &value)?);
            bytes += (key.len() + value.len()) as u64;
            if bytes >= bytes_max {
                position.next = [&key[..], &[0]].concat();
                return Ok(ScanStep { bytes, is_last: false });
            }
        }
        position.family += 1;
        position.next = Vec::new();
    }
    Ok(ScanStep { bytes, is_last: true })
}

impl StateStore {
    /// Scans about `bytes_max` bytes of the state from a position on, and checks every record.
    /// Blocks.
    ///
    /// # Errors
    /// When a record is damaged, or cannot be read.
    pub fn scan(&self, position: &mut ScanPosition, bytes_max: u64) -> Result<ScanStep, Error> {
        let db = self.db();
        // The state changes during the scan, so a hash would mean nothing.
        match scan(&db, position, bytes_max, |_, _, _| Ok(0)) {
            // An installed snapshot has replaced the state meanwhile: damage to the old one does
            // not matter.
            Err(_) if !Arc::ptr_eq(&db, &self.db()) => Ok(ScanStep { bytes: 0, is_last: true }),
            scanned => scanned,
        }
    }

    /// Opens the state's files once more, as a start would. A scan does not read a table's index,
    /// properties or footer, because the open database has them in memory. Blocks.
    ///
    /// # Errors
    /// When one of these is damaged, or cannot be read.
    pub fn check_opening(&self) -> Result<(), Error> {
        let db = self.db();
        // A file that a compaction has removed meanwhile would count as lost.
        db.disable_file_deletions()?;
        let opened = open_tables(db.path());
        db.enable_file_deletions()?;
        opened
    }
}

/// A checkpoint that is open for a scan.
pub struct CheckpointReader(DB);

impl CheckpointReader {
    /// Opens a checkpoint. Blocks.
    ///
    /// # Errors
    /// When it is damaged or of another format.
    pub fn open(path: &Path) -> Result<Self, Error> {
        open_checkpoint(path).map(Self)
    }

    /// Scans the checkpoint like [`StateStore::scan`]. At the end it compares the hash of the live
    /// records with the stored one.
    ///
    /// # Errors
    /// Those of [`StateStore::scan`], and when the hash is wrong.
    pub fn scan(&self, position: &mut ScanPosition, bytes_max: u64) -> Result<ScanStep, Error> {
        let hash_of =
            |name: &str, key: &[u8], value: &[u8]| hash_contribution(&self.0, name, key, value);
        let step = scan(&self.0, position, bytes_max, hash_of)?;
        let stored = read_applied_mark(&self.0)?.scalars.hash;
        if step.is_last && position.hash != stored {
            let detail =
                format!("its live records have the hash {:032x}, not {stored:032x}", position.hash);
            return Err(Error::Damaged { what: "the state", detail });
        }
        Ok(step)
    }
}

/// Drops the files of a directory from the page cache, so that the next read is from disk. Data
/// that is not on disk yet stays.
///
/// # Errors
/// When the directory cannot be read.
pub fn drop_page_cache(directory: &Path) -> Result<(), Error> {
    for entry in fs::read_dir(directory).map_err(Error::file(directory))? {
        let path = entry.map_err(Error::file(directory))?.path();
        // Failures are harmless: a deleted file needs no read, and a file that stays cached is read
        // from memory.
        if let Ok(file) = File::open(&path) {
            let _ = rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use raft_state::{
        Action, Command, CommandId, Expect, ObjectCommand, Payload, RevisionKey, Scalars,
        SequencedCommand, StateDelta, VersionRecord,
    };
    use tests_solo::TestKeyring;

    use super::*;
    use crate::LastApplied;

    /// A flushed state with `versions` versions of a kilobyte.
    fn filled(root: &Path, versions: u64) -> StateStore {
        let (store, ..) = StateStore::open(root, Arc::new(TestKeyring)).unwrap();
        let mut hash = 0_u128;
        for revision in 1..=versions {
            let record = VersionRecord {
                key: format!("k{revision}").into_bytes().into(),
                payload: Some(Payload::Opaque(vec![7; 1000].into())),
                create_revision: revision,
                version: 1,
                lease: 0,
                previous: None,
            };
            hash = hash.wrapping_add(record.digest(revision).unwrap());
            let scalars = Scalars { revision, hash, ..Scalars::default() };
            let delta = StateDelta {
                records: vec![(RevisionKey { revision, sub: 0 }, record)],
                scalars,
                ..StateDelta::default()
            };
            store
                .write(&delta, &LastApplied { index: revision, ..LastApplied::default() })
                .unwrap();
        }
        store.flush().unwrap();
        store
    }

    fn through(
        mut scan: impl FnMut(&mut ScanPosition) -> Result<ScanStep, Error>,
    ) -> Result<u64, Error> {
        let (mut position, mut bytes) = (ScanPosition::default(), 0);
        loop {
            let step = scan(&mut position)?;
            bytes += step.bytes;
            if step.is_last {
                return Ok(bytes);
            }
        }
    }

    #[test]
    fn every_record_is_scanned_once_whatever_the_step() {
        let directory = tempfile::tempdir().unwrap();
        let store = filled(directory.path(), 50);
        let whole = through(|position| store.scan(position, u64::MAX)).unwrap();
        assert!(whole > 50_000, "{whole}");
        for size in [1, 999, 3000] {
            assert_eq!(
                through(|position| store.scan(position, size)).unwrap(),
                whole,
                "in pieces of {size}"
            );
        }
    }

    #[tokio::test]
    async fn a_checkpoint_with_an_unknown_record_has_a_wrong_hash() {
        let directory = tempfile::tempdir().unwrap();
        let (store, mut state, _) =
            StateStore::open(&directory.path().join("state"), Arc::new(TestKeyring)).unwrap();
        let mut sequence = 0;
        let mut run = |command: Command| {
            sequence += 1;
            let id = CommandId { boot: 1, sequence };
            let applied = state.apply(&[SequencedCommand { id, low_water: 0, command }]);
            store
                .write(&applied.delta, &LastApplied { index: sequence, ..LastApplied::default() })
                .unwrap();
        };
        run(Command::LeaseGrant { id: 4, ttl_s: 10 });
        for number in 0..60 {
            let action = match number % 7 {
                6 => Action::Delete,
                _ => Action::Put(Payload::Opaque(vec![number; 100].into())),
            };
            let key = format!("k{}", number % 5).into();
            run(Command::Object(ObjectCommand { key, epoch: None, expect: Expect::Any, action }));
            if number == 40 {
                run(Command::Compact { revision: 20 });
                store.compact(20).unwrap();
            }
        }
        let (sound, altered) = (directory.path().join("sound"), directory.path().join("altered"));
        store.checkpoint(&sound).unwrap();
        for size in [1, 500, u64::MAX] {
            through(|position| CheckpointReader::open(&sound).unwrap().scan(position, size))
                .unwrap();
        }
        // A version that is in its position and passes its checksum, and that nobody wrote.
        let record = VersionRecord {
            key: "k9".into(),
            payload: Some(Payload::Opaque("v".into())),
            create_revision: 9,
            version: 1,
            lease: 0,
            previous: None,
        };
        let delta = StateDelta {
            records: vec![(RevisionKey { revision: 900, sub: 0 }, record)],
            scalars: *state.snapshot().scalars(),
            ..StateDelta::default()
        };
        store.write(&delta, &LastApplied { index: 900, ..LastApplied::default() }).unwrap();
        store.checkpoint(&altered).unwrap();
        let error =
            through(|position| CheckpointReader::open(&altered).unwrap().scan(position, 500))
                .unwrap_err();
        assert!(error.is_damage() && error.to_string().contains("hash"), "{error}");
    }

    #[test]
    fn a_scan_finds_a_flipped_bit_in_a_table() {
        let directory = tempfile::tempdir().unwrap();
        let store = filled(directory.path(), 50);
        let copy = directory.path().join("copy");
        store.checkpoint(&copy).unwrap();
        through(|position| CheckpointReader::open(&copy).unwrap().scan(position, 5000)).unwrap();
        let tables = fs::read_dir(&copy).unwrap().map(|entry| entry.unwrap().path());
        let tables = tables.filter(|path| path.extension().is_some_and(|end| end == "sst"));
        let table = tables.max_by_key(|path| fs::metadata(path).unwrap().len()).unwrap();
        let mut bytes = fs::read(&table).unwrap();
        let middle = bytes.len() / 2;
        bytes[middle] ^= 0x10;
        fs::write(&table, bytes).unwrap();
        drop_page_cache(&copy).unwrap();
        let error = through(|position| CheckpointReader::open(&copy).unwrap().scan(position, 5000))
            .unwrap_err();
        assert!(error.is_damage(), "{error}");
        // The state shares the file with its checkpoint.
        assert!(through(|position| store.scan(position, 5000)).is_err());
    }

    #[test]
    fn damage_to_the_properties_of_an_open_table_is_found() {
        let directory = tempfile::tempdir().unwrap();
        let store = filled(directory.path(), 50);
        store.check_opening().unwrap();

        let files = fs::read_dir(store.directory().unwrap()).unwrap();
        let files = files.map(|entry| entry.unwrap().path());
        let table = files.filter(|path| path.extension().is_some_and(|end| end == "sst")).max();
        let table = table.unwrap();
        let mut bytes = fs::read(&table).unwrap();
        // The footer and the list of meta blocks take less than this.
        let at = bytes.len() - 300;
        bytes[at] ^= 1;
        fs::write(&table, bytes).unwrap();
        through(|position| store.scan(position, 5000)).unwrap();
        assert!(store.check_opening().unwrap_err().is_damage());
    }

    #[test]
    fn flushes_and_merges_are_no_damage() {
        let directory = tempfile::tempdir().unwrap();
        let store = filled(directory.path(), 0);
        std::thread::scope(|scope| {
            let writer = scope.spawn(|| {
                // Several times the number of tables at which they are merged.
                for index in 1..=50 {
                    let applied = LastApplied { index, ..LastApplied::default() };
                    store.write(&StateDelta::default(), &applied).unwrap();
                    store.flush().unwrap();
                }
            });
            while !writer.is_finished() {
                store.check_opening().unwrap();
            }
        });
    }
}
