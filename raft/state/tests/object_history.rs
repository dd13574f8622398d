//! The history of objects compared with the snapshots that readers had, for random writes.

use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use raft_state::object_history::{
    HistoryDelta, HistoryReader, Operation, PastVersion, Replaced, Scope, namespace_of,
};
use raft_state::{
    Action, Attribution, Command, CommandId, Expect, HistoryCommand, ObjectCommand, Payload,
    Revision, SequencedCommand, Snapshot, State,
};
use tests_solo::{HistoryImage, TestKeyring};

const NODE: &str = "/registry/core/nodes/n";
const KEYS: [&str; 4] =
    ["/registry/core/pods/a/1", "/registry/core/pods/a/2", "/registry/core/pods/b/1", NODE];

#[derive(Clone, Copy, Debug)]
enum Step {
    Edit,
    /// Of so many bytes that the index by namespace is written now and then.
    Replace,
    Heartbeat,
    Delete,
    Restart,
    Purge,
}

struct World {
    state: State,
    rows: HistoryImage,
    commands: u64,
    /// The state after each revision.
    seen: Vec<Snapshot>,
    /// The changes that must be listed.
    changes: Vec<(Revision, &'static str)>,
    /// Before these revisions a key's past is gone.
    purged: Vec<(Revision, &'static str)>,
}

impl World {
    fn new() -> Self {
        let (state, rows) = (State::new(Arc::new(TestKeyring)), HistoryImage::default());
        let mut world = Self {
            state,
            rows,
            commands: 0,
            seen: Vec::new(),
            changes: Vec::new(),
            purged: Vec::new(),
        };
        world.run(Command::History(HistoryCommand::Keep { time_ms: 1, excluded: Vec::new() }));
        world
    }

    /// Returns whether the command has changed something.
    fn run(&mut self, command: Command) -> bool {
        self.commands += 1;
        let id = CommandId { boot: 1, sequence: self.commands };
        let applied = self.state.apply(&[SequencedCommand { id, low_water: 0, command }]);
        self.rows.write(&applied.delta.history, |_| unreachable!("nothing is encrypted"));
        self.seen.push(self.state.snapshot());
        !applied.events.is_empty()
    }

    fn step(&mut self, step: Step, key: &'static str) {
        let put = |filler: String| {
            let json =
                format!(r#"{{"metadata":{{"n":{0}}},"a":"{filler}","b":{0}}}"#, self.commands);
            Action::Put(Payload::Object { json: json.into(), splice_at: 13 })
        };
        let is_live = self.state.snapshot().get(key.as_bytes()).is_some();
        let action = match step {
            Step::Edit | Step::Heartbeat => {
                put((0..100).map(|number| number.to_string()).collect())
            }
            Step::Replace => put("x".repeat(200_000)),
            Step::Delete => Action::Delete,
            Step::Restart => return self.state.load_history(&mut self.rows).unwrap(),
            Step::Purge => {
                let all =
                    self.purged.iter().rfind(|(_, of)| *of == key).into_iter().chain(&self.changes);
                let revisions: Vec<_> =
                    all.filter(|(_, of)| *of == key).map(|(at, _)| *at).take(20).collect();
                self.changes.retain(|(at, _)| !revisions.contains(at));
                self.purged.extend(revisions.last().map(|at| (*at, key)));
                self.run(Command::History(HistoryCommand::Purge { key: key.into(), revisions }));
                return;
            }
        };
        let is_heartbeat = matches!(step, Step::Heartbeat) && is_live;
        let write = Command::Object(ObjectCommand {
            key: key.into(),
            epoch: None,
            expect: Expect::Any,
            action,
        });
        let by = Attribution { time_ms: 1, authors: Vec::new(), is_heartbeat };
        if self.run(Command::Attributed(by, Box::new(write))) && !(is_heartbeat && key == NODE) {
            self.changes.push((self.state.snapshot().revision(), key));
        }
    }

    /// The rows of a cluster that was restored from a backup.
    fn restored(&mut self) -> HistoryImage {
        let live = self.state.snapshot();
        let mut reader = HistoryReader::new(&mut self.rows, &live).unwrap();
        let (mut changes, mut after) = (Vec::new(), 0);
        while let Some(change) = reader.next_change(Scope::Cluster, after).unwrap() {
            after = change.revision;
            changes.push(reader.stored_change(after).unwrap());
        }
        let (coverage, progress) = (Some(reader.coverage().clone()), Some(reader.progress()));
        let mut rows = HistoryImage::default();
        rows.write(
            &HistoryDelta { coverage, progress, ..HistoryDelta::restored(changes, &mut None) },
            |_| unreachable!(),
        );
        rows
    }

    /// Reads as one whose snapshot is `live`, which may be older than the rows.
    fn check(&self, mut rows: HistoryImage, live: &Snapshot) {
        let mut reader = HistoryReader::new(&mut rows, live).unwrap();
        let keys = KEYS.map(|key| Scope::Key(key.as_bytes()));
        for scope in
            [Scope::Cluster, Scope::Namespace(b"a"), Scope::Namespace(b"b")].into_iter().chain(keys)
        {
            let (mut listed, mut after) = (Vec::new(), 0);
            while let Some(change) = reader.next_change(scope, after).unwrap() {
                after = change.revision;
                listed.extend((change.operation != Operation::Purged).then_some(after));
            }
            let expected = self.changes.iter().filter(|(at, key)| {
                *at <= live.revision()
                    && match scope {
                        Scope::Cluster => true,
                        Scope::Namespace(namespace) => {
                            namespace_of(key.as_bytes()) == Some(namespace)
                        }
                        Scope::Key(wanted) => key.as_bytes() == wanted,
                    }
            });
            assert_eq!(listed, expected.map(|(at, _)| *at).collect::<Vec<_>>(), "{scope:?}");
        }
        for key in KEYS {
            for then in self.seen.iter().filter(|then| then.revision() <= live.revision()) {
                // A node's heartbeats show before their time.
                let is_exact = key != NODE || self.changes.contains(&(then.revision() + 1, key));
                let is_purged =
                    self.purged.iter().any(|(at, of)| *of == key && then.revision() < *at);
                let expected = then.get(key.as_bytes()).filter(|_| !is_purged);
                let found =
                    match reader.version_at(key.as_bytes(), then.revision(), &TestKeyring).unwrap()
                    {
                        PastVersion::Present(entry) => Some(entry.digest),
                        PastVersion::Absent | PastVersion::NotDecryptable => None,
                    };
                let expected = expected.map(|entry| entry.digest);
                assert!(found == expected || !is_exact, "{key} at revision {}", then.revision());
            }
        }
    }
}

fn steps() -> impl Strategy<Value = Vec<(Step, &'static str)>> {
    let step = prop_oneof![
        60 => Just(Step::Edit), 6 => Just(Step::Replace), 6 => Just(Step::Heartbeat),
        3 => Just(Step::Delete), 2 => Just(Step::Restart), 1 => Just(Step::Purge),
    ];
    prop::collection::vec((step, prop::sample::select(&KEYS[..])), 1..200)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn the_past_is_what_readers_saw(steps in steps(), lag in 0..30_usize) {
        let mut world = World::new();
        steps.into_iter().for_each(|(step, key)| world.step(step, key));
        let (live, restored) = (world.state.snapshot(), world.restored());
        world.check(world.rows.clone(), &live);
        world.check(restored, &live);
        if world.purged.is_empty() {
            world.check(world.rows.clone(), &world.seen[world.seen.len().saturating_sub(lag + 1)]);
        }
    }
}

#[test]
fn one_version_in_sixteen_is_kept_whole() {
    let mut world = World::new();
    (0..40).for_each(|_| world.step(Step::Edit, KEYS[0]));
    let live = world.state.snapshot();
    let mut reader = HistoryReader::new(&mut world.rows, &live).unwrap();
    let whole = world.changes.iter().filter_map(|(revision, _)| {
        match reader.stored_change(*revision).unwrap().1 {
            Replaced::Whole(version) => Some(version.version),
            Replaced::Nothing | Replaced::Delta(_) => None,
        }
    });
    assert_eq!(whole.collect::<Vec<_>>(), [16, 32]);
    assert_eq!(reader.next_key(b"/registry/", None).unwrap(), Some(Bytes::from(KEYS[0])));
}

#[test]
fn a_time_is_found_on_both_sides_of_a_wrong_clock() {
    // The minute of each write, a minute to search for, and the numbers of writes up to it.
    let check = |minutes: &[i64], minute: i64, expected: &[u64]| {
        let mut world = World::new();
        let start = world.state.snapshot().revision();
        for (number, minute) in minutes.iter().enumerate() {
            let json = format!(r#"{{"metadata":{{"n":{number}}}}}"#).into();
            let action = Action::Put(Payload::Object { json, splice_at: 13 });
            let write = Command::Object(ObjectCommand {
                key: KEYS[0].into(),
                epoch: None,
                expect: Expect::Any,
                action,
            });
            let by =
                Attribution { time_ms: minute * 60_000, authors: Vec::new(), is_heartbeat: false };
            world.run(Command::Attributed(by, Box::new(write)));
        }
        let live = world.state.snapshot();
        for mut rows in [world.restored(), world.rows] {
            let found = HistoryReader::new(&mut rows, &live)
                .unwrap()
                .revisions_at(minute * 60_000)
                .unwrap();
            assert_eq!(
                found.iter().map(|revision| revision - start).collect::<Vec<_>>(),
                expected,
                "{minutes:?} at {minute}"
            );
        }
    };
    for error in [43_200, -43_200] {
        let minutes = [10, 12, 13 + error, 13 + error, 13 + error, 13 + error, 14, 16];
        for (minute, writes) in [(9, 0), (11, 1), (15, 7), (17, 8)] {
            check(&minutes, minute, &[writes]);
        }
    }
    check(&[10, 12, 14, 16, 10, 12, 14, 16], 13, &[2, 6]);
}
