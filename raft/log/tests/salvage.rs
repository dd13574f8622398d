//! Salvage: whichever bit flips, a state is written again that serves the true past from its loss
//! on, and refuses to serve what is before.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use raft_log::{HeldFiles, LastApplied, Loss, Salvage, StateStore};
use raft_state::history::StoredChange;
use raft_state::object_history::{Change, HistoryReader, HistoryTable, Replaced, Scope};
use raft_state::{
    Action, Command, CommandId, Expect, HistoryCommand, Keyring, ObjectCommand, Payload, Revision,
    RevisionKey, SequencedCommand, State,
};
use tests_solo::TestKeyring;

const WRITES: u64 = 400;
const COMPACTED: Revision = 100;

fn mix(seed: u64) -> u64 {
    let mixed = (seed + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mixed ^ (mixed >> 29)).wrapping_mul(0xbf58_476d_1ce4_e5b9) >> 16
}

/// Text that does not compress, so that a table has many blocks.
fn noise(seed: u64, words: u64) -> String {
    (0..words).map(|word| mix(seed * 100_000 + word).to_string()).collect()
}

struct Member {
    store: StateStore,
    state: State,
    applied: LastApplied,
}

impl Member {
    fn open(root: &Path) -> Result<Self, raft_log::Error> {
        let (store, state, applied) = StateStore::open(root, Arc::new(TestKeyring))?;
        Ok(Self { store, state, applied })
    }

    /// Creates, updates and deletes ConfigMaps and Secrets, with a history and a compaction.
    fn filled(root: &Path) -> Self {
        let mut member = Self::open(root).unwrap();
        member.apply(Command::History(HistoryCommand::Keep { time_ms: 7, excluded: Vec::new() }));
        member.apply(Command::LeaseGrant { id: 9, ttl_s: 60 });
        member.apply(Command::AllocateMemberId);
        for number in 0..WRITES {
            let resource = if mix(number).is_multiple_of(3) { "secrets" } else { "configmaps" };
            let key = format!("/registry/core/{resource}/default/{}", mix(number + WRITES) % 30);
            let json = format!(r#"{{"metadata":{{"name":"n"}},"data":"{}"}}"#, noise(number, 150));
            let action = match resource {
                _ if number % 9 == 8 => Action::Delete,
                "secrets" => Action::Put(TestKeyring.seal(key.as_bytes(), json.as_bytes(), 13)),
                _ => Action::Put(Payload::Object { json: json.into(), splice_at: 13 }),
            };
            member.write(key, action);
            if number % 100 == 99 {
                member.store.flush().unwrap();
            }
            if number == 250 {
                member.apply(Command::Compact { revision: COMPACTED });
                member.store.compact(COMPACTED).unwrap();
            }
        }
        member
    }

    fn write(&mut self, key: String, action: Action) {
        let key = Bytes::from(key);
        self.apply(Command::Object(ObjectCommand {
            key,
            epoch: None,
            expect: Expect::Any,
            action,
        }));
    }

    fn apply(&mut self, command: Command) {
        self.applied.index += 1;
        let id = CommandId { boot: 1, sequence: self.applied.index };
        let low_water = id.sequence.saturating_sub(5);
        let result = self.state.apply(&[SequencedCommand { id, low_water, command }]);
        self.store.write(&result.delta, &self.applied).unwrap();
    }

    /// The changes after a revision.
    async fn versions_after(&self, revision: Revision) -> Option<Vec<StoredChange>> {
        let mut all: Vec<StoredChange> = Vec::new();
        loop {
            let last = all.last().map_or(revision, |last| last.at.revision);
            let page = crate::history::changes(&self.store, RevisionKey::after(last), 100).await?;
            if page.is_empty() {
                return Some(all);
            }
            all.extend(page);
        }
    }

    /// The history of a namespace, which is read through its index.
    fn history(&self) -> Option<Vec<(Change, Replaced)>> {
        let live = self.state.snapshot();
        let mut found = None;
        self.store.read(&mut |rows| {
            let Ok(mut reader) = HistoryReader::new(rows, &live) else { return };
            let mut changes = Vec::new();
            let mut after = 0;
            while let Some(change) =
                reader.next_change(Scope::Namespace(b"default"), after).unwrap()
            {
                after = change.revision;
                changes.push(reader.stored_change(after).unwrap());
            }
            found = Some(changes);
        });
        found
    }
}

fn tables(root: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(root.join("state-0")).unwrap().map(|entry| entry.unwrap().path());
    let mut tables: Vec<_> =
        files.filter(|path| path.extension().is_some_and(|end| end == "sst")).collect();
    tables.sort();
    tables
}

/// Flips one bit of all tables, each byte being equally likely.
fn flip(root: &Path, seed: u64) {
    let size = |path: &PathBuf| fs::metadata(path).unwrap().len();
    let tables = tables(root);
    let mut at = mix(seed) % tables.iter().map(size).sum::<u64>();
    for table in &tables {
        if at < size(table) {
            let mut bytes = fs::read(table).unwrap();
            bytes[usize::try_from(at).unwrap()] ^= 4;
            return fs::write(table, bytes).unwrap();
        }
        at -= size(table);
    }
}

/// Checks a salvaged checkpoint against the true state, before and after the floors are raised.
async fn check(what: &str, checkpoint: &Path, truth: &Member) -> Loss {
    let root = checkpoint.with_file_name("new");
    let aside = checkpoint.with_file_name("aside");
    StateStore::replace_closed(&root, checkpoint, Arc::new(TestKeyring), &aside).expect(what);
    let mut new = Member::open(&root).expect(what);
    assert_eq!(new.state.state_hash(), truth.state.state_hash(), "{what}");
    assert_eq!(new.applied, truth.applied, "{what}");

    let loss = new.store.loss();
    let floor = loss.versions.unwrap_or(COMPACTED);
    assert_eq!(new.versions_after(floor).await, truth.versions_after(floor).await, "{what}");
    if loss.versions.is_some() {
        assert_eq!(new.versions_after(floor - 1).await, None, "{what}");
        let is_reached = floor <= new.state.snapshot().revision();
        new.apply(if is_reached {
            Command::Compact { revision: floor }
        } else {
            Command::BumpRevision { by: 1 }
        });
        new.store.compact(floor).unwrap();
    }

    let mut history = truth.history().unwrap();
    if let Some((through, time_ms)) = loss.history {
        assert_eq!(new.history(), None, "{what}");
        new.apply(Command::History(HistoryCommand::Prune { through, time_ms }));
        history.retain(|(change, _)| change.revision > through);
    }
    assert_eq!(new.history(), Some(history), "{what}");

    let hash = new.state.state_hash();
    new.store.flush().unwrap();
    drop(new);
    let again = Member::open(&root).expect(what);
    assert_eq!((again.state.state_hash(), again.store.loss()), (hash, Loss::default()), "{what}");
    loss
}

#[tokio::test]
async fn a_running_member_loses_no_live_data_and_only_the_past_up_to_the_damage() {
    let truth_directory = tempfile::tempdir().unwrap();
    let truth = Member::filled(truth_directory.path());
    let mut losses = Vec::new();
    for seed in 0..30 {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().join("old");
        let old = Member::filled(&root);
        flip(&root, seed);

        let checkpoint = directory.path().join("checkpoint");
        let from = Salvage::MemoryAndDisk(&old.state.image(), &old.applied);
        old.store.salvage(from, Arc::new(TestKeyring), &checkpoint, u64::MAX).unwrap();
        losses.push(check(&format!("seed {seed}"), &checkpoint, &truth).await);
    }

    let latest = truth.state.snapshot().revision();
    assert!(
        losses.iter().all(|loss| loss.versions.is_none() || loss.history.is_none()),
        "{losses:?}"
    );
    assert!(
        losses.iter().any(|loss| loss.versions.is_some_and(|floor| floor < latest)),
        "{losses:?}"
    );
    assert!(
        losses.iter().any(|loss| loss.history.is_some_and(|(floor, _)| floor < latest)),
        "{losses:?}"
    );
}

#[tokio::test]
async fn memory_alone_has_all_live_data_and_no_past() {
    let directory = tempfile::tempdir().unwrap();
    let old = Member::filled(&directory.path().join("old"));
    let checkpoint = directory.path().join("checkpoint");
    let from = Salvage::Memory(&old.state.image(), &old.applied);
    old.store.salvage(from, Arc::new(TestKeyring), &checkpoint, u64::MAX).unwrap();
    let latest = old.state.snapshot().revision();
    let loss = check("memory", &checkpoint, &old).await;
    assert_eq!(loss, Loss { versions: Some(latest + 1), history: Some((latest, 7)) });
}

#[tokio::test]
async fn a_stopped_member_is_salvaged_unless_live_data_are_damaged() {
    let truth_directory = tempfile::tempdir().unwrap();
    let truth = Member::filled(truth_directory.path());
    let mut salvaged = 0;
    let mut refused = 0;
    for seed in 0..30 {
        let directory = tempfile::tempdir().unwrap();
        let root = directory.path().join("old");
        drop(Member::filled(&root));
        flip(&root, seed);
        let does_open = Member::open(&root).is_ok();

        let checkpoint = directory.path().join("checkpoint");
        match StateStore::salvage_closed(&root, Arc::new(TestKeyring), &checkpoint, u64::MAX) {
            Ok(()) => {
                check(&format!("seed {seed}"), &checkpoint, &truth).await;
                salvaged += u32::from(!does_open);
            }
            Err(error) => {
                assert!(error.is_damage() && !does_open, "seed {seed}: {error}");
                refused += 1;
            }
        }
    }
    assert!(salvaged > 0 && refused > 0, "{salvaged} salvaged, {refused} refused");
}

#[test]
fn tables_outlast_the_opening_of_a_manifest_that_has_lost_them() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().join("state");
    drop(Member::filled(&root));
    let before = tables(&root);
    let name = fs::read_to_string(root.join("state-0/CURRENT")).unwrap();
    let manifest =
        fs::OpenOptions::new().write(true).open(root.join("state-0").join(name.trim())).unwrap();
    manifest.set_len(manifest.metadata().unwrap().len() / 2).unwrap();

    let held = HeldFiles::hold(directory.path());
    drop(Member::open(&root));
    assert!(tables(&root).len() < before.len(), "RocksDB deletes what its manifest lacks");
    drop(held);
    assert!(before.iter().all(|table| table.exists()));
    assert!(!directory.path().join("held").exists());
}

#[test]
fn a_salvage_needs_no_room_for_what_is_compacted() {
    let directory = tempfile::tempdir().unwrap();
    let mut member = Member::open(&directory.path().join("old")).unwrap();
    for seed in 0..40 {
        let put = Action::Put(Payload::Opaque(noise(seed, 20_000).into()));
        member.write("rewritten".to_owned(), put);
    }
    member.store.flush().unwrap();
    let salvage = |member: &Member| {
        let from = Salvage::MemoryAndDisk(&member.state.image(), &member.applied);
        member.store.salvage(from, Arc::new(TestKeyring), &directory.path().join("new"), 2 << 20)
    };

    let refusal = std::io::Error::from(salvage(&member).unwrap_err());
    assert_eq!(refusal.kind(), std::io::ErrorKind::StorageFull, "{refusal}");
    member.apply(Command::Compact { revision: member.state.snapshot().revision() });
    salvage(&member).unwrap();
}

#[test]
fn reclaiming_frees_what_is_compacted_without_a_further_write() {
    let directory = tempfile::tempdir().unwrap();
    let mut member = Member::open(directory.path()).unwrap();
    let put = |seed| Action::Put(Payload::Opaque(noise(seed, 20_000).into()));
    member.write("kept".to_owned(), put(0));
    for seed in 1..40 {
        member.write("rewritten".to_owned(), put(seed));
    }
    member.write("rewritten".to_owned(), Action::Delete);
    member.apply(Command::Compact { revision: member.state.snapshot().revision() });
    member.store.flush().unwrap();

    let bytes = || {
        tables(directory.path()).iter().map(|path| fs::metadata(path).unwrap().len()).sum::<u64>()
    };
    assert!(bytes() > 8 << 20, "{}", bytes());
    assert!(member.store.reclaim_needs_bytes(member.state.size_bytes()).unwrap() < 2 << 20);
    member.store.reclaim().unwrap();
    assert!(bytes() < 1 << 20, "{}", bytes());

    let hash = member.state.state_hash();
    drop(member);
    assert_eq!(Member::open(directory.path()).unwrap().state.state_hash(), hash);
}
