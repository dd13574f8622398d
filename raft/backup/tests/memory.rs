//! The memory that reading a backup for a restore takes, as the allocator counts it.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::time::Instant;

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use prost::Message;
use raft_backup::{
    Contents, Error, Reader, Replay, RevisionBump, Segment, SegmentEnd, SegmentWriter,
};
use raft_proto::backup as pb;
use raft_state::object_history::HistoryDelta;
use raft_state::store::Store;
use raft_state::txn::{Op, Put};
use raft_state::{Command, Txn};
use tests_solo::{Solo, TestKeyring};

/// With their values they take 20 MB, ten times what a restore may hold of them.
const CHANGES: u64 = 2000;
const VALUE: Bytes = Bytes::from_static(&[1; 10_000]);
/// The changes up to it have expired while the backup was written.
const FLOOR: u64 = 30;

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

fn append_frame(file: &mut Vec<u8>, kind: u8, message: &impl Message) {
    let body = message.encode_to_vec();
    let checksum =
        crc32c::crc32c(&[&(file.len() as u64).to_le_bytes()[..], &[kind], &body].concat());
    file.push(kind);
    file.extend(u32::try_from(body.len()).unwrap().to_le_bytes());
    file.extend(checksum.to_le_bytes());
    file.extend(body);
}

/// The clock steps back at each change.
fn backup_with_history() -> Vec<u8> {
    let change = |revision: u64| pb::Change {
        revision,
        time_ms: (CHANGES - revision).cast_signed(),
        key: "/registry/core/configmaps/default/c".into(),
        operation: pb::change::Operation::Update.into(),
        previous_revision: revision - 1,
        delta: VALUE,
        ..pb::Change::default()
    };
    let mut file = b"TRIREME BACKUP 1".to_vec();
    append_frame(&mut file, b'H', &pb::Header { revision: CHANGES, ..pb::Header::default() });
    for first in (1..=CHANGES).step_by(25) {
        append_frame(
            &mut file,
            b'C',
            &pb::Changes { changes: (first..first + 25).map(change).collect() },
        );
    }
    append_frame(&mut file, b'V', &pb::Coverage { floor: FLOOR, ..pb::Coverage::default() });
    let sha256 = digest(&SHA256, &file).as_ref().to_vec().into();
    append_frame(&mut file, b'Z', &pb::End { sha256, ..pb::End::default() });
    file
}

#[test]
fn a_history_is_restored_whole_in_bounded_memory() {
    let file = backup_with_history();
    let scratch = tempfile::tempdir().unwrap();
    let read = |directory| Reader::new(&file[..]).unwrap().with_history(Some(directory)).contents();
    assert!(matches!(read(scratch.path().join("missing")), Err(Error::Scratch { .. })));
    let mut contents = assert_peak_below(2, || read(scratch.path().into())).unwrap();
    assert_eq!(
        scratch.path().read_dir().unwrap().count(),
        0,
        "a killed restore would leave it behind"
    );
    contents.bump_revisions(RevisionBump(5000)).unwrap();
    let mut history = contents.history.unwrap();

    for _master in 0..2 {
        let mut revision = 5000 + FLOOR;
        let mut clock_steps = 0;
        let mut last = HistoryDelta::default();
        let write = |batch: HistoryDelta| {
            for (change, _) in &batch.changes {
                assert_eq!(
                    (change.previous.unwrap().revision, change.revision),
                    (revision, revision + 1)
                );
                revision += 1;
            }
            clock_steps += batch.clock_steps.len() as u64;
            last = batch;
            Ok(())
        };
        assert_peak_below(2, || history.for_each_batch(write)).unwrap();
        assert_eq!((revision, clock_steps), (5000 + CHANGES, CHANGES - FLOOR - 1));
        assert_eq!(
            (last.coverage.unwrap().floor, last.progress.unwrap().revision),
            (5000 + FLOOR, revision)
        );
    }
}

#[tokio::test]
async fn a_segment_is_replayed_one_frame_at_a_time() {
    let store = Solo::new();
    let mut cursor = store.watch(b"", store.snapshot().revision()).unwrap();
    let mut writer = SegmentWriter::new(0);
    for _ in 0..CHANGES {
        let put = Op::Put(Put {
            key: "k".into(),
            value: Some(VALUE),
            lease: Some(0),
            want_previous: false,
        });
        store
            .propose(
                vec![Command::EtcdTxn(Txn { then: vec![put], ..Txn::default() })],
                Instant::now(),
            )
            .await
            .unwrap();
        writer.push(&cursor.next(1).await.unwrap().events[0], 0, &TestKeyring);
    }
    let snapshot = store.snapshot();
    let revision = snapshot.revision();
    let file = writer.finish(SegmentEnd {
        revision,
        time_us: 0,
        snapshot,
        has_leases: false,
        files: Bytes::new(),
        previous: String::new(),
    });

    let mut replay = Replay::new(Contents::default(), 0, revision);
    assert_peak_below(2, || replay.apply(Segment::read(&mut &file[..])?)).unwrap();
    assert_eq!(
        replay.finish().versions.iter().map(|(at, _)| at.revision).collect::<Vec<_>>(),
        [revision]
    );
}
