//! Trireme's backup format: a backup reads back as written, and altered files are refused.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use raft_backup::{
    Backup, Contents, Error, Keep, Origin, Reader, Replay, Segment, SegmentEnd, SegmentWriter, etcd,
};
use raft_state::store::Store;
use raft_state::txn::{Op, Put};
use raft_state::{
    Action, Command, Expect, Keyring, Lineage, LineageRecord, MetadataRecord, ObjectCommand,
    Payload, Snapshot, State, Transaction, Txn,
};
use tests_solo::{Solo, TestKeyring};

const SECRET: &str = "correct-horse-battery-staple";

/// A store with objects, a secret, free keys, leases, deletions.
async fn filled() -> Snapshot {
    let store = Solo::new();
    let object = |name: &str, payload: Payload| {
        let key = Bytes::from(format!("/registry/core/configmaps/default/{name}"));
        Command::Object(ObjectCommand {
            key,
            epoch: None,
            expect: Expect::Any,
            action: Action::Put(payload),
        })
    };
    let json =
        |text: &str| Bytes::from(format!(r#"{{"metadata":{{"name":"{text}"}},"data":"{text}"}}"#));
    let mut commands =
        vec![Command::OpenEpoch { holder: 1 }, Command::LeaseGrant { id: 7, ttl_s: 60 }];
    for number in 0..1000 {
        let name = format!("c{}", number % 700);
        commands.push(object(
            &name,
            Payload::Object { json: json(&"x".repeat(number)), splice_at: 13 },
        ));
    }
    commands.push(object("secret", TestKeyring.seal(b"", &json(SECRET), 13)));
    let put = |key: &'static str, lease| {
        Op::Put(Put {
            key: key.into(),
            value: Some("v".into()),
            lease: Some(lease),
            want_previous: false,
        })
    };
    commands.push(Command::EtcdTxn(Txn { then: vec![put("b", 0), put("a", 7)], ..Txn::default() }));
    let key = Bytes::from("/registry/core/configmaps/default/c3");
    commands.push(Command::Object(ObjectCommand {
        key,
        epoch: None,
        expect: Expect::Any,
        action: Action::Delete,
    }));
    store.propose(commands, Instant::now()).await.expect("a store that takes everything");
    store.snapshot()
}

fn file(snapshot: &Snapshot) -> Vec<u8> {
    let origin =
        Origin { cluster: "c".to_owned(), member: "m1".to_owned(), taken_s: 5, keys: None };
    Backup::new(snapshot.clone(), Arc::new(TestKeyring), origin).flatten().collect()
}

fn read(file: &[u8]) -> Result<Contents, Error> {
    Reader::new(file)?.contents()
}

/// The state that a restore makes of it.
fn state(contents: &Contents) -> State {
    let mut state = State::new(Arc::new(TestKeyring));
    for (place, record) in &contents.versions {
        state.load_record(*place, record).expect("a record that loads");
    }
    for (id, lease) in &contents.leases {
        state.load_lease(*id, *lease);
    }
    state
}

#[tokio::test]
async fn a_backup_reads_back_as_written() {
    let snapshot = filled().await;
    let file = file(&snapshot);
    let reader = Reader::new(&file[..]).unwrap();
    let header = reader.header();
    assert_eq!(
        (header.cluster.as_str(), header.member.as_str(), header.revision),
        ("c", "m1", snapshot.revision())
    );
    let contents = reader.contents().unwrap();
    assert_eq!(contents.scalars.epoch, 1);
    let restored = state(&contents).snapshot();
    let all = |snapshot: &Snapshot| -> Vec<_> {
        snapshot
            .range(b"", None)
            .map(|e| {
                (
                    e.key.clone(),
                    e.bytes(),
                    e.create_revision,
                    e.mod_revision,
                    e.sub,
                    e.version,
                    e.lease,
                )
            })
            .collect()
    };
    assert_eq!(all(&restored), all(&snapshot));
    assert_eq!(restored.leases(), snapshot.leases());
    assert_eq!(restored.attached(7).collect::<Vec<_>>(), ["a"]);
    assert!(!file.windows(SECRET.len()).any(|w| w == SECRET.as_bytes()), "a secret in the clear");
    // The test keyring draws no nonces.
    assert_eq!(self::file(&snapshot), file);
}

#[tokio::test]
async fn a_backup_has_the_leases_at_both_ends_of_the_range() {
    let store = Solo::new();
    let grants = vec![
        Command::LeaseGrantSigned { id: i64::MIN, ttl_s: 60 },
        Command::LeaseGrantSigned { id: -1, ttl_s: 60 },
        Command::LeaseGrant { id: i64::MAX, ttl_s: 60 },
    ];
    store.propose(grants, Instant::now()).await.unwrap();
    let snapshot = store.snapshot();
    assert_eq!(snapshot.leases().len(), 3);

    let restored = state(&read(&file(&snapshot)).unwrap()).snapshot();
    assert_eq!(restored.leases(), snapshot.leases());
}

#[tokio::test]
async fn an_etcd_snapshot_keeps_secrets_encrypted() {
    let snapshot = filled().await;
    let export = etcd::Export::with(&snapshot, Some(Arc::new(TestKeyring)), None);
    let announced = export.bytes();
    let file: Vec<u8> = export.flatten().collect();
    assert_eq!(file.len() as u64, announced);
    assert!(!file.windows(SECRET.len()).any(|window| window == SECRET.as_bytes()));

    let restored = state(&etcd::import(&file[..], announced).unwrap()).snapshot();
    let values = |snapshot: &Snapshot| -> Vec<_> {
        snapshot.range(b"/registry/", None).map(|it| (it.bytes(), it.is_sealed())).collect()
    };
    assert_eq!(values(&restored), values(&snapshot));
    assert_eq!(values(&restored).iter().filter(|(_, is_sealed)| *is_sealed).count(), 1);
}

#[tokio::test]
async fn a_scan_for_metadata_visits_every_version_and_keeps_none() {
    let snapshot = filled().await;
    let exported: Vec<u8> = etcd::Export::new(&snapshot).flatten().collect();
    let mut visited = [0, 0];
    let ours = Reader::new(&file(&snapshot)[..])
        .unwrap()
        .scan(Keep::Metadata, |_| visited[0] += 1)
        .unwrap();
    let theirs =
        etcd::scan(&exported[..], exported.len() as u64, Keep::Metadata, |_| visited[1] += 1)
            .unwrap();
    assert_eq!(visited, [702, 702]);
    for kept in [ours, theirs] {
        assert_eq!(
            (kept.versions.len(), kept.leases.len(), kept.scalars.revision),
            (0, 1, snapshot.revision())
        );
    }
}

#[tokio::test]
async fn an_empty_store_has_a_backup_too() {
    let contents = read(&file(&Solo::new().snapshot())).unwrap();
    assert_eq!((contents.versions.len(), contents.scalars.revision), (0, 1));
}

#[tokio::test]
async fn altered_files_are_refused() {
    let file = file(&filled().await);
    assert!(file.len() > 300_000, "several frames: {} bytes", file.len());
    for at in (0..file.len()).step_by(211).chain(0..600).chain(file.len() - 60..file.len()) {
        let mut bad = file.clone();
        bad[at] ^= 1 << (at % 8);
        assert!(read(&bad).is_err(), "byte {at}");
        assert!(read(&file[..at]).is_err(), "cut at {at}");
    }
    let longer = [&file[..], b"x"].concat();
    assert!(matches!(read(&longer), Err(Error::Damaged { at, .. }) if at == file.len() as u64));
}

#[tokio::test]
async fn other_files_are_no_backups() {
    let check =
        |file: &[u8], expected: &str| assert_eq!(read(file).unwrap_err().to_string(), expected);
    check(b"", "the backup is truncated: it ends at byte 0");
    check(
        b"TRIREME BACKUP 2 and more",
        "the backup has format version '2'; this build reads version 1",
    );
    check(b"something else altogether", "this is neither a Trireme backup nor an etcd snapshot");
    check(b"TRIREME BACKUP 1", "the backup is truncated: it ends at byte 16");
    check(b"TRIREME BACKUP 1?12345678", "the backup is damaged at byte 16: no frame begins here");
}

#[tokio::test]
async fn frames_in_another_order_are_refused() {
    let file = file(&filled().await);
    let mut frames = Vec::new();
    let mut at = 16;
    while at < file.len() {
        let length = u32::from_le_bytes(file[at + 1..at + 5].try_into().unwrap()) as usize + 9;
        frames.push(&file[at..at + length]);
        at += length;
    }
    assert!(frames.len() > 4, "{} frames", frames.len());
    frames.swap(2, 3);
    assert!(read(&[&file[..16], &frames.concat()].concat()).is_err());
    frames.swap(2, 3);
    frames.remove(2);
    assert!(read(&[&file[..16], &frames.concat()].concat()).is_err());
}

/// A store with puts, a transaction, a lease, a Secret and deletions, and its state before and
/// after each of them.
async fn changed() -> (Arc<dyn Store>, Vec<Snapshot>) {
    let store: Arc<dyn Store> = Solo::new();
    let put = |keys: &[&'static str], lease| {
        let op = |key: &&'static str| {
            Op::Put(Put {
                key: (*key).into(),
                value: Some("v".into()),
                lease: Some(lease),
                want_previous: false,
            })
        };
        Command::EtcdTxn(Txn { then: keys.iter().map(op).collect(), ..Txn::default() })
    };
    let secret = |action| {
        let key = Bytes::from("/registry/core/secrets/default/s");
        Command::Object(ObjectCommand { key, epoch: None, expect: Expect::Any, action })
    };
    let sealed =
        TestKeyring.seal(b"", format!(r#"{{"metadata":{{"name":"{SECRET}"}}}}"#).as_bytes(), 13);
    let mut states = vec![store.snapshot()];
    for commands in [
        // The empty key holds the users of etcd's API.
        vec![put(&["a", ""], 0)],
        vec![secret(Action::Put(sealed))],
        vec![Command::LeaseGrant { id: 7, ttl_s: 60 }, put(&["a", "b"], 7)],
        vec![secret(Action::Delete)],
        vec![put(&["c"], 0)],
    ] {
        store.propose(commands, Instant::now()).await.unwrap();
        states.push(store.snapshot());
    }
    (store, states)
}

fn time_us(revision: u64) -> i64 {
    revision.cast_signed() * 10
}

async fn segment(store: &dyn Store, from: &Snapshot, to: &Snapshot) -> Bytes {
    let revision = to.revision();
    let mut writer = SegmentWriter::new(from.revision());
    let events = store.watch(b"", from.revision()).unwrap().next(100).await.unwrap().events;
    for event in events.iter().filter(|event| event.revision <= revision) {
        writer.push(event, time_us(event.revision), &TestKeyring);
    }
    writer.finish(SegmentEnd {
        revision,
        time_us: time_us(revision),
        snapshot: to.clone(),
        has_leases: true,
        files: "files".into(),
        previous: "previous".to_owned(),
    })
}

fn replay(base: &Snapshot, segments: &[Bytes], last: u64) -> Result<Contents, Error> {
    let mut replay = Replay::new(read(&file(base))?, 0, last);
    for segment in segments {
        if replay.revision() < last {
            replay.apply(Segment::read(&mut &segment[..])?)?;
        }
    }
    Ok(replay.finish())
}

#[tokio::test]
async fn overlapping_segments_replay_to_every_revision_and_time() {
    let (store, states) = changed().await;
    let segments = [
        segment(&*store, &states[0], &states[4]).await,
        segment(&*store, &states[2], &states[5]).await,
    ];
    for (index, base) in states.iter().enumerate() {
        for wanted in &states[index..] {
            let expected = read(&file(wanted)).unwrap();
            let revision = wanted.revision();
            let found = replay(base, &segments, revision).unwrap();
            assert_eq!(found.versions, expected.versions, "from {index} to {revision}");
            assert_eq!((found.scalars.revision, &found.leases), (revision, &expected.leases));
            let covering =
                Segment::read(&mut &segments[usize::from(revision > states[4].revision())][..])
                    .unwrap();
            assert_eq!(covering.revision_at(time_us(revision) + 9), revision);
        }
    }
    assert!(replay(&states[1], &segments[1..], u64::MAX).is_err(), "a gap");
}

#[tokio::test]
async fn a_restore_point_within_a_transaction_moves_to_before_it() {
    let store: Arc<dyn Store> = Solo::new();
    let object = |name: &str, action| {
        let key = format!("/registry/core/pods/n/{name}").into();
        ObjectCommand { key, epoch: None, expect: Expect::Any, action }
    };
    let json = Bytes::from(r#"{"metadata":{"name":"a"}}"#);
    let put =
        |name| object(name, Action::Put(Payload::Object { json: json.clone(), splice_at: 13 }));
    let mut states = vec![store.snapshot()];
    for objects in [vec![put("a"), put("b")], vec![object("a", Action::Delete), put("c"), put("d")]]
    {
        let command = Command::Transaction(Box::new(Transaction { objects, ..Default::default() }));
        store.propose(vec![command], Instant::now()).await.unwrap();
        states.push(store.snapshot());
    }

    let segments = [segment(&*store, &states[0], &states[2]).await];
    for (revision, state) in [(2, 0), (3, 1), (4, 1), (5, 1), (6, 2)] {
        let found = replay(&states[0], &segments, revision).unwrap();
        assert_eq!(found.versions, read(&file(&states[state])).unwrap().versions, "{revision}");
        assert_eq!(found.scalars.revision, states[state].revision());
    }
}

#[tokio::test]
async fn a_recorded_segment_replays_and_any_damage_is_refused() {
    let (store, states) = changed().await;
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/version-1.changes");
    if std::env::var_os("TRIREME_RECORD").is_some() {
        std::fs::write(path, segment(&*store, &states[0], &states[5]).await).unwrap();
    }
    let recorded = std::fs::read(path).unwrap();
    assert!(!recorded.windows(SECRET.len()).any(|part| part == SECRET.as_bytes()));
    let found = replay(&states[0], &[recorded.clone().into()], u64::MAX).unwrap();
    assert_eq!(found.versions, read(&file(&states[5])).unwrap().versions);
    for at in 0..recorded.len() {
        let mut altered = recorded.clone();
        altered[at] ^= 1;
        assert!(
            Segment::read(&mut &altered[..]).is_err()
                && Segment::read(&mut &recorded[..at]).is_err(),
            "byte {at}"
        );
    }
}

#[tokio::test]
async fn backups_and_segments_carry_the_lineage() {
    let (store, states) = changed().await;
    let lineage = Lineage::from_ids(&[3, 2, 1]).unwrap();
    let record = LineageRecord { lineage: lineage.clone(), drawn_by: Some("c".to_owned()) };
    store.propose(vec![record.command()], Instant::now()).await.unwrap();
    assert_eq!(read(&file(&states[0])).unwrap().lineage, None);
    assert_eq!(read(&file(&store.snapshot())).unwrap().lineage.as_ref(), Some(&lineage));
    let segments = [segment(&*store, &states[0], &store.snapshot()).await];
    assert_eq!(replay(&states[0], &segments, u64::MAX).unwrap().lineage, Some(lineage));
}
