//! Watches and exact reads on the watch cache.

use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_state::history::walk_back;
use raft_state::store::{PastRead, ReadError, ReadLevel, Store, WatchError};
use raft_state::{
    Action, Command, Expect, KeyRange, ObjectCommand, Outcome, Payload, RevisionKey, Transaction,
    VersionRecord,
};
use tests_solo::Solo;

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(5)
}

async fn put(store: &Solo, key: &str) -> u64 {
    let payload = Payload::Object {
        json: Bytes::from_static(br#"{"metadata":{"name":"a"}}"#),
        splice_at: 13,
    };
    let command = ObjectCommand {
        key: Bytes::copy_from_slice(key.as_bytes()),
        epoch: None,
        expect: Expect::Any,
        action: Action::Put(payload),
    };
    match store.propose(vec![Command::Object(command)], soon()).await.unwrap().remove(0) {
        Outcome::Done { revision } => revision,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_watch_resumes_anywhere_without_a_gap() {
    let store = Solo::new();
    for number in 0..20_000 {
        put(&store, &format!("/registry/core/pods/default/{}", number % 50)).await;
    }
    // The ring has moved on: the first events come from stored versions.
    for start in [1, 2, 3000, 19_000, 20_001] {
        let mut cursor = store.watch(b"/registry/core/pods/", start).unwrap();
        let mut next = start + 1;
        while next <= 20_001 {
            for event in cursor.next(777).await.unwrap().events {
                assert_eq!(event.revision, next);
                assert_eq!(event.previous.is_none(), next <= 51);
                next += 1;
            }
        }
    }
}

#[tokio::test]
async fn events_dropped_from_the_ring_are_read_from_disk() {
    let store = Solo::new();
    for round in 0..4 {
        for number in 0..500 {
            put(&store, &format!("/registry/core/pods/default/{}", number % 50)).await;
        }
        store.drop_old();
        let last = 501 + round * 500;
        for start in [1, last / 2, last - 300, last - 100] {
            let mut cursor = store.watch(b"/registry/core/pods/", start).unwrap();
            let mut next = start + 1;
            while next <= last {
                for event in cursor.next(64).await.unwrap().events {
                    assert_eq!(event.revision, next, "from {start} on, in round {round}");
                    next += 1;
                }
            }
        }
    }
}

#[tokio::test]
async fn a_watcher_of_one_resource_is_not_woken_by_another() {
    let store = Solo::new();
    let mut pods = store.watch(b"/registry/core/pods/", 1).unwrap();
    let mut all = store.watch(b"/registry/", 1).unwrap();
    put(&store, "/registry/core/nodes/n1").await;
    assert_eq!(all.next(10).await.unwrap().events.len(), 1);
    // What was skipped is reported as progress, not as an event.
    let batch = pods.next(10).await.unwrap();
    assert_eq!((batch.events.len(), batch.progress), (0, 2));
    let revision = put(&store, "/registry/core/pods/default/a").await;
    let batch = pods.next(10).await.unwrap();
    assert_eq!((batch.events.len(), batch.progress), (1, revision));
}

#[tokio::test]
async fn an_exact_read_is_the_state_at_its_revision() {
    let store = Solo::new();
    let first = put(&store, "/registry/core/pods/default/a").await;
    let second = put(&store, "/registry/core/pods/default/b").await;
    put(&store, "/registry/core/pods/default/a").await;
    let then = store.read(ReadLevel::Exact(second), soon()).await.unwrap();
    let found: Vec<(Bytes, u64)> = then
        .range(b"/registry/core/pods/", None)
        .map(|e| (e.key_bytes(), e.mod_revision))
        .collect();
    assert_eq!(
        found,
        vec![
            (Bytes::from_static(b"/registry/core/pods/default/a"), first),
            (Bytes::from_static(b"/registry/core/pods/default/b"), second)
        ]
    );
    assert_eq!(then.revision(), second);
}

#[tokio::test]
async fn reads_and_watches_below_the_floor_are_refused() {
    let store = Solo::new();
    for _ in 0..5 {
        put(&store, "/registry/core/pods/default/a").await;
    }
    store.propose(vec![Command::Compact { revision: 4 }], soon()).await.unwrap();
    let refused = store.watch(b"/registry/core/pods/", 3).err();
    assert_eq!(refused, Some(WatchError::Compacted { requested: 3, floor: 4 }));
    assert!(store.watch(b"/registry/core/pods/", 4).is_ok());
    let refused = store.read(ReadLevel::Exact(3), soon()).await.err();
    assert_eq!(refused, Some(ReadError::Compacted { requested: 3, floor: 4 }));
    // Watches in etcd's manner begin at the floor itself.
    let refused = store.watch_from(b"/registry/core/pods/", 3).err();
    assert_eq!(refused, Some(WatchError::Compacted { requested: 2, floor: 4 }));
    let mut cursor = store.watch_from(b"/registry/core/pods/", 4).unwrap();
    let revisions: Vec<u64> =
        cursor.next(10).await.unwrap().events.iter().map(|event| event.revision).collect();
    assert_eq!(revisions, [4, 5, 6]);
}

#[tokio::test]
async fn a_watch_from_disk_reports_progress_and_shares_live_entries() {
    const KEY: &str = "/registry/core/pods/default/a";
    let store = Solo::new();
    put(&store, KEY).await;
    for _ in 0..20_000 {
        put(&store, "other").await;
    }
    let batch = store.watch(b"/registry/", 1).unwrap().next(100).await.unwrap();
    assert!(batch.progress < 3000, "{}", batch.progress);
    assert!(std::sync::Arc::ptr_eq(
        &batch.events[0].entry,
        store.snapshot().get(KEY.as_bytes()).unwrap()
    ));
}

#[tokio::test]
async fn pages_of_an_old_range_count_the_rest_and_load_only_their_keys() {
    const KEYS: usize = 900;
    const PAGE: usize = 50;
    let key = |number: usize| format!("/registry/core/pods/default/{number:04}");
    for is_in_ring in [true, false] {
        let store = Solo::new();
        for number in 0..KEYS {
            put(&store, &key(number)).await;
        }
        let then = store.snapshot();
        for number in 0..KEYS {
            // Updated, deleted, and deleted and created again, each beside a new key.
            put(&store, &format!("{}-new", key(number))).await;
            if number % 3 > 0 {
                let key = key(number).into();
                let delete =
                    ObjectCommand { key, epoch: None, expect: Expect::Any, action: Action::Delete };
                store.propose(vec![Command::Object(delete)], soon()).await.unwrap();
            }
            if number % 3 != 1 {
                put(&store, &key(number)).await;
            }
        }
        if !is_in_ring {
            store.drop_old();
            store.drop_old();
        }

        let mut keys = KeyRange::prefix("/registry/core/pods/".into());
        for first in (0..KEYS).step_by(PAGE) {
            let read = PastRead { limit: PAGE + 1, ..PastRead::of(keys.clone(), then.revision()) };
            let past = store.read_past(read, soon()).await.unwrap();
            let page = past.snapshot.between(&keys).take(PAGE + 1);
            assert!(page.eq(then.between(&keys).take(PAGE + 1)), "from {first} on");
            let count = past.count.unwrap_or_else(|| past.snapshot.count_between(&keys));
            assert_eq!(count, KEYS - first);
            keys.start = format!("{}\0", key(first + PAGE - 1)).into();
        }
        // One read takes two versions of each key.
        let versions = store.versions_read();
        assert!(versions <= if is_in_ring { 0 } else { 2 * KEYS * (PAGE + 1) / PAGE });
    }
}

#[tokio::test]
async fn a_watch_of_one_key_gets_its_events_without_a_scan_of_the_ring() {
    let store = Solo::new();
    let key = |name: &str| format!("/registry/core/pods/default/{name}");
    for round in 0..50 {
        // A scan would yield the events of `quiet-neighbor` too, which has `quiet` as its prefix.
        let names = [("busy", 1), ("quiet", 20), ("quiet-neighbor", 1), ("once", 50), ("again", 7)];
        for (name, _) in names.into_iter().filter(|(_, every)| round % every == 0) {
            put(&store, &key(name)).await;
        }
        if round % 21 == 10 {
            let key = key("again").into();
            let delete =
                ObjectCommand { key, epoch: None, expect: Expect::Any, action: Action::Delete };
            store.propose(vec![Command::Object(delete)], soon()).await.unwrap();
        }
    }

    let latest = store.snapshot().revision();
    let events = async |name: &str, after: u64, max: usize, is_narrow: bool| {
        let mut cursor = store.watch(key(name).as_bytes(), after).unwrap();
        if is_narrow {
            cursor.narrow(KeyRange::one(key(name).into()), true);
        }
        let mut events = Vec::new();
        loop {
            let batch = cursor.next(max).await.unwrap();
            events.extend(batch.events);
            if batch.progress == latest {
                return events;
            }
        }
    };
    for name in ["busy", "quiet", "once", "again", "absent"] {
        for (after, max) in (1..latest).flat_map(|after| [(after, 1), (after, 512)]) {
            let is_own = |event: &raft_state::Event| *event.entry.key == *key(name).as_bytes();
            let scanned = events(name, after, max, false).await;
            let found = events(name, after, max, true).await;
            if name == "quiet" && after > 3 && max == 512 {
                assert!(found.iter().all(is_own), "after {after}");
            }
            let own = |events: Vec<raft_state::Event>| -> Vec<_> {
                events
                    .into_iter()
                    .filter(is_own)
                    .map(|it| (it.deleted, it.entry, it.previous))
                    .collect()
            };
            assert_eq!(own(found), own(scanned), "{name} after {after}");
        }
    }
}

#[tokio::test]
async fn a_cut_read_of_deleted_keys_walks_few_beyond_its_end() {
    const KEYS: usize = 400;
    const FITTING: usize = 100;
    const VALUE_BYTES: usize = 20_000;
    let store = Solo::new();
    let write = async |number: usize, action: Action| {
        let key = format!("/registry/core/pods/default/{number:04}").into();
        let command = ObjectCommand { key, epoch: None, expect: Expect::Any, action };
        store.propose(vec![Command::Object(command)], soon()).await.unwrap();
    };
    // The first keys are the last on the disk.
    for number in (0..KEYS).rev() {
        write(number, Action::Put(Payload::Opaque(vec![0; VALUE_BYTES].into()))).await;
    }
    let then = store.snapshot();
    for number in 0..KEYS {
        write(number, Action::Delete).await;
    }
    store.drop_old();
    store.drop_old();

    let all = PastRead::of(KeyRange::ALL, then.revision());
    let read = PastRead { bytes_max: FITTING * VALUE_BYTES, ..all };
    let past = store.read_past(read, soon()).await.unwrap();
    assert!(past.snapshot.between(&KeyRange::ALL).eq(then.between(&KeyRange::ALL).take(FITTING)));
    // A deletion and a value for each key, and one more sample. All deletions would be 400.
    let versions = store.versions_read();
    assert!(versions <= 2 * FITTING * 5 / 4, "{versions}");
}

#[test]
fn a_walk_returns_the_first_keys_in_any_order_of_their_versions() {
    const KEYS: u64 = 50;
    let at = |revision| RevisionKey { revision, sub: 0 };
    let get = |version: RevisionKey| {
        Ok::<_, ()>(Some(VersionRecord {
            key: Bytes::new(),
            payload: Some(Payload::Opaque(vec![0; 10_000].into())),
            create_revision: 1,
            version: 1,
            lease: 0,
            previous: version.revision.checked_sub(KEYS).map(at),
        }))
    };
    for factor in [1, 7, KEYS - 1] {
        let old = |number: u64| 1 + number * factor % KEYS;
        let later: Vec<_> =
            (0..KEYS).map(|number| at(old(number) + KEYS * (1 + number % 3))).collect();
        for (bytes_max, count) in [(0, 1), (95_000, 10), (usize::MAX, KEYS)] {
            let found = walk_back(&later, KEYS, bytes_max, get).unwrap().unwrap();
            assert!(found.iter().map(|(at, _)| at.revision).eq((0..count).map(old)), "{factor}");
        }
    }
}

#[tokio::test]
async fn a_page_from_disk_ends_with_a_transaction_unless_that_is_large() {
    const TRANSACTIONS: u64 = 400;
    const OBJECTS: u64 = 7;
    for (value_bytes, transactions, is_split) in [(10, TRANSACTIONS, false), (400_000, 2, true)] {
        let store = Solo::new();
        let json = format!(r#"{{"metadata":{{"name":"{}"}}}}"#, "a".repeat(value_bytes));
        let object = |number: u64| ObjectCommand {
            key: format!("/registry/core/pods/{}/{number}", number % 2).into(),
            epoch: None,
            expect: Expect::Any,
            action: Action::Put(Payload::Object { json: json.clone().into(), splice_at: 13 }),
        };
        for _ in 0..transactions {
            let objects = (0..OBJECTS).map(object).collect();
            let transaction = Box::new(Transaction { objects, ..Transaction::default() });
            store.propose(vec![Command::Transaction(transaction)], soon()).await.unwrap();
        }
        // A snapshot leaves no event in memory.
        store.install(Vec::new());

        // The last change of each transaction has another prefix.
        let mut cursor = store.watch(b"/registry/core/pods/1/", 1).unwrap();
        let mut progress = 1;
        let mut events = 0;
        let mut was_split = false;
        while progress < store.snapshot().revision() {
            let batch = cursor.next(10).await.unwrap();
            progress = batch.progress;
            events += batch.events.len() as u64;
            was_split |= batch.is_within_transaction;
            assert_eq!(batch.is_within_transaction, (progress - 1) % OBJECTS > 0, "{progress}");
        }
        assert_eq!((events, was_split), (transactions * (OBJECTS / 2), is_split));
    }
}
