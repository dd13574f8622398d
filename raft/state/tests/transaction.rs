//! Transactions over objects and keys: their revisions, their refusals, and where watches pause.

use std::collections::BTreeSet;
use std::time::Instant;

use proptest::prelude::*;
use raft_state::store::Store;
use raft_state::txn::{Compare, Delete, Op, Operand, Put, Relation};
use raft_state::{
    Action, Command, Expect, KeyRange, ObjectCommand, Outcome, Payload, Refusal, Transaction, Txn,
};
use tests_solo::Solo;

const PODS: &str = "/registry/core/pods/n/";
const MAPS: &str = "/registry/core/configmaps/n/";

fn object(key: String, expect: Expect) -> ObjectCommand {
    let payload = Payload::Object { json: r#"{"metadata":{"name":"a"}}"#.into(), splice_at: 13 };
    ObjectCommand { key: key.into(), epoch: None, expect, action: Action::Put(payload) }
}

fn create(name: &str) -> ObjectCommand {
    object(format!("{PODS}{name}"), Expect::Absent)
}

fn put(key: &'static str, lease: i64) -> Op {
    let value = Some("v".into());
    Op::Put(Put { key: key.into(), value, lease: Some(lease), want_previous: false })
}

fn delete(key: &'static str) -> Op {
    Op::Delete(Delete { keys: KeyRange::one(key.into()), want_previous: false })
}

fn transaction(objects: Vec<ObjectCommand>, then: Vec<Op>) -> Transaction {
    Transaction { objects, keys: Txn { then, ..Txn::default() }, ..Transaction::default() }
}

async fn run(store: &Solo, transaction: Transaction) -> Outcome {
    let command = Command::Transaction(Box::new(transaction));
    store.propose(vec![command], Instant::now()).await.unwrap().remove(0).without_responses()
}

fn done(revision: u64, succeeded: bool) -> Outcome {
    Outcome::Txn { revision, succeeded, responses: Default::default() }
}

#[tokio::test]
async fn each_change_knows_where_its_transaction_ends() {
    for (keys, expected) in [
        (vec![], vec![(2, 3), (3, 3)]),
        (vec![delete("absent")], vec![(2, 3), (3, 3)]),
        (vec![put("a", 0), put("b", 0)], vec![(2, 4), (3, 4), (4, 4), (4, 4)]),
    ] {
        let store = Solo::new();
        let outcome = run(&store, transaction(vec![create("a"), create("b")], keys)).await;
        assert_eq!(outcome, done(expected[0].1, true));
        let events = store.watch(b"", 1).unwrap().next(1).await.unwrap().events;
        let ends = events.iter().map(|event| (event.revision, event.transaction_end()));
        assert_eq!(Vec::from_iter(ends), expected);
    }
}

#[tokio::test]
async fn a_transaction_that_fails_changes_nothing() {
    let store = Solo::new();
    run(&store, transaction(vec![create("old")], vec![put("old", 0)])).await;
    let before = store.snapshot();
    let conflict = Outcome::Refused(Refusal::Conflict { mod_revision: 2 });
    let outdated = Outcome::Refused(Refusal::Conflict { mod_revision: 3 });
    let with = |last| transaction(vec![create("a"), last], vec![put("a", 0)]);
    let mut guarded = with(create("b"));
    guarded.keys.compares.push(Compare {
        keys: KeyRange::one("old".into()),
        relation: Relation::Equal,
        operand: Operand::CreateRevision(9),
    });
    let reads = vec![(format!("{PODS}old").into(), 1)];

    for (what, failing, expected) in [
        ("a compare", guarded, done(3, false)),
        ("a taken name", with(create("old")), outdated.clone()),
        ("a missing object", with(object(format!("{PODS}b"), Expect::At(2))), outdated.clone()),
        ("another version", with(object(format!("{PODS}old"), Expect::At(1))), conflict),
        ("a read", Transaction { reads, ..with(create("b")) }, outdated),
        (
            "a lease",
            transaction(vec![create("a")], vec![delete("old"), put("a", 7)]),
            Outcome::Refused(Refusal::LeaseNotFound),
        ),
    ] {
        assert_eq!(run(&store, failing).await, expected, "{what}");
        assert_eq!(store.snapshot().scalars(), before.scalars(), "{what}");
        assert!(store.snapshot().range(b"", None).eq(before.range(b"", None)), "{what}");
    }
}

/// Each transaction is its numbers of pods and of ConfigMaps, and whether it has a key.
async fn check_progress(shapes: Vec<(usize, usize, bool)>, max: usize, is_on_disk: bool) {
    let store = Solo::new();
    let mut ends = BTreeSet::from([1]);
    for (pods, maps, has_key) in shapes {
        let of =
            |prefix, count| (0..count).map(move |n| object(format!("{prefix}{n}"), Expect::Any));
        let keys = Vec::from_iter(has_key.then(|| put("key", 0)));
        run(&store, transaction(of(PODS, pods).chain(of(MAPS, maps)).collect(), keys)).await;
        ends.insert(store.snapshot().revision());
    }
    if is_on_disk {
        store.drop_old();
        store.drop_old();
    }

    let latest = store.snapshot().revision();
    for prefix in ["", PODS, MAPS, "key"] {
        let mut cursor = store.watch(prefix.as_bytes(), 1).unwrap();
        let mut progress = 1;
        while progress < latest {
            let batch = cursor.next(max).await.unwrap();
            progress = batch.progress;
            assert!(batch.events.iter().all(|event| event.revision <= progress));
            assert_eq!(!batch.is_within_transaction, ends.contains(&progress), "{prefix}");
            assert!(is_on_disk || !batch.is_within_transaction, "{prefix}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    #[test]
    fn a_batch_says_whether_it_ends_within_a_transaction(
        shapes in prop::collection::vec((0..40_usize, 0..40_usize, any::<bool>()), 1..40),
        max in 1..300_usize,
        is_on_disk: bool,
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(check_progress(shapes, max, is_on_disk));
    }
}
