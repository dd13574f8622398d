//! Fault injection on disk: flipped bits and truncated files are detected, or harmless. Wrong data
//! is never served.
//!
//! Each fault is made in a copy of one prepared directory. `TRIREME_DAMAGE_SEED` selects other
//! faults.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use raft_log::{LastApplied, Log, RecoveredLog, StateStore};
use raft_state::{
    Action, Command, CommandId, Expect, ObjectCommand, Payload, RevisionKey, SequencedCommand,
    State,
};
use tests_solo::TestKeyring;

const FAULTS: usize = 1000;
const RECORDS: u64 = 240;
const PURGED: u64 = 20;

/// The contents of the prepared directory.
struct Truth {
    records: Vec<(u64, Bytes)>,
    recovered: RecoveredLog,
    /// The state hash by applied index.
    hashes: BTreeMap<u64, u128>,
    applied: LastApplied,
    /// The changes that watches can read.
    history: Vec<(u64, u32, Bytes)>,
}

fn command(number: u64) -> SequencedCommand {
    let key = Bytes::from(format!("/registry/core/configmaps/default/{}", number % 37));
    let action = if number % 11 == 10 {
        Action::Delete
    } else {
        let text = "v".repeat(usize::try_from(number).unwrap() * 7 % 900);
        let json = format!(r#"{{"metadata":{{"name":"n"}},"data":"{number}-{text}"}}"#);
        Action::Put(Payload::Object { json: json.into(), splice_at: 13 })
    };
    let command = match number % 40 {
        0 => Command::LeaseGrant { id: i64::try_from(number).unwrap() + 1, ttl_s: 60 },
        1 => Command::OpenEpoch { holder: 1 },
        _ => Command::Object(ObjectCommand { key, epoch: None, expect: Expect::Any, action }),
    };
    SequencedCommand {
        id: CommandId { boot: 3, sequence: number + 1 },
        low_water: number.saturating_sub(5),
        command,
    }
}

/// Fills the log and reopens it half-way, so that records are in tables and in the write-ahead log.
fn fill_log(directory: &Path) -> (Vec<(u64, Bytes)>, RecoveredLog) {
    let record = |index: u64| {
        (index, Bytes::from(format!("record {index} {}", "r".repeat((index as usize * 13) % 500))))
    };
    for half in [1..=RECORDS / 2, RECORDS / 2 + 1..=RECORDS] {
        let (log, _) = Log::open(directory).unwrap();
        log.save_vote(format!("vote {}", half.start()).as_bytes()).unwrap();
        for index in half {
            let (sender, done) = mpsc::channel();
            log.append(
                &[record(index)],
                None,
                Box::new(move |result| sender.send(result.is_ok()).unwrap()),
            );
            log.sync();
            assert!(done.recv().unwrap());
        }
        log.purge(PURGED, b"id").unwrap();
    }
    // The last write is a vote: a member that loses it may vote twice.
    let (log, _) = Log::open(directory).unwrap();
    log.save_vote(b"the last vote").unwrap();
    drop(log);
    let (log, recovered) = Log::open(directory).unwrap();
    (log.read(PURGED + 1, RECORDS + 1, usize::MAX).unwrap(), recovered)
}

/// Fills the state with several flushes, and creates a checkpoint.
fn fill_state(root: &Path, checkpoint: &Path) -> (BTreeMap<u64, u128>, LastApplied) {
    let (store, mut state, _) = StateStore::open(root, Arc::new(TestKeyring)).unwrap();
    let mut hashes = BTreeMap::from([(0, state.state_hash())]);
    let mut mark = LastApplied::default();
    for number in 0..RECORDS {
        let applied = state.apply(&[command(number)]);
        mark = LastApplied { index: number + 1, log_id: vec![1], membership: vec![2; 40] };
        store.write(&applied.delta, &mark).unwrap();
        hashes.insert(mark.index, state.state_hash());
        if number % 60 == 59 {
            store.flush().unwrap();
        }
    }
    store.checkpoint(checkpoint).unwrap();
    (hashes, mark)
}

async fn history(store: &StateStore) -> Vec<(u64, u32, Bytes)> {
    let page = crate::history::changes(store, RevisionKey::after(0), usize::MAX).await.unwrap();
    page.into_iter().map(|stored| (stored.at.revision, stored.at.sub, stored.record.key)).collect()
}

fn files(directory: &Path, into: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files(&path, into);
        } else {
            into.push(path);
        }
    }
}

/// Whether RocksDB never reads the file.
fn is_informational(path: &Path) -> bool {
    let name = path.file_name().unwrap().to_string_lossy();
    name.starts_with("LOG") || name.starts_with("OPTIONS") || name == "LOCK" || name == "IDENTITY"
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Flip { byte: u64, bit: u32 },
    Cut { at: u64 },
}

/// SplitMix64.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    fn below(&mut self, limit: u64) -> u64 {
        self.next() % limit
    }
}

/// Copies the directory with a fault in one file. Tables are never written again, so that links to
/// them suffice.
fn copy(from: &Path, to: &Path, victim: &Path, fault: Fault) {
    let mut all = Vec::new();
    files(from, &mut all);
    for path in all {
        let target = to.join(path.strip_prefix(from).unwrap());
        fs::create_dir_all(target.parent().unwrap()).unwrap();
        if path == victim {
            let mut bytes = fs::read(&path).unwrap();
            match fault {
                Fault::Flip { byte, bit } => bytes[byte as usize] ^= 1 << bit,
                Fault::Cut { at } => bytes.truncate(at as usize),
            }
            fs::write(&target, bytes).unwrap();
        } else if path.extension().is_some_and(|e| e == "sst") {
            fs::hard_link(&path, &target).unwrap();
        } else {
            fs::copy(&path, &target).unwrap();
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
enum FaultEffect {
    /// Opening or reading failed with an error that is known as damage.
    Detected,
    /// All data is there.
    Harmless,
    /// The state is that of an earlier index; the later entries are in the log.
    Behind,
}

/// Requires that an error is known as damage: others are retried for ever.
fn detected(error: &raft_log::Error) -> FaultEffect {
    assert!(error.is_damage(), "not known as damage: {error}");
    FaultEffect::Detected
}

fn judge_log(directory: &Path, truth: &Truth) -> FaultEffect {
    let (log, recovered) = match Log::open(directory) {
        Ok(opened) => opened,
        Err(error) => return detected(&error),
    };
    let records = log.read(PURGED + 1, RECORDS + 1, usize::MAX).expect("a log that opens is whole");
    assert_eq!(records, truth.records, "records");
    assert_eq!(recovered, truth.recovered);
    FaultEffect::Harmless
}

async fn judge_state(
    opened: Result<(StateStore, State, LastApplied), raft_log::Error>,
    truth: &Truth,
) -> FaultEffect {
    let (store, state, applied) = match opened {
        Ok(opened) => opened,
        Err(error) => return detected(&error),
    };
    assert_eq!(
        Some(&state.state_hash()),
        truth.hashes.get(&applied.index),
        "at index {}",
        applied.index
    );
    if applied != truth.applied {
        assert!(applied.index < truth.applied.index);
        // `raft/node/src/repair/rebuild.rs` refuses one that the log does not reach back to.
        return if applied.index < PURGED { FaultEffect::Detected } else { FaultEffect::Behind };
    }
    assert_eq!(history(&store).await, truth.history);
    FaultEffect::Harmless
}

fn install(
    received: &Path,
    root: &Path,
) -> Result<(StateStore, State, LastApplied), raft_log::Error> {
    StateStore::inspect(received)?;
    let (store, ..) = StateStore::open(root, Arc::new(TestKeyring))?;
    let (state, applied) =
        store.install(received, StateStore::verify(received, Arc::new(TestKeyring))?)?;
    Ok((store, state, applied))
}

fn prepare(directory: &Path) -> Truth {
    let (records, recovered) = fill_log(&directory.join("log"));
    let (hashes, applied) = fill_state(&directory.join("state"), &directory.join("snapshot"));
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    // Opened again, so that the prepared files are those of a restarted member.
    let (store, ..) = StateStore::open(&directory.join("state"), Arc::new(TestKeyring)).unwrap();
    let history = runtime.block_on(history(&store));
    Truth { records, recovered, hashes, applied, history }
}

fn one(
    directory: &Path,
    truth: &Truth,
    victims: &[(PathBuf, u64)],
    random: &mut Random,
) -> FaultEffect {
    // In proportion to their size, with a minimum for small files.
    let weight = |bytes: u64| bytes.min(20_000) + 500;
    let mut at = random.below(victims.iter().map(|(_, bytes)| weight(*bytes)).sum());
    let (victim, bytes) = victims
        .iter()
        .find(|(_, bytes)| {
            let weight = weight(*bytes);
            let found = at < weight;
            at = at.saturating_sub(weight);
            found
        })
        .unwrap();
    let fault = match random.below(10) {
        0..7 => Fault::Flip { byte: random.below(*bytes), bit: random.below(8) as u32 },
        _ => Fault::Cut { at: random.below(*bytes) },
    };
    let part =
        victim.strip_prefix(directory).unwrap().components().next().unwrap().as_os_str().to_owned();
    let copied = tempfile::tempdir().unwrap();
    let from = directory.join(&part);
    let to = copied.path().join(&part);
    let name = format!(
        "{fault:?} of {bytes} bytes in {}",
        victim.strip_prefix(directory).unwrap().display()
    );
    copy(&from, &to, victim, fault);
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    let judged =
        std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| match part.to_str().unwrap() {
            "log" => judge_log(&to, truth),
            "state" => {
                runtime.block_on(judge_state(StateStore::open(&to, Arc::new(TestKeyring)), truth))
            }
            _ => runtime.block_on(judge_state(install(&to, &copied.path().join("root")), truth)),
        }));
    match judged {
        Ok(effect) => effect,
        Err(_) => panic!("{name}: wrong data was served"),
    }
}

/// Injects `faults` faults and counts their effects.
fn run(faults: usize) {
    let seed = std::env::var("TRIREME_DAMAGE_SEED")
        .ok()
        .and_then(|seed| seed.parse().ok())
        .unwrap_or(20_261_127);
    let prepared = tempfile::tempdir().unwrap();
    let truth = prepare(prepared.path());
    let mut victims = Vec::new();
    files(prepared.path(), &mut victims);
    victims.retain(|path| !is_informational(path));
    victims.sort();
    let sized = victims.into_iter().map(|path| (fs::metadata(&path).unwrap().len(), path));
    let victims: Vec<(PathBuf, u64)> =
        sized.filter(|(bytes, _)| *bytes > 0).map(|(bytes, path)| (path, bytes)).collect();
    let next = AtomicUsize::new(0);
    let work = || {
        let mut counts = BTreeMap::<&str, usize>::new();
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if number >= faults {
                return counts;
            }
            let mut random = Random(seed + number as u64 * 7919);
            let name = match one(prepared.path(), &truth, &victims, &mut random) {
                FaultEffect::Detected => "detected",
                FaultEffect::Harmless => "harmless",
                FaultEffect::Behind => "behind, and caught up from the log",
            };
            *counts.entry(name).or_default() += 1;
        }
    };
    let counts = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..2).map(|_| scope.spawn(work)).collect();
        let mut all = BTreeMap::<&str, usize>::new();
        for thread in threads {
            for (name, count) in
                thread.join().unwrap_or_else(|_| panic!("replay with TRIREME_DAMAGE_SEED={seed}"))
            {
                *all.entry(name).or_default() += count;
            }
        }
        all
    });
    eprintln!("{faults} faults in {} files: {counts:?}", victims.len());
    // Faults that hit nothing would prove nothing.
    assert!(counts.get("detected").is_some_and(|detected| *detected > faults / 3), "{counts:?}");
}

#[test]
fn a_thousand_faults_are_detected_or_harmless() {
    run(FAULTS);
}

#[test]
fn the_error_of_a_damaged_block_names_its_table() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().join("state");
    fill_state(&root, &directory.path().join("checkpoint"));
    let mut tables = Vec::new();
    files(&root, &mut tables);
    tables.retain(|path| path.extension().is_some_and(|it| it == "sst"));
    let table = tables.into_iter().max_by_key(|path| path.metadata().unwrap().len()).unwrap();
    let mut bytes = fs::read(&table).unwrap();
    bytes[10] ^= 1;
    fs::write(&table, bytes).unwrap();

    let error = StateStore::open(&root, Arc::new(TestKeyring)).err().unwrap();
    assert_eq!(raft_log::Error::damaged_table_in(&error.into()), Some(table));
}
