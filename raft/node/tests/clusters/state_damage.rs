//! A damaged state is repaired in place: the member keeps its id and its vote, and no process ends.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use raft_node::{FEATURE_LEVEL, Node, Scrub, StartError};
use raft_state::store::{PastRead, ReadError, Store};
use raft_state::{Action, Command, Expect, KeyRange, ObjectCommand, Outcome, Payload, Revision};

use crate::cluster::{Cluster, TIMEOUT, copy_directory, key, sees, wait_for};

/// The length of a value: it fills a block of its own.
const VALUE_BYTES: usize = 40_000;

/// The keys that every test writes. `old` is written twice, so that its first value is superseded.
const LIVE: [&str; 3] = ["a", "b", "c"];
const SUPERSEDED: &str = "superseded";

/// A value that does not compress, so that it can be found in a table.
pub(crate) fn value(name: &str) -> Vec<u8> {
    let mut state = name.bytes().map(u64::from).sum::<u64>();
    let mut next = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        state.to_be_bytes()[0]
    };
    (0..VALUE_BYTES).map(|_| next()).collect()
}

pub(crate) async fn put(node: &Node, name: &str, value: Vec<u8>) -> Revision {
    let action = Action::Put(Payload::Opaque(value.into()));
    let put = ObjectCommand { key: key(name), epoch: None, expect: Expect::Any, action };
    let outcomes = node.propose(vec![Command::Object(put)], Instant::now() + TIMEOUT).await;
    match outcomes.expect("a write")[..] {
        [Outcome::Done { revision }] => revision,
        ref other => panic!("{other:?}"),
    }
}

fn files(path: &Path) -> Vec<PathBuf> {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().flat_map(|entry| files(&entry.path())).collect(),
        Err(_) => vec![path.to_owned()],
    }
}

/// A cluster with the values on its disks.
struct Filled {
    cluster: Cluster,
    /// The revision of the superseded value.
    old: Revision,
}

#[derive(Clone, Copy, PartialEq)]
enum Log {
    Whole,
    Purged,
}

impl Filled {
    async fn start(count: u64, log: Log, scrubs: bool) -> Self {
        let mut cluster = Cluster::new(count);
        if log == Log::Purged {
            cluster.limits.snapshot_log_bytes = 20_000;
            cluster.limits.keep_log_bytes = 2_000;
        }
        if scrubs {
            cluster.scrub = Scrub { every: Duration::from_millis(200), bytes_per_second: 10 << 20 };
        }
        cluster.start_all().await;
        let is_at_level = || cluster.running().all(|node| node.levels().cluster() == FEATURE_LEVEL);
        wait_for("the feature level", || is_at_level().then_some(())).await;

        let leader = cluster.leader().await;
        let node = cluster.node(leader).clone();
        let old = put(&node, "old", value(SUPERSEDED)).await;
        for name in LIVE {
            put(&node, name, value(name)).await;
        }
        put(&node, "old", Vec::new()).await;
        if log == Log::Purged {
            let is_purged = || cluster.running().all(|node| node.raft_status().purged_index > 0);
            wait_for("the purge", || is_purged().then_some(())).await;
        }

        // A restart flushes the state, and empties the cache of recent events.
        for slot in 1..=count {
            assert!(sees(cluster.node(slot), "old").await);
            cluster.stop(slot).await;
            cluster.start_one(slot).await;
        }
        Self { cluster, old }
    }

    /// Flips a bit of a value in the tables of the state and of its snapshots.
    fn flip(&self, slot: u64, name: &str) {
        let part = &value(name)[1000..1032];
        let mut flipped = 0;
        let directory = self.cluster.config(slot).data_dir;
        for path in ["state", "snapshots"].iter().flat_map(|name| files(&directory.join(name))) {
            let bytes = fs::read(&path).unwrap_or_default();
            if let Some(at) = bytes.windows(part.len()).position(|window| window == part)
                && let Ok(file) = fs::OpenOptions::new().write(true).open(&path)
            {
                file.write_all_at(&[bytes[at] ^ 1], at as u64).expect("a table");
                flipped += 1;
            }
        }
        assert!(flipped > 0, "{name} is in no table of {slot}");
    }

    async fn repaired(&self, slot: u64) {
        let metrics = self.cluster.node(slot).metrics();
        let is_done = || {
            metrics.state_repairs.load(Ordering::Relaxed) > 0
                && metrics.state_damaged.load(Ordering::Relaxed) == 0
        };
        wait_for("the repair", || is_done().then_some(())).await;
    }

    async fn read_old(&self, slot: u64) -> Result<Vec<u8>, ReadError> {
        let read = PastRead::of(KeyRange::ALL, self.old);
        let past = self.cluster.node(slot).read_past(read, Instant::now() + TIMEOUT).await?;
        Ok(past.snapshot.get(&key("old")).expect("it existed").value().into_owned())
    }

    /// Checks that a member has its id and all live values, also after a restart without a repair.
    async fn check(&mut self, slot: u64) {
        for _ in 0..2 {
            let name = self.cluster.create_one(slot).await;
            let node = self.cluster.node(slot).clone();
            assert_eq!(node.id(), slot);
            assert!(sees(&node, &name).await);
            for name in LIVE {
                assert_eq!(node.snapshot().get(&key(name)).expect(name).value(), value(name));
            }
            self.cluster.stop(slot).await;
            let again = self.cluster.start_one(slot).await;
            assert_eq!(again.metrics().state_damage_found.load(Ordering::Relaxed), 0);
        }
    }

    async fn start_together(&mut self, slots: &[u64]) {
        let starts = slots.iter().map(|slot| self.cluster.try_start(self.cluster.config(*slot)));
        let started = tokio::time::timeout(TIMEOUT, futures::future::join_all(starts)).await;
        for (slot, node) in slots.iter().zip(started.expect("starts in time")) {
            let node: Arc<Node> = node.expect("a start");
            self.cluster.nodes[*slot as usize - 1] = Some(node);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compaction_meets_damage_beside_a_dead_member() {
    for log in [Log::Whole, Log::Purged] {
        let mut filled = Filled::start(3, log, false).await;
        filled.cluster.kill(3).await;
        filled.flip(2, "b");
        let node = filled.cluster.node(1).clone();
        let revision = put(&node, "last", Vec::new()).await;
        let compact = vec![Command::Compact { revision }];
        node.propose(compact, Instant::now() + TIMEOUT).await.expect("a compaction");
        filled.repaired(2).await;
        filled.check(2).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_read_of_damaged_data_fails_alone_and_another_member_has_them() {
    let mut filled = Filled::start(3, Log::Purged, false).await;
    let leader = filled.cluster.leader().await;
    filled.flip(leader, SUPERSEDED);
    assert!(matches!(filled.read_old(leader).await, Err(ReadError::Stopping(_))));

    // Writes go on through the repair, and reach the new files.
    let metrics = filled.cluster.node(leader).metrics().clone();
    let begun = Instant::now();
    while metrics.state_repairs.load(Ordering::Relaxed) == 0 {
        filled.cluster.create_one(leader).await;
        assert!(begun.elapsed() < TIMEOUT, "no repair");
    }
    assert_eq!(filled.read_old(leader).await.expect("the old value"), value(SUPERSEDED));
    filled.check(leader).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn live_data_that_every_voter_has_lost_come_from_memory() {
    for count in [1, 3] {
        let mut filled = Filled::start(count, Log::Purged, true).await;
        (1..=count).for_each(|slot| filled.flip(slot, "b"));
        for slot in 1..=count {
            filled.repaired(slot).await;
        }
        for slot in 1..=count {
            filled.check(slot).await;
            let old = filled.read_old(slot).await;
            let is_true = old.as_ref().is_ok_and(|old| *old == value(SUPERSEDED));
            // One of three may have fetched a state before that was damaged.
            assert!(matches!(old, Err(ReadError::Compacted { .. })) || (count > 1 && is_true));
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_dropped_while_a_stopped_voter_may_have_it() {
    let mut filled = Filled::start(3, Log::Purged, false).await;
    filled.cluster.stop(3).await;
    for slot in [1, 2] {
        filled.flip(slot, SUPERSEDED);
    }
    for slot in [1, 2] {
        assert!(filled.read_old(slot).await.is_err());
        let metrics = filled.cluster.node(slot).metrics();
        wait_for("the salvage", || {
            (metrics.state_repairs.load(Ordering::Relaxed) > 0).then_some(())
        })
        .await;
    }
    filled.cluster.create_one(1).await;
    assert!(matches!(filled.read_old(1).await, Err(ReadError::Stopping(_))));

    filled.cluster.start_one(3).await;
    for slot in [1, 2] {
        filled.repaired(slot).await;
        assert_eq!(filled.read_old(slot).await.expect("the old value"), value(SUPERSEDED));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_start_with_damage_regain_their_states_without_a_leader() {
    for (log, damaged, started) in [
        (Log::Whole, &[1, 2, 3][..], &[1, 2, 3][..]),
        (Log::Purged, &[1, 2], &[1, 2, 3]),
        (Log::Purged, &[1], &[1, 2]),
    ] {
        let mut filled = Filled::start(3, log, false).await;
        for slot in 1..=3 {
            filled.cluster.stop(slot).await;
        }
        for (slot, name) in damaged.iter().zip(LIVE) {
            filled.flip(*slot, name);
        }
        filled.start_together(started).await;
        for slot in damaged {
            assert_eq!(filled.read_old(*slot).await.expect("the old value"), value(SUPERSEDED));
            filled.check(*slot).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_sound_state_is_pushed_from_behind_a_closed_port() {
    for sound_one_leads in [true, false] {
        let mut filled = Filled::start(3, Log::Purged, false).await;
        filled.cluster.settle().await;
        let leader = filled.cluster.leader().await;
        let sound = if sound_one_leads { leader } else { leader % 3 + 1 };
        let damaged: Vec<u64> = (1..=3).filter(|slot| *slot != sound).collect();
        for (slot, name) in damaged.iter().zip(LIVE) {
            filled.cluster.kill(*slot).await;
            filled.cluster.faults.block(*slot, sound);
            filled.flip(*slot, name);
        }

        filled.start_together(&damaged).await;
        for slot in damaged {
            assert_eq!(filled.read_old(slot).await.expect("the old value"), value(SUPERSEDED));
            let name = filled.cluster.create_one(slot).await;
            assert!(sees(filled.cluster.node(slot), &name).await);
            assert_eq!(filled.cluster.node(slot).id(), slot);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_sender_learns_of_its_damage_from_a_member_that_starts() {
    let mut filled = Filled::start(3, Log::Purged, false).await;
    filled.cluster.kill(3).await;
    filled.cluster.kill(2).await;
    filled.flip(1, "a");
    filled.flip(2, "b");
    // Only the memory of 1 has all live data, and nothing else reads its disk.
    filled.start_together(&[2]).await;
    for name in LIVE {
        let snapshot = filled.cluster.node(2).snapshot();
        assert_eq!(snapshot.get(&key(name)).expect(name).value(), value(name));
    }
    assert!(filled.cluster.node(1).metrics().state_repairs.load(Ordering::Relaxed) > 0);
    filled.cluster.create_one(2).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_regains_a_state_that_is_ahead_of_its_log() {
    let mut filled = Filled::start(3, Log::Purged, false).await;
    filled.cluster.kill(3).await;
    filled.cluster.stop(2).await;
    filled.cluster.start_one(2).await;
    filled.cluster.fill(1, "later").await;
    filled.cluster.kill(1).await;
    filled.flip(3, "a");
    filled.start_together(&[3]).await;
    assert!(sees(filled.cluster.node(3), "later299").await);
    filled.check(3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_member_starts_without_old_versions_but_not_without_live_data() {
    let mut filled = Filled::start(1, Log::Purged, false).await;
    filled.cluster.stop(1).await;
    filled.flip(1, SUPERSEDED);
    filled.cluster.start_one(1).await;
    let node = filled.cluster.node(1).clone();
    wait_for("the compaction", || (node.snapshot().compacted() > filled.old).then_some(())).await;
    assert!(matches!(filled.read_old(1).await, Err(ReadError::Compacted { .. })));
    filled.check(1).await;

    filled.cluster.stop(1).await;
    filled.flip(1, "b");
    let state = filled.cluster.config(1).data_dir.join("state");
    let tables =
        files(&state).into_iter().filter(|path| path.extension().is_some_and(|end| end == "sst"));
    let tables: Vec<PathBuf> = tables.collect();
    let error = filled.cluster.try_start(filled.cluster.config(1)).await.err().expect("a refusal");
    assert!(matches!(error, StartError::Fenced { .. }), "{error}");
    assert!(error.to_string().contains("restore a backup"), "{error}");
    assert!(tables.iter().all(|table| table.exists()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_member_with_a_damaged_manifest_starts_from_its_snapshot() {
    let mut filled = Filled::start(1, Log::Purged, false).await;
    filled.cluster.stop(1).await;
    for path in files(&filled.cluster.config(1).data_dir.join("state")) {
        if path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"MANIFEST")) {
            let mut bytes = fs::read(&path).expect("a manifest");
            bytes[10] ^= 1;
            fs::write(&path, bytes).expect("a manifest");
        }
    }
    filled.cluster.start_one(1).await;
    filled.repaired(1).await;
    assert_eq!(filled.read_old(1).await.expect("the old value"), value(SUPERSEDED));
    filled.check(1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_its_standing_is_fenced() {
    let mut filled = Filled::start(3, Log::Purged, false).await;
    filled.cluster.stop(3).await;
    filled.flip(3, "a");
    fs::remove_file(filled.cluster.config(3).data_dir.join("standing")).expect("a standing");
    filled.cluster.start_one(3).await;
    filled.cluster.wait_rejoined(3).await;
}

/// The order in which a member asks the others for a state puts the stale one first.
const STALE: u64 = 1;
const RESTORED: u64 = 2;
const WITNESS: u64 = 3;

/// Puts back a copy of a member from before some events, which leave it stopped, and damages it.
/// Its repair needs another member's state, and takes two seconds to store that state's later term.
async fn restored_and_damaged(events: impl AsyncFnOnce(&mut Cluster)) -> Cluster {
    let mut filled = Filled::start(3, Log::Purged, false).await;
    filled.cluster.stop(RESTORED).await;
    let data = filled.cluster.config(RESTORED).data_dir;
    let copy = data.with_extension("copy");
    copy_directory(&data, &copy);
    filled.cluster.start_one(RESTORED).await;
    events(&mut filled.cluster).await;

    copy_directory(&copy, &data);
    fs::remove_dir_all(data.join("snapshots")).expect("its snapshots");
    filled.flip(RESTORED, "a");
    filled.cluster.faults.slow_disk(RESTORED, Duration::from_secs(2));
    filled.cluster
}

/// All members store an entry of a new term, which this one leads.
async fn lead_new_term(cluster: &Cluster, leader: u64) {
    for id in [STALE, leader] {
        cluster.create_one(id).await;
        cluster.node(id).transfer(id, Instant::now() + TIMEOUT).await.expect("a transfer");
    }
    cluster.create_one(STALE).await;
}

/// The stale member restarts, and lacks a write that the other two have acknowledged.
async fn write_with_witness(cluster: &mut Cluster) {
    lead_new_term(cluster, WITNESS).await;
    cluster.stop(STALE).await;
    cluster.create_one(WITNESS).await;
    cluster.stop(RESTORED).await;
    cluster.faults.cut(STALE, WITNESS);
    cluster.start_one(STALE).await;
}

/// Starts the restored member beside some events, and returns why it is fenced.
async fn fence_of_restored(cluster: &Cluster, events: impl Future<Output = ()>) -> String {
    let config = cluster.config(RESTORED);
    let marker = config.data_dir.join("fenced");
    let reason = || fs::read_to_string(&marker).ok().filter(|reason| !reason.is_empty());
    let start = async {
        let node = cluster.try_start(config).await.expect("a start");
        node.kill().await;
        panic!("it has started as member {}", node.id());
    };
    let events = async {
        events.await;
        std::future::pending().await
    };
    tokio::select! {
        reason = wait_for("the fence", reason) => reason,
        never = start => never,
        never = events => never,
    }
}

async fn wait_until_asked_for_state(node: &Node) {
    let built = || node.metrics().snapshot_build_us.count();
    let before = built();
    wait_for("a request for the state", || (built() > before).then_some(())).await;
}

async fn wait_for_directory(cluster: &Cluster, name: &str) {
    let path = cluster.config(RESTORED).data_dir.join(name);
    wait_for(name, || path.exists().then_some(())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn witnesses_are_heard_before_a_state_is_fetched() {
    let cluster = restored_and_damaged(write_with_witness).await;
    let events = async {
        wait_until_asked_for_state(cluster.node(STALE)).await;
        cluster.faults.cut(RESTORED, WITNESS);
    };
    assert!(fence_of_restored(&cluster, events).await.contains("it had stored entry"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_witness_that_is_reachable_only_during_a_repair_is_heard() {
    let cluster = restored_and_damaged(write_with_witness).await;
    let faults = &cluster.faults;
    faults.cut(RESTORED, STALE);
    faults.cut(RESTORED, WITNESS);
    let events = async {
        // A salvage, which follows a search without an answer.
        wait_for_directory(&cluster, "repair").await;
        faults.mend(RESTORED, STALE);
        wait_until_asked_for_state(cluster.node(STALE)).await;
        faults.mend(RESTORED, WITNESS);
        // The vote is stored, and the new state is about to be verified.
        wait_for_directory(&cluster, "snapshots").await;
        faults.cut(RESTORED, WITNESS);
    };
    assert!(fence_of_restored(&cluster, events).await.contains("it had stored entry"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetched_state_does_not_hide_a_forgotten_campaign() {
    let cluster = restored_and_damaged(async |cluster| {
        lead_new_term(cluster, RESTORED).await;
        cluster.stop(STALE).await;
        cluster.create_one(RESTORED).await;
        cluster.kill(WITNESS).await;
        cluster.kill(RESTORED).await;
        cluster.start_one(STALE).await;
    })
    .await;
    cluster.faults.cut(RESTORED, STALE);
    let events = async {
        wait_for_directory(&cluster, "repair").await;
        cluster.faults.mend(RESTORED, STALE);
    };
    assert!(fence_of_restored(&cluster, events).await.contains("no record of its campaign"));
}
