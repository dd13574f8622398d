//! Damaged disks after which members are fenced and rebuilt: a damaged log, or a damaged state at the
//! feature level of the release before.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use raft_node::{FEATURE_LEVEL, OLDEST_LEVEL, Scrub, StartError};

use crate::cluster::{Cluster, TIMEOUT, sees, sees_soon, wait_for};
use crate::state_damage::{put, value};

/// The newest file in a directory whose name ends so.
fn newest(directory: &Path, end: &str) -> PathBuf {
    ending_with(directory, end).pop().expect("such a file")
}

/// The oldest comes first.
fn ending_with(directory: &Path, end: &str) -> Vec<PathBuf> {
    let files =
        fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry").path());
    let mut files: Vec<PathBuf> =
        files.filter(|path| path.to_string_lossy().ends_with(end)).collect();
    files.sort();
    files
}

fn flip(file: &Path, at: impl FnOnce(usize) -> usize) {
    let mut bytes = fs::read(file).expect("a file");
    let at = at(bytes.len());
    bytes[at] ^= 0x10;
    fs::write(file, bytes).expect("a file");
}

fn damage_log(data: &Path) {
    flip(&newest(&data.join("log/rocksdb"), ".log"), |length| length / 2);
}

fn damage_state(data: &Path) {
    // A table begins with its data, and ends with its metadata.
    flip(&newest(&data.join("state/state-0"), ".sst"), |_| 20);
}

/// Cuts the end of the log, as a disk does that acknowledges a sync too early.
fn cut_log(data: &Path) {
    let file = newest(&data.join("log/rocksdb"), ".log");
    let bytes = fs::metadata(&file).expect("a file").len();
    fs::OpenOptions::new()
        .write(true)
        .open(file)
        .and_then(|file| file.set_len(bytes / 2))
        .expect("a cut");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_member_is_rebuilt_under_a_new_id() {
    for (what, level, damage) in [
        ("log", FEATURE_LEVEL, damage_log as fn(&Path)),
        ("state", OLDEST_LEVEL, damage_state),
        ("end of the log", FEATURE_LEVEL, cut_log),
    ] {
        let mut cluster = Cluster::new(3);
        cluster.level = level;
        cluster.start_all().await;
        let victim = cluster.follower().await;
        let mut names = Vec::new();
        for _ in 0..20 {
            names.push(cluster.create_one(victim).await);
        }
        let data = cluster.config(victim).data_dir;
        cluster.stop(victim).await;
        damage(&data);
        let again = cluster.start_one(victim).await;
        assert_eq!(again.id(), 4, "{what}: a new id, for its vote is lost");
        sees_soon(&again, what, |s| s.ready && s.members.iter().any(|m| m.id == 4 && m.voter))
            .await;
        for name in &names {
            assert!(sees(&again, name).await, "{what}: {name}");
        }
        assert!(data.join("damaged/log").exists(), "{what}: the damaged data are kept");
        assert!(!data.join("fenced").exists(), "{what}: the fence is gone");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_single_member_does_not_start_and_keeps_its_data() {
    let mut cluster = Cluster::start(1).await;
    cluster.create_one(1).await;
    let data = cluster.config(1).data_dir;
    cluster.stop(1).await;
    damage_log(&data);
    for _ in 0..2 {
        let error = cluster.try_start(cluster.config(1)).await.err().expect("a refusal");
        assert!(matches!(error, StartError::Fenced { .. }), "{error}");
        assert!(error.to_string().contains("restore a backup"), "{error}");
    }
    assert!(data.join("log").exists() && data.join("state").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn damaged_members_never_form_a_new_cluster() {
    let mut cluster = Cluster::start(3).await;
    for id in 1..=3 {
        cluster.create_one(id).await;
    }
    for id in 1..=3 {
        cluster.stop(id).await;
    }
    for id in 1..=3 {
        damage_log(&cluster.config(id).data_dir);
    }
    let starting = (1..=3).map(|id| cluster.try_start(cluster.config(id)));
    let started = tokio::time::timeout(
        Duration::from_secs(2),
        futures::future::select_all(starting.map(Box::pin)),
    )
    .await;
    assert!(started.is_err(), "one of them has started");
    for id in 1..=3 {
        let data = cluster.config(id).data_dir;
        assert!(
            data.join("log").exists() && !data.join("damaged").exists(),
            "{id}: the data are kept"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_with_a_damaged_snapshot_is_rebuilt() {
    let (mut cluster, exits) = Cluster::new_with_exits(3);
    cluster.level = OLDEST_LEVEL;
    cluster.limits.snapshot_log_bytes = 20_000;
    cluster.limits.keep_log_bytes = 2_000;
    cluster.start_all().await;
    let sick = cluster.leader().await;
    let wiped = cluster.follower().await;
    cluster.fill(sick, "s").await;
    // Nothing is written meanwhile, so that no other snapshot takes the place of the damaged one.
    let snapshots = cluster.config(sick).data_dir.join("snapshots");
    flip(&newest(&newest(&snapshots, ""), ".sst"), |_| 20);
    cluster.kill(wiped).await;
    fs::remove_dir_all(cluster.config(wiped).data_dir).expect("a directory");
    cluster.start_one(wiped).await;
    cluster.wait_rejoined(wiped).await;
    let (who, why) = wait_for("the fence", || exits.lock().expect("a list").first().cloned()).await;
    assert!(who == sick && why.contains("snapshot"), "{who}: {why}");
    assert_eq!(exits.lock().expect("a list").len(), 1, "nobody else has ended");
    cluster.kill(sick).await;
    cluster.start_one(sick).await;
    cluster.wait_rejoined(sick).await;
    let name = cluster.create_one(wiped).await;
    for slot in [sick, wiped] {
        let node = cluster.node(slot);
        assert!(
            sees(node, "s0").await && sees(node, "s299").await && sees(node, &name).await,
            "{slot}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leaders_that_cannot_read_an_entry_for_a_follower_keep_serving() {
    let (mut cluster, exits) = Cluster::new_with_exits(3);
    cluster.start_all().await;
    cluster.settle().await;
    let leader = cluster.leader().await;
    let [other, lagging] = [0, 1].map(|step| (leader + step) % 3 + 1);
    cluster.stop(lagging).await;
    // More than two tables of the log, and more than its caches.
    for _ in 0..300 {
        put(cluster.node(leader), "large", value("large")).await;
    }

    // The next leader's bit is behind all that the first one can send.
    for (slot, quarters) in [(leader, 2), (other, 3)] {
        let directory = cluster.config(slot).data_dir.join("log/rocksdb");
        let tables = wait_for("two tables", || {
            Some(ending_with(&directory, ".sst")).filter(|tables| tables.len() > 1)
        });
        flip(&tables.await[0], |length| length * quarters / 4);
    }
    cluster.start_one(lagging).await;
    let begun = Instant::now();
    loop {
        let status = cluster.node(leader).cluster_status(Instant::now() + TIMEOUT).await;
        let notes = status.iter().flat_map(|status| &status.members).map(|member| &member.note);
        if notes.filter(|note| note.contains("damaged")).count() == 2 {
            break;
        }
        assert_eq!(*exits.lock().expect("a list"), []);
        assert!(begun.elapsed() < TIMEOUT, "{status:?}");
        cluster.create_one(leader).await;
    }
    let name = cluster.create_one(other).await;
    assert!(sees(cluster.node(leader), &name).await);
    assert_eq!(*exits.lock().expect("a list"), []);
}

/// Damages the write-ahead log of the log's database.
fn damage_wal(data: &Path) {
    // The file of a running member ends in zeros.
    flip(&newest(&data.join("log/rocksdb"), ".log"), |_| 20);
}

fn damage_snapshot(data: &Path) {
    flip(&newest(&newest(&data.join("snapshots"), ""), ".sst"), |_| 20);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_scrub_finds_damage_and_the_member_is_rebuilt() {
    for (what, level, leads, damage) in [
        ("the log's WAL", FEATURE_LEVEL, true, damage_wal as fn(&Path)),
        ("the state", OLDEST_LEVEL, false, damage_state),
        ("the snapshot", OLDEST_LEVEL, true, damage_snapshot),
    ] {
        let (mut cluster, exits) = Cluster::new_with_exits(3);
        cluster.limits.snapshot_log_bytes = 20_000;
        cluster.limits.keep_log_bytes = 2_000;
        cluster.level = level;
        cluster.scrub = Scrub { every: Duration::from_millis(100), bytes_per_second: 10 << 20 };
        cluster.start_all().await;
        let leader = cluster.leader().await;
        let sick = if leads { leader } else { cluster.follower().await };
        cluster.fill(leader, "s").await;
        let metrics = cluster.node(sick).metrics();
        let passes = metrics.scrub_passes.load(Ordering::Relaxed);
        wait_for("a pass", || {
            (metrics.scrub_passes.load(Ordering::Relaxed) > passes + 1).then_some(())
        })
        .await;
        assert_eq!(
            metrics.scrub_failures.load(Ordering::Relaxed),
            0,
            "{what}: all is sound before"
        );
        damage(&cluster.config(sick).data_dir);
        let (who, why) =
            wait_for("the fence", || exits.lock().expect("a list").first().cloned()).await;
        assert!(who == sick && why.contains("found by the scrub"), "{what}: {who}: {why}");
        assert!(metrics.scrub_failures.load(Ordering::Relaxed) > 0, "{what}");
        cluster.kill(sick).await;
        cluster.start_one(sick).await;
        cluster.wait_rejoined(sick).await;
        assert!(sees(cluster.node(sick), "s0").await, "{what}");
        assert_eq!(exits.lock().expect("a list").len(), 1, "{what}: nobody else has ended");
    }
}
