//! What watches and old reads cost on disk, by the versions that they decode and the bytes that
//! they read.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use raft_log::{LastApplied, StateStore};
use raft_state::history::{History, KeyPage, StoredChange, StoredVersion};
use raft_state::object_history::Unreadable;
use raft_state::store::{BoxFuture, Cursor, PastRead};
use raft_state::txn::{Op, Put};
use raft_state::{
    Command, CommandId, Event, KeyRange, Revision, RevisionKey, SequencedCommand, Snapshot, Txn,
    WatchCache,
};
use tests_solo::TestKeyring;

const KEYS: usize = 10_000;
const KEYS_PER_REVISION: usize = 100;
const VALUE_BYTES: usize = 256;

/// One page of the changes from `first` on, each with the version that it superseded. `None` when
/// they cannot be read.
pub async fn changes(
    store: &StateStore,
    first: RevisionKey,
    max: usize,
) -> Option<Vec<StoredChange>> {
    let page = store.keys(first, max).await.ok()?;
    let wanted: Vec<RevisionKey> = page.changes().iter().map(|change| change.at).collect();
    let mut changes = Vec::new();
    while changes.len() < wanted.len() {
        changes.extend(store.changes(wanted[changes.len()..].to_vec(), true).await.ok()??);
    }
    Some(changes)
}

/// The files of a state, with counts of what is read from them.
struct CountingHistory {
    store: StateStore,
    keys: AtomicUsize,
    versions: AtomicUsize,
}

impl History for CountingHistory {
    fn keys(&self, first: RevisionKey, max: usize) -> BoxFuture<'_, Result<KeyPage, Unreadable>> {
        Box::pin(async move {
            let page = self.store.keys(first, max).await?;
            self.keys.fetch_add(page.changes().len(), Ordering::Relaxed);
            Ok(page)
        })
    }

    fn changes(
        &self,
        wanted: Vec<RevisionKey>,
        with_previous: bool,
    ) -> BoxFuture<'_, Result<Option<Vec<StoredChange>>, Unreadable>> {
        Box::pin(async move {
            let changes = self.store.changes(wanted, with_previous).await?;
            let versions = |change: &StoredChange| 1 + usize::from(change.previous.is_some());
            self.versions
                .fetch_add(changes.iter().flatten().map(versions).sum(), Ordering::Relaxed);
            Ok(changes)
        })
    }

    fn versions_at(
        &self,
        later: Vec<RevisionKey>,
        revision: Revision,
        bytes_max: usize,
    ) -> BoxFuture<'_, Result<Option<Vec<StoredVersion>>, Unreadable>> {
        self.store.versions_at(later, revision, bytes_max)
    }
}

/// A member that has written all keys, and then updated them in another order. It has no event in
/// memory.
struct Member {
    history: Arc<CountingHistory>,
    cache: Arc<WatchCache>,
    /// The state before the updates.
    filled: Snapshot,
}

fn key(number: usize) -> Bytes {
    format!("/h/{number:08}").into()
}

/// The key of the update with this number. The factor is prime, so each key has one.
fn updated(number: usize) -> usize {
    number * 7919 % KEYS
}

/// Bytes that do not compress.
fn value(seed: usize) -> Bytes {
    let mut state = seed as u64;
    let byte = |_| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        state.to_be_bytes()[0]
    };
    (0..VALUE_BYTES).map(byte).collect()
}

impl Member {
    fn new(root: &Path) -> Self {
        let (store, mut state, _) = StateStore::open(root, Arc::new(TestKeyring)).unwrap();
        let mut index = 0;
        let mut write_all = |order: fn(usize) -> usize, seed: usize| {
            for first in (0..KEYS).step_by(KEYS_PER_REVISION) {
                let put = |number: usize| {
                    let value = Some(value(seed + number));
                    let key = key(order(number));
                    Op::Put(Put { key, value, lease: Some(0), want_previous: false })
                };
                let then = (first..first + KEYS_PER_REVISION).map(put).collect();
                index += 1;
                let applied = state.apply(&[SequencedCommand {
                    id: CommandId { boot: 1, sequence: index },
                    low_water: index - 1,
                    command: Command::EtcdTxn(Txn { then, ..Txn::default() }),
                }]);
                store.write(&applied.delta, &LastApplied { index, ..Default::default() }).unwrap();
            }
            state.snapshot()
        };
        let filled = write_all(|number| number, 0);
        let latest = write_all(updated, KEYS);
        store.flush().unwrap();

        let history = Arc::new(CountingHistory { store, keys: 0.into(), versions: 0.into() });
        let cache = WatchCache::new(latest, history.clone(), Arc::new(TestKeyring));
        Self { history, cache, filled }
    }

    /// Lets all cursors catch up at once, and returns the events of each.
    async fn catch_up(&self, cursors: Vec<Box<dyn Cursor>>) -> Vec<Vec<Event>> {
        let latest = self.cache.snapshot().revision();
        let follow = |mut cursor: Box<dyn Cursor>| {
            tokio::spawn(async move {
                let mut events = Vec::new();
                loop {
                    let batch = cursor.next(512).await.unwrap();
                    events.extend(batch.events);
                    if batch.progress == latest {
                        return events;
                    }
                }
            })
        };
        let tasks: Vec<_> = cursors.into_iter().map(follow).collect();
        let mut all = Vec::new();
        for task in tasks {
            all.push(task.await.unwrap());
        }
        all
    }

    /// The keys that were scanned, and the versions that were read in full.
    fn counts(&self) -> (usize, usize) {
        (self.history.keys.load(Ordering::Relaxed), self.history.versions.load(Ordering::Relaxed))
    }
}

#[tokio::test]
async fn watches_of_one_key_each_share_one_scan() {
    let root = tempfile::tempdir().unwrap();
    let member = Member::new(root.path());
    // They resume at different revisions, all before their events.
    let numbers = || (0..100).map(|watch| (watch % 10, KEYS - 1 - watch * 7));
    let watch = |(late, number): (usize, usize)| {
        let key = key(updated(number));
        let mut cursor = member.cache.watch(&key, member.filled.revision() + late as u64).unwrap();
        cursor.narrow(KeyRange::one(key), false);
        cursor
    };
    let all = member.catch_up(numbers().map(watch).collect()).await;

    for ((_, number), events) in numbers().zip(all) {
        let found: Vec<_> = events.iter().map(|event| event.entry.bytes()).collect();
        assert_eq!(found, [value(KEYS + number)]);
    }
    assert_eq!(member.counts(), (KEYS, 100));
}

#[tokio::test]
async fn watches_of_one_prefix_share_their_events() {
    let root = tempfile::tempdir().unwrap();
    let member = Member::new(root.path());
    let watch = |late: u64| member.cache.watch(b"/h/", member.filled.revision() + late).unwrap();
    let all = member.catch_up((0..20).map(watch).collect()).await;

    for (late, events) in all.into_iter().enumerate() {
        let expected = (late * KEYS_PER_REVISION..KEYS).map(|number| key(updated(number)));
        assert!(events.iter().map(|event| event.entry.key_bytes()).eq(expected), "{late}");
        let previous = |event: &Event| member.filled.get(&event.entry.key).cloned();
        assert!(events.iter().all(|event| event.previous == previous(event)));
    }
    // One watch alone reads each key once, and each change with its previous version.
    let (keys, versions) = member.counts();
    assert!(keys <= 2 * KEYS && versions <= 2 * 2 * KEYS, "{keys} keys, {versions} versions");
}

#[tokio::test]
async fn a_watch_that_is_not_polled_holds_up_no_other() {
    let root = tempfile::tempdir().unwrap();
    let member = Member::new(root.path());
    let watch = || member.cache.watch(b"/h/", member.filled.revision()).unwrap();
    let mut stalled = watch();
    let mut call = stalled.next(512);
    let _ = call.as_mut().poll(&mut std::task::Context::from_waker(std::task::Waker::noop()));

    assert_eq!(member.catch_up(vec![watch()]).await[0].len(), KEYS);
    assert_eq!(call.await.unwrap().events[0].entry.key_bytes(), key(updated(0)));
}

/// The bytes that this thread has read from files.
fn bytes_read() -> usize {
    let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap();
    counters.lines().find_map(|line| line.strip_prefix("rchar: ")).unwrap().parse().unwrap()
}

#[test]
fn an_old_range_reads_each_block_once() {
    // With one blocking thread, that thread's counter has all reads, and none of other tests.
    let mut runtime = tokio::runtime::Builder::new_current_thread();
    runtime.max_blocking_threads(1).thread_keep_alive(std::time::Duration::from_secs(3600));
    runtime.build().unwrap().block_on(async {
        let root = tempfile::tempdir().unwrap();
        let member = Member::new(root.path());
        let read = PastRead::of(KeyRange::ALL, member.filled.revision());

        let before = tokio::task::spawn_blocking(bytes_read).await.unwrap();
        let past = member.cache.read_past(&read).await.unwrap();
        let bytes = tokio::task::spawn_blocking(bytes_read).await.unwrap() - before;

        assert!(past.snapshot.between(&read.keys).eq(member.filled.between(&read.keys)));
        // Each key has two versions.
        let stored = 2 * KEYS * VALUE_BYTES;
        assert!((stored..stored * 3 / 2).contains(&bytes), "{bytes} bytes for {stored}");
    });
}

#[tokio::test]
async fn a_cut_read_has_the_first_keys() {
    let root = tempfile::tempdir().unwrap();
    let member = Member::new(root.path());
    for bytes_max in [0, 100_000, 2_000_000] {
        let read = PastRead { bytes_max, ..PastRead::of(KeyRange::ALL, member.filled.revision()) };
        let past = member.cache.read_past(&read).await.unwrap();

        let last = past.cut_after.unwrap();
        let first = KeyRange::etcd(Bytes::new(), [&last[..], b"\0"].concat().into());
        assert!(past.snapshot.between(&first).eq(member.filled.between(&first)));
        assert!((bytes_max..bytes_max + 2 * VALUE_BYTES).contains(&past.loaded_bytes));
    }
}
