//! The memory that applying, writing, watching and loading take beside the state, as the allocator
//! counts it.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::path::Path;
use std::sync::Arc;

use raft_log::{LastApplied, StateStore};
use raft_state::store::PastRead;
use raft_state::txn::{Delete, Op, OpResponses, Put, RangeRead, Sort};
use raft_state::{
    Action, ApplyResult, ClusterSetting, Command, CommandId, Expect, History, KeyRange,
    ObjectCommand, Outcome, Payload, Refusal, RevisionKey, SequencedCommand, State, StateDelta,
    Transaction, Txn, WatchCache,
};
use tests_solo::TestKeyring;

/// Keys of a kilobyte: they overflow the version index and the rings of the smallest master.
const KEYS: usize = 20_000;
const LEASE: i64 = 7;

thread_local! {
    static LIVE_BYTES: Cell<isize> = const { Cell::new(0) };
    static PEAK_BYTES: Cell<isize> = const { Cell::new(0) };
}

/// Counts for each thread, because tests run side by side.
struct CountingAllocator;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

// SAFETY: it passes every call on unchanged, and its counters do not allocate.
#[expect(unsafe_code, reason = "an allocator")]
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        LIVE_BYTES.set(LIVE_BYTES.get() + layout.size().cast_signed());
        PEAK_BYTES.set(PEAK_BYTES.get().max(LIVE_BYTES.get()));
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        LIVE_BYTES.set(LIVE_BYTES.get() - layout.size().cast_signed());
        unsafe { System.dealloc(pointer, layout) }
    }
}

fn assert_peak_below<T>(mib: isize, work: impl FnOnce() -> T) -> T {
    let before = LIVE_BYTES.get();
    PEAK_BYTES.set(before);
    let result = work();
    let peak = PEAK_BYTES.get() - before;
    assert!(peak < mib << 20, "{peak} bytes, at most {mib} MiB");
    result
}

struct Member {
    store: Arc<StateStore>,
    state: State,
    cache: Arc<WatchCache>,
    index: u64,
}

impl Member {
    fn open(root: &Path) -> Self {
        let (store, state, applied) = StateStore::open(root, Arc::new(TestKeyring)).unwrap();
        let store = Arc::new(store);
        let cache = WatchCache::new(state.snapshot(), store.clone(), Arc::new(TestKeyring));
        Self { store, state, cache, index: applied.index }
    }

    fn filled(root: &Path, keys: usize) -> Self {
        let mut member = Self::open(root);
        member.run(ClusterSetting::VoterMemory.command(256 << 20));
        member.run(Command::LeaseGrant { id: LEASE, ttl_s: 60 });
        for first in (0..keys).step_by(50) {
            member.run(txn((first..first + 50).map(|number| put(&key(number))).collect()));
        }
        member
    }

    fn apply(&mut self, command: Command, is_awaited: bool) -> ApplyResult {
        self.index += 1;
        let id = CommandId { boot: 1, sequence: self.index };
        self.state
            .apply_for(&[SequencedCommand { id, low_water: self.index - 1, command }], &|_| {
                is_awaited
            })
    }

    fn write(&self, delta: &StateDelta) {
        self.store
            .write(delta, &LastApplied { index: self.index, ..LastApplied::default() })
            .unwrap();
    }

    fn run(&mut self, command: Command) -> Outcome {
        let mut applied = self.apply(command, true);
        self.write(&applied.delta);
        self.cache.publish(self.state.snapshot(), applied.take_events());
        applied.outcomes.remove(0)
    }

    fn restart(self, root: &Path) -> Self {
        self.store.flush().unwrap();
        drop(self);
        Self::open(root)
    }
}

fn key(number: usize) -> String {
    format!("/jobs/{number:06}/{}", "k".repeat(1000))
}

fn put(key: &str) -> Op {
    let value = Some(vec![1; 500].into());
    Op::Put(Put { key: key.to_owned().into(), value, lease: Some(LEASE), want_previous: false })
}

fn jobs() -> KeyRange {
    KeyRange::prefix("/jobs/".into())
}

fn delete_jobs() -> Op {
    Op::Delete(Delete { keys: jobs(), want_previous: true })
}

fn txn(then: Vec<Op>) -> Command {
    Command::EtcdTxn(Txn { then, ..Txn::default() })
}

#[tokio::test]
async fn deleting_everything_takes_bounded_memory() {
    for command in [txn(vec![delete_jobs()]), Command::LeaseRevoke { id: LEASE }] {
        let root = tempfile::tempdir().unwrap();
        let mut member = Member::filled(root.path(), KEYS);
        let before = member.state.snapshot();
        // The index has 8 MiB and the ring 4 MiB. The keys and values have 29 MiB.
        assert_peak_below(13, || member.run(command));
        assert_eq!(member.state.snapshot().revision(), before.revision() + 1);
        assert!(member.state.size_bytes() < 1000);

        for _ in 0..2 {
            let past =
                member.cache.read_past(&PastRead::of(jobs(), before.revision())).await.unwrap();
            assert!(
                past.snapshot.between(&jobs()).eq(before.between(&jobs())),
                "the index has dropped these keys"
            );
            member = member.restart(root.path());
        }
    }
}

#[tokio::test]
async fn a_watch_takes_a_large_revision_in_parts() {
    let root = tempfile::tempdir().unwrap();
    let mut member = Member::filled(root.path(), 3000);
    let start = member.state.snapshot().revision();
    member.run(txn(vec![put("before")]));
    member.run(txn(vec![put("first"), delete_jobs(), put("last")]));
    member.run(txn(vec![put("after")]));
    let large =
        ["first".to_owned()].into_iter().chain((0..3000).map(key)).chain(["last".to_owned()]);
    let mut all = vec![(start + 1, 0, "before".to_owned())];
    all.extend(large.zip(0..).map(|(key, sub)| (start + 2, sub, key)));
    all.push((start + 3, 0, "after".to_owned()));

    for prefix in ["", "first", "last", "/jobs/001", "none"] {
        let mut expected = all.iter().filter(|(.., key)| key.starts_with(prefix)).peekable();
        let mut cursor = member.cache.watch(prefix.as_bytes(), start).unwrap();
        let mut progress = start;
        while progress < start + 3 {
            let batch = cursor.next(100).await.unwrap();
            assert!(batch.events.len() < 500);
            for event in &batch.events {
                let key = String::from_utf8_lossy(&event.entry.key).into_owned();
                assert_eq!(Some(&(event.revision, event.entry.sub, key)), expected.next());
            }
            progress = batch.progress;
            assert!(expected.peek().is_none_or(|(revision, ..)| *revision > progress), "{prefix}");
        }
    }
}

#[tokio::test]
async fn a_watch_from_disk_pauses_at_the_end_of_each_large_transaction() {
    let root = tempfile::tempdir().unwrap();
    let mut member = Member::open(root.path());
    let mut ends = Vec::new();
    for number in 0..4 {
        let object = |part| {
            let json = format!(r#"{{"metadata":{{"name":"{}"}}}}"#, "x".repeat(400_000)).into();
            let action = Action::Put(Payload::Object { json, splice_at: 13 });
            let key = format!("/registry/a/b/{number}-{part}").into();
            ObjectCommand { key, epoch: None, expect: Expect::Absent, action }
        };
        let objects = (0..7).map(object).collect();
        member.run(Command::Transaction(Box::new(Transaction { objects, ..Default::default() })));
        ends.push(member.state.snapshot().revision());
    }

    let member = member.restart(root.path());
    let mut cursor = member.cache.watch(b"/registry/a/b/", 1).unwrap();
    let mut pauses = Vec::new();
    while pauses.last() != ends.last() {
        let batch = cursor.next(100).await.unwrap();
        assert!(batch.events.len() < 7, "a batch is a copy");
        if !batch.is_within_transaction {
            pauses.push(batch.progress);
        }
    }
    assert_eq!(pauses, ends);
}

#[tokio::test]
async fn a_refused_or_interrupted_bulk_deletion_changes_nothing() {
    let root = tempfile::tempdir().unwrap();
    let mut member = Member::filled(root.path(), 3000);
    let before = member.state.snapshot();
    assert_eq!(
        member.run(txn(vec![delete_jobs(), put(&key(9))])),
        Outcome::Refused(Refusal::DuplicateKey)
    );
    assert_eq!(member.state.snapshot().scalars(), before.scalars());
    assert_eq!(member.state.snapshot().attached(LEASE).count(), 3000);

    // A crash before the last batch leaves the tombstones with the earlier scalars.
    let bulk_deletions = member.apply(txn(vec![delete_jobs()]), true).delta.bulk_deletions;
    assert_eq!(bulk_deletions.len(), 1);
    member.write(&StateDelta {
        bulk_deletions,
        scalars: *before.scalars(),
        ..StateDelta::default()
    });
    let next = RevisionKey::after(before.revision());
    assert!(member.store.keys(next, 10).await.unwrap().changes().is_empty());
    let mut member = member.restart(root.path());
    assert!(member.state.snapshot().between(&jobs()).eq(before.between(&jobs())));
    member.run(txn(vec![put("other")]));
    assert_eq!(member.store.keys(next, 10).await.unwrap().changes().len(), 1);
}

#[test]
fn many_ranges_in_a_transaction_take_bounded_memory() {
    let root = tempfile::tempdir().unwrap();
    let mut member = Member::filled(root.path(), 3000);
    let whole = RangeRead::of(jobs());
    let last = RangeRead {
        limit: 1,
        sort: Sort { is_descending: true, ..Sort::default() },
        ..whole.clone()
    };
    for (read, count, is_awaited, mib, has_responses) in [
        (&last, 100, true, 1, true),
        (&whole, 1000, false, 1, false),
        (&whole, 1000, true, 9, false),
        (&whole, 2, true, 1, true),
    ] {
        let command = txn([vec![Op::Range(read.clone()); count], vec![put("other")]].concat());
        let applied = assert_peak_below(mib, || member.apply(command, is_awaited));
        let Outcome::Txn { responses: OpResponses(responses), .. } = &applied.outcomes[0] else {
            panic!("refused")
        };
        assert_eq!((responses.is_some(), applied.events.len()), (has_responses, 1));
    }
}

#[test]
fn a_received_checkpoint_shares_the_unchanged_entries() {
    let root = tempfile::tempdir().unwrap();
    let mut member = Member::filled(root.path(), 50);
    let received = root.path().join("received");
    member.store.checkpoint(&received).unwrap();
    member.run(txn(vec![put(&key(0))]));
    member.store.share_entries_with(Arc::downgrade(&member.cache));

    let loaded = member
        .store
        .verify_beside(&received, Arc::new(TestKeyring))
        .unwrap()
        .into_state()
        .0
        .snapshot();
    let live = member.state.snapshot();
    let pairs = loaded.between(&jobs()).zip(live.between(&jobs()));
    assert_eq!(pairs.filter(|(loaded, live)| Arc::ptr_eq(loaded, live)).count(), 49);
}
