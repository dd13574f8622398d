//! The applied state on disk: restarts, checkpoints, history, encryption.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use raft_log::{DataDirectory, Error, LastApplied, StateStore, VerifiedCheckpoint};
use raft_state::object_history::{HistoryReader, HistoryTable, PastVersion, Scope};
use raft_state::store::PastRead;
use raft_state::txn::{Op, Put};
use raft_state::{
    Action, Command, CommandId, Expect, HistoryCommand, KeyRange, Keyring, ObjectCommand, Outcome,
    Payload, RevisionKey, SequencedCommand, Snapshot, State, Txn, WatchCache,
};
use tests_solo::TestKeyring;

use crate::history::changes;

const SECRET: &str = "correct-horse-battery-staple";

struct World {
    store: StateStore,
    state: State,
    index: u64,
    /// Whether compactions delete versions; else they are interrupted before.
    deletes: bool,
}

impl World {
    fn open(root: &Path) -> (Self, LastApplied) {
        let (store, state, applied) = StateStore::open(root, Arc::new(TestKeyring)).unwrap();
        (Self { store, state, index: applied.index, deletes: true }, applied)
    }

    fn run(&mut self, command: Command) -> Outcome {
        self.run_as(self.index + 1, command)
    }

    fn run_as(&mut self, sequence: u64, command: Command) -> Outcome {
        self.index += 1;
        let id = CommandId { boot: 3, sequence };
        let applied = self.state.apply(&[SequencedCommand {
            id,
            low_water: sequence.saturating_sub(2),
            command,
        }]);
        let mark = LastApplied { index: self.index, log_id: vec![1, 2], membership: vec![3] };
        self.store.write(&applied.delta, &mark).unwrap();
        if let Some((_, to)) = applied.delta.compacted
            && self.deletes
        {
            self.store.compact(to).unwrap();
        }
        applied.outcomes.into_iter().next().unwrap()
    }

    fn delete(&mut self, name: &str) {
        let key = Bytes::from(format!("/registry/core/secrets/default/{name}"));
        let action = Action::Delete;
        self.run(Command::Object(ObjectCommand { key, epoch: None, expect: Expect::Any, action }));
    }

    fn put(&mut self, name: &str, payload: Payload) {
        let key = Bytes::from(format!("/registry/core/secrets/default/{name}"));
        let action = Action::Put(payload);
        self.run(Command::Object(ObjectCommand { key, epoch: None, expect: Expect::Any, action }));
    }

    fn live(&self) -> Vec<(Bytes, Bytes)> {
        self.state.snapshot().range(b"", None).map(|e| (e.key_bytes(), e.bytes())).collect()
    }
}

fn plain(text: &str) -> Payload {
    Payload::Object {
        json: Bytes::from(format!(r#"{{"metadata":{{"name":"{text}"}}}}"#)),
        splice_at: 13,
    }
}

fn fill(world: &mut World) {
    for number in 0..40 {
        world.put(&(number % 7).to_string(), plain(&number.to_string()));
    }
    let json = format!(r#"{{"metadata":{{"name":"s"}},"data":"{SECRET}"}}"#);
    world.put("sealed", TestKeyring.seal(b"", json.as_bytes(), 13));
}

#[test]
fn a_reopened_state_is_that_of_a_flushed_index() {
    let directory = tempfile::tempdir().unwrap();
    let (mut world, applied) = World::open(directory.path());
    assert_eq!(applied, LastApplied::default());
    fill(&mut world);
    world.store.flush().unwrap();
    let (live, hash, index) = (world.live(), world.state.state_hash(), world.index);
    world.put("later", plain("lost with the process"));
    drop(world);
    let (world, applied) = World::open(directory.path());
    // RocksDB may have flushed more on its own; never a mixture, as the hash at opening has shown.
    assert!(applied.index >= index);
    if applied.index == index {
        assert_eq!((world.live(), world.state.state_hash()), (live, hash));
    }
    assert_eq!(applied.membership, vec![3]);
}

#[test]
fn a_retry_is_known_after_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let (mut world, _) = World::open(directory.path());
    fill(&mut world);
    world.store.flush().unwrap();
    drop(world);
    let (mut world, applied) = World::open(directory.path());
    let revision = world.state.snapshot().revision();
    // The last command again.
    let retried = world.run_as(applied.index, Command::OpenEpoch { holder: 1 });
    assert_eq!(retried, Outcome::Done { revision });
    // Long forgotten.
    assert!(matches!(world.run_as(5, Command::OpenEpoch { holder: 1 }), Outcome::Refused(_)));
}

/// The outcomes of an entry share one record: some of them can be dropped while others are kept.
#[test]
fn outcomes_of_one_entry_are_dropped_one_by_one() {
    let directory = tempfile::tempdir().unwrap();
    let (mut world, _) = World::open(directory.path());
    let command = Command::OpenEpoch { holder: 1 };
    let stamp = |boot: u64, sequence: u64, low_water: u64| SequencedCommand {
        id: CommandId { boot, sequence },
        low_water,
        command: command.clone(),
    };
    let apply = |world: &mut World, commands: &[SequencedCommand]| {
        world.index += 1;
        let applied = world.state.apply(commands);
        let mark = LastApplied { index: world.index, log_id: vec![1], membership: vec![2] };
        world.store.write(&applied.delta, &mark).unwrap();
        applied.outcomes
    };
    // Two boots in turns, the later of them first.
    let first: Vec<SequencedCommand> =
        (1..=4).flat_map(|n| [stamp(9, n, 0), stamp(4, n, 0)]).collect();
    let outcomes = apply(&mut world, &first);
    apply(&mut world, &[stamp(9, 6, 2), stamp(9, 5, 2), stamp(4, 5, 4)]);
    world.store.flush().unwrap();
    drop(world);
    let (mut world, _) = World::open(directory.path());
    let unknown = Outcome::Refused(raft_state::Refusal::OutcomeUnknown);
    let again = |world: &mut World, boot: u64, sequence: u64| {
        let low_water = if boot == 9 { 2 } else { 4 };
        apply(world, &[stamp(boot, sequence, low_water)]).remove(0)
    };
    let check =
        |found: Outcome, expected: &Outcome, what: &str| assert_eq!(found, *expected, "{what}");
    check(again(&mut world, 9, 2), &unknown, "below the mark, in a record that goes on above it");
    check(again(&mut world, 9, 3), &outcomes[4], "above the mark");
    check(again(&mut world, 4, 4), &unknown, "the whole record is below the mark");
    let epoch = world.state.snapshot().epoch();
    again(&mut world, 9, 5);
    again(&mut world, 4, 5);
    assert_eq!(world.state.snapshot().epoch(), epoch, "nothing ran twice");
}

fn examined(received: &Path) -> VerifiedCheckpoint {
    StateStore::verify(received, Arc::new(TestKeyring)).unwrap()
}

#[test]
fn inspecting_a_checkpoint_finds_each_missing_or_short_table() {
    let directory = tempfile::tempdir().unwrap();
    let (mut world, _) = World::open(&directory.path().join("state"));
    for number in 0..8 {
        world.put(&format!("key-{number}"), plain("value"));
        world.store.flush().unwrap();
    }
    let (checkpoint, aside) = (directory.path().join("checkpoint"), directory.path().join("aside"));
    world.store.checkpoint(&checkpoint).unwrap();
    let files = std::fs::read_dir(&checkpoint).unwrap().map(|file| file.unwrap().path());
    let tables: Vec<_> =
        files.filter(|file| file.extension().is_some_and(|it| it == "sst")).collect();
    assert!(tables.len() >= 8, "{tables:?}");
    for table in tables {
        std::fs::rename(&table, &aside).unwrap();
        assert!(StateStore::inspect(&checkpoint).is_err(), "{table:?} is missing");
        std::fs::write(&table, "short").unwrap();
        assert!(StateStore::inspect(&checkpoint).is_err(), "{table:?} is short");
        std::fs::rename(&aside, &table).unwrap();
        assert_eq!(StateStore::inspect(&checkpoint).unwrap().index, world.index);
    }
}

#[test]
fn a_checkpoint_is_installed_in_one_step() {
    let (from, to) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (mut world, _) = World::open(from.path());
    fill(&mut world);
    let received = to.path().join("received");
    let applied = world.store.checkpoint(&received).unwrap();
    assert_eq!(
        (applied.index, StateStore::inspect(&received).unwrap()),
        (world.index, applied.clone())
    );
    let (live, hash) = (world.live(), world.state.state_hash());
    world.put("later", plain("not in the checkpoint"));

    let root = to.path().join("state");
    let (other, _) = World::open(&root);
    let (state, installed) = other.store.install(&received, examined(&received)).unwrap();
    assert_eq!((installed, state.state_hash()), (applied.clone(), hash));
    drop(other);
    let (again, mark) = World::open(&root);
    assert_eq!((again.live(), mark), (live, applied));
}

#[tokio::test]
async fn history_reaches_down_to_the_compaction_floor() {
    let directory = tempfile::tempdir().unwrap();
    let (mut world, _) = World::open(directory.path());
    fill(&mut world);
    let page = changes(&world.store, RevisionKey::after(10), 5).await.unwrap();
    assert_eq!(page.iter().map(|s| s.at.revision).collect::<Vec<_>>(), [11, 12, 13, 14, 15]);
    assert!(page.iter().all(|stored| stored.event(&TestKeyring).is_some()));
    world.run(Command::Compact { revision: 30 });
    let live = world.live();
    assert!(
        changes(&world.store, RevisionKey::after(30), 3)
            .await
            .unwrap()
            .iter()
            .all(|stored| stored.event(&TestKeyring).is_some())
    );
    world.store.flush().unwrap();
    drop(world);
    assert_eq!(World::open(directory.path()).0.live(), live);
}

#[tokio::test]
async fn a_deletion_at_the_floor_is_kept_until_the_next_compaction() {
    let directory = tempfile::tempdir().unwrap();
    let (mut world, _) = World::open(directory.path());
    world.put("a", plain("first"));
    world.delete("a");
    world.put("b", plain("other"));
    world.run(Command::Compact { revision: 3 });
    let page = changes(&world.store, RevisionKey::after(2), 10).await.unwrap();
    assert_eq!(page.iter().map(|stored| stored.at.revision).collect::<Vec<_>>(), [3, 4]);
    assert!(page[0].event(&TestKeyring).is_none(), "the version before is compacted");
    let event = page[0].event_without_previous(&TestKeyring).unwrap();
    assert!(event.deleted && event.entry.key.ends_with(b"/a") && event.previous.is_none());
    let live = world.live();
    world.store.flush().unwrap();
    drop(world);
    let (mut world, _) = World::open(directory.path());
    assert_eq!(world.live(), live);
    world.run(Command::Compact { revision: 4 });
    assert_eq!(changes(&world.store, RevisionKey::after(0), 10).await.unwrap().len(), 1);
}

#[test]
fn a_sealed_value_is_in_no_file() {
    let directory = tempfile::tempdir().unwrap();
    let (mut world, _) = World::open(directory.path());
    fill(&mut world);
    world.store.flush().unwrap();
    assert!(world.live().iter().any(|(_, value)| String::from_utf8_lossy(value).contains(SECRET)));
    let mut directories = vec![directory.path().to_owned()];
    while let Some(path) = directories.pop() {
        for entry in std::fs::read_dir(path).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                directories.push(path);
                continue;
            }
            let bytes = std::fs::read(&path).unwrap();
            assert!(
                !bytes.windows(SECRET.len()).any(|w| w == SECRET.as_bytes()),
                "{}",
                path.display()
            );
        }
    }
}

#[test]
fn a_directory_in_use_names_who_uses_it() {
    let directory = tempfile::tempdir().unwrap();
    let held = DataDirectory::lock(directory.path()).unwrap();
    let error = DataDirectory::lock(held.path()).unwrap_err();
    assert!(matches!(&error, Error::InUse { pid, .. } if *pid == std::process::id()), "{error}");
    drop(held);
    assert!(DataDirectory::lock(directory.path()).is_ok());
}

#[tokio::test]
async fn transactions_and_leases_survive_a_restart() {
    let directory = tempfile::tempdir().unwrap();
    let (mut world, _) = World::open(directory.path());
    world.run(Command::LeaseGrant { id: 5, ttl_s: 60 });
    world.run(Command::LeaseGrant { id: 6, ttl_s: 60 });
    world.run(Command::LeaseRevoke { id: 6 });
    let put = |name: &'static str, lease| {
        let (key, value) = (Bytes::from_static(name.as_bytes()), Some(Bytes::from_static(b"v")));
        Op::Put(Put { key, value, lease: Some(lease), want_previous: false })
    };
    let txn = |then| Command::EtcdTxn(Txn { then, ..Txn::default() });
    world.run(txn(vec![put("a", 5), put("b", 0), put("c", 5)]));
    world.run(txn(vec![put("b", 0), put("a", 0)]));
    world.store.flush().unwrap();
    let (live, hash) = (world.live(), world.state.state_hash());
    drop(world);
    let (mut world, _) = World::open(directory.path());
    let snapshot = world.state.snapshot();
    assert_eq!((world.live(), world.state.state_hash()), (live, hash));
    assert_eq!(snapshot.leases().keys().copied().collect::<Vec<_>>(), [5]);
    assert_eq!(snapshot.attached(5).collect::<Vec<_>>(), ["c"]);
    // A page holds whole revisions, with the versions before.
    let page = changes(&world.store, RevisionKey::after(1), 1).await.unwrap();
    assert_eq!(
        page.iter().map(|s| (s.at.revision, s.at.sub)).collect::<Vec<_>>(),
        [(2, 0), (2, 1), (2, 2)]
    );
    let page = changes(&world.store, RevisionKey::after(2), 10).await.unwrap();
    assert!(page.iter().all(|stored| stored.previous.is_some()));
    // The keys of a lease go at one revision, after a restart too.
    assert_eq!(
        world.run(Command::LeaseRevoke { id: 5 }),
        Outcome::LeaseEnded { revision: 4, deleted: 1 }
    );
}

/// Versions that an interrupted compaction leaves behind must not outlive a later deletion of their
/// key.
#[test]
fn an_interrupted_compaction_revives_no_deleted_key() {
    let directory = tempfile::tempdir().unwrap();
    let (mut world, _) = World::open(directory.path());
    world.put("a", plain("first"));
    world.put("a", plain("second"));
    let floor = world.state.snapshot().revision();
    world.deletes = false;
    world.run(Command::Compact { revision: floor });
    world.store.flush().unwrap();
    drop(world);

    let (mut world, _) = World::open(directory.path());
    world.delete("a");
    world.put("b", plain("other"));
    let floor = world.state.snapshot().revision();
    world.run(Command::Compact { revision: floor });
    let live = world.live();
    world.store.flush().unwrap();
    drop(world);

    let (world, _) = World::open(directory.path());
    assert_eq!(world.live(), live);
    assert_eq!(live.len(), 1);
}

#[test]
fn a_damaged_name_of_the_state_is_an_error() {
    let directory = tempfile::tempdir().unwrap();
    let (mut world, _) = World::open(directory.path());
    fill(&mut world);
    let received = directory.path().join("received");
    world.store.checkpoint(&received).unwrap();
    world.store.install(&received, examined(&received)).unwrap();
    drop(world);
    let current = directory.path().join("current");
    let right = std::fs::read_to_string(&current).unwrap();
    assert!(right.starts_with('1'), "{right}");
    let check = |text: Option<&str>| {
        match text {
            Some(text) => std::fs::write(&current, text).unwrap(),
            None => std::fs::remove_file(&current).unwrap(),
        }
        let opened = StateStore::open(directory.path(), Arc::new(TestKeyring));
        assert!(directory.path().join("state-1").exists(), "{text:?} took the state away");
        assert!(matches!(opened, Err(Error::Damaged { .. })), "{text:?}");
    };
    // A flipped bit makes a 3 of a 1.
    check(Some(&right.replacen('1', "3", 1)));
    check(Some("3 "));
    check(Some(""));
    check(None);
    std::fs::write(&current, right).unwrap();
    assert!(StateStore::open(directory.path(), Arc::new(TestKeyring)).is_ok());
}

impl World {
    fn keep_history(&mut self) {
        self.run(Command::History(HistoryCommand::Keep { time_ms: 1, excluded: Vec::new() }));
    }

    fn read_history<T>(&self, work: impl Fn(&mut HistoryReader<'_>) -> T) -> T {
        let (live, mut result) = (self.state.snapshot(), None);
        self.store
            .read(&mut |rows| result = Some(work(&mut HistoryReader::new(rows, &live).unwrap())));
        result.unwrap()
    }

    /// As [`World::live`], at a past revision.
    fn past(&self, revision: u64) -> Vec<(Bytes, Bytes)> {
        self.read_history(|reader| {
            assert!(reader.is_whole() && reader.coverage().floor <= revision);
            let (mut found, mut after) = (Vec::new(), None);
            while let Some(key) =
                reader.next_key(b"/registry/core/secrets/", after.as_deref()).unwrap()
            {
                if let PastVersion::Present(entry) =
                    reader.version_at(&key, revision, &TestKeyring).unwrap()
                {
                    found.push((key.clone(), entry.bytes()));
                }
                after = Some(key);
            }
            found
        })
    }
}

/// Whether a table under a directory holds a text that does not compress.
fn tables_hold(directory: &Path, text: &str) -> bool {
    let tables = std::fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let mut tables = tables.filter(|path| path.extension().is_some_and(|end| end == "sst"));
    tables.any(|path| {
        std::fs::read(path).unwrap().windows(text.len()).any(|window| window == text.as_bytes())
    })
}

#[test]
fn the_past_survives_compaction_restart_and_snapshot() {
    let directory = tempfile::tempdir().unwrap();
    let (mut world, _) = World::open(&directory.path().join("a"));
    fill(&mut world);
    world.keep_history();
    let mut seen = Vec::new();
    // Names of which one begins with another, and with the byte that ends a name in the index.
    for (number, name) in
        ["1", "10", "1\0", "sealed", "1\0\0\0\0\0\0\0\0x"].iter().cycle().take(60).enumerate()
    {
        seen.push((world.state.snapshot().revision(), world.live()));
        match number % 7 {
            6 => world.delete(name),
            _ => world.put(name, plain(&number.to_string())),
        }
    }
    let revision = world.state.snapshot().revision();
    world.run(Command::Compact { revision });
    let check = |world: &World, from: usize| {
        for (revision, live) in &seen[from..] {
            assert_eq!(world.past(*revision), *live, "at revision {revision}");
        }
    };
    check(&world, 0);
    world.run(Command::History(HistoryCommand::Prune { through: seen[30].0, time_ms: 1 }));
    world.store.prune_history(true).unwrap();
    let sent = directory.path().join("sent");
    world.store.checkpoint(&sent).unwrap();
    drop(world);
    let (world, _) = World::open(&directory.path().join("a"));
    check(&world, 30);
    assert!(world.read_history(|reader| reader.stored_change(seen[30].0).is_err()), "pruned");

    let (mut other, _) = World::open(&directory.path().join("b"));
    let verified = StateStore::verify(&sent, Arc::new(TestKeyring)).unwrap();
    (other.state, _) = other.store.install(&sent, verified).unwrap();
    check(&other, 30);
}

#[test]
fn expired_changes_leave_the_disk_once_the_floor_is_on_it_and_small_files_are_merged() {
    let directory = tempfile::tempdir().unwrap();
    let (mut world, _) = World::open(directory.path());
    let files = world.store.directory().unwrap();
    let tables = || {
        std::fs::read_dir(&files)
            .unwrap()
            .filter(|file| file.as_ref().unwrap().file_name().to_str().unwrap().ends_with(".sst"))
            .count()
    };
    world.keep_history();
    for number in 0..80 {
        world.put("1", plain(&number.to_string()));
        world.store.flush().unwrap();
    }
    let (before, through) = (tables(), world.state.snapshot().revision());
    world.store.prune_history(false).unwrap();
    assert!(tables() + 40 < before, "{} of {before} files are left", tables());

    let live = world.live();
    world.put("2", plain("later"));
    world.run(Command::History(HistoryCommand::Prune { through, time_ms: 1 }));
    world.store.prune_history(false).unwrap();
    assert!(
        world.read_history(|reader| reader.stored_change(through).is_ok()),
        "a crash would lower the floor"
    );
    world.store.flush().unwrap();
    world.store.prune_history(false).unwrap();
    assert!(world.read_history(|reader| reader.stored_change(through).is_err()));
    assert_eq!(world.past(through), live);
}

#[test]
fn past_secrets_stay_encrypted_and_a_purge_leaves_the_files() {
    const PURGED: &str = "Qz7pK2vX9wLm4RtY8nBc";
    let directory = tempfile::tempdir().unwrap();
    let (mut world, _) = World::open(directory.path());
    world.keep_history();
    world.put("plain", plain(PURGED));
    fill(&mut world);
    let before = world.live();
    let revision = world.state.snapshot().revision();
    world.delete("sealed");
    world.delete("plain");
    // Before the first flush, so that only the history brings the old versions to the disk.
    world.run(Command::Compact { revision: revision + 2 });
    world.store.flush().unwrap();
    let files = world.store.directory().unwrap();
    assert_eq!(world.past(revision), before);
    assert!(tables_hold(&files, PURGED) && !tables_hold(&files, SECRET));

    let key = Bytes::from("/registry/core/secrets/default/plain");
    world.run(Command::History(HistoryCommand::Purge { key, revisions: vec![2, revision + 2] }));
    world.store.prune_history(true).unwrap();
    assert_eq!(world.past(revision).len(), before.len() - 1);
    assert!(!tables_hold(&files, PURGED));
}

#[test]
fn history_begins_again_after_a_build_without_it() {
    let directory = tempfile::tempdir().unwrap();
    let (mut world, _) = World::open(directory.path());
    world.keep_history();
    fill(&mut world);
    // An older build applies an entry.
    let key = Bytes::from("/registry/core/secrets/default/1");
    let command = Command::Object(ObjectCommand {
        key,
        epoch: None,
        expect: Expect::Any,
        action: Action::Delete,
    });
    let id = CommandId { boot: 4, sequence: 1 };
    let mut delta = world.state.apply(&[SequencedCommand { id, low_water: 0, command }]).delta;
    delta.history = Default::default();
    world
        .store
        .write(&delta, &LastApplied { index: world.index + 1, ..LastApplied::default() })
        .unwrap();
    world.store.flush().unwrap();
    drop(world);

    let (mut world, _) = World::open(directory.path());
    let (revision, live) = (world.state.snapshot().revision(), world.live());
    assert!(!world.read_history(|reader| reader.is_whole()));
    world.delete("2");
    let coverage = world.read_history(|reader| reader.coverage().clone());
    assert_eq!((coverage.floor, coverage.has_gap), (revision, true));
    assert_eq!(
        world.read_history(|reader| reader
            .next_change(Scope::Cluster, 0)
            .unwrap()
            .unwrap()
            .revision),
        revision + 1
    );
    assert_eq!(world.past(revision), live);
}

#[test]
fn a_start_loads_many_stretches_in_the_order_of_their_revisions() {
    let directory = tempfile::tempdir().unwrap();
    let (mut world, _) = World::open(directory.path());
    for round in 0..9_u8 {
        // Each table changes keys of the earlier ones, and is more than one batch.
        for number in (0..60).step_by(usize::from(round % 3) + 1) {
            world.put(&number.to_string(), Payload::Opaque(vec![round; 20_000].into()));
        }
        world.delete(&(round * 6 + 1).to_string());
        world.store.flush().unwrap();
    }
    let live = world.live();
    drop(world);
    assert!(World::open(directory.path()).0.live() == live);
}

#[tokio::test]
async fn old_revisions_are_read_by_range_and_limit() {
    const FLOOR: u64 = 60;
    let directory = tempfile::tempdir().unwrap();
    let (mut world, _) = World::open(directory.path());
    let mut states = Vec::new();
    for step in 0..400 {
        // Key 0 is never deleted, and the others often are.
        let name = if step % 2 == 0 { 0 } else { step % 7 };
        if name != 0 && step % 11 < 4 {
            world.delete(&name.to_string());
        } else {
            world.put(&name.to_string(), plain(&step.to_string()));
        }
        states.push(world.state.snapshot());
        // One half of the index is built by loading, the other by applying.
        if step == 200 {
            world.store.flush().unwrap();
            drop(world);
            world = World::open(directory.path()).0;
        }
    }
    world.run(Command::Compact { revision: FLOOR });
    let latest = world.state.snapshot();
    // Apply is ahead of what readers see.
    world.delete("0");
    let cache = WatchCache::new(latest.clone(), Arc::new(world.store), Arc::new(TestKeyring));
    let key = |name: u8| Bytes::from(format!("/registry/core/secrets/default/{name}"));
    let reads = [
        (KeyRange::ALL, usize::MAX),
        (KeyRange::ALL, 0),
        (KeyRange::one(key(3)), 1),
        (KeyRange::etcd(key(1), key(6)), 2),
        (KeyRange::etcd(key(6), key(1)), 2),
    ];
    for state in
        states.iter().filter(|state| (FLOOR..latest.revision()).contains(&state.revision()))
    {
        for (keys, limit) in &reads {
            let read = PastRead { limit: *limit, ..PastRead::of(keys.clone(), state.revision()) };
            let past = cache.read_past(&read).await.unwrap();
            let values = |of: &Snapshot| {
                of.between(keys).take(*limit).map(|entry| entry.bytes()).collect::<Vec<_>>()
            };
            assert_eq!(values(&past.snapshot), values(state), "{read:?}");
            assert_eq!(past.count, Some(state.between(keys).count()), "{read:?}");
            if *limit < usize::MAX {
                assert!(
                    Arc::ptr_eq(past.snapshot.get(&key(0)).unwrap(), latest.get(&key(0)).unwrap()),
                    "{read:?} loads too much"
                );
            }
        }
    }
}
