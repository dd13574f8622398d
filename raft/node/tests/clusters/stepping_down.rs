//! Running members with a damaged log: they hand over, and leave only when they can be spared.

use std::fs;
use std::os::unix::fs::FileExt;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use raft_node::{Scrub, Timing};

use crate::cluster::{Cluster, Exits, TIMEOUT, sees, sees_soon, wait_for};

/// In the time of so many passes of its scrub, a damaged member asks several times to leave.
const PASSES: u64 = 20;

/// Three members with a short log, and with timeouts that a busy machine does not reach.
async fn start() -> (Cluster, Exits) {
    let (mut cluster, exits) = Cluster::new_with_exits(3);
    cluster.scrub = Scrub { every: Duration::from_millis(100), bytes_per_second: 10 << 20 };
    cluster.timings =
        vec![Timing { election: Some(Duration::from_secs(2)), ..Timing::default() }; 3];
    cluster.start_all().await;
    cluster.settle().await;
    (cluster, exits)
}

/// The leader, and then its followers.
async fn roles(cluster: &Cluster) -> [u64; 3] {
    let leader = cluster.leader().await;
    [leader, leader % 3 + 1, (leader + 1) % 3 + 1]
}

/// Flips a bit in the first record of a running member's log.
fn damage_log(cluster: &Cluster, slot: u64) {
    let files = fs::read_dir(cluster.config(slot).data_dir.join("log/rocksdb")).expect("a log");
    let paths = files.map(|file| file.expect("a file").path());
    let newest = paths.filter(|path| path.extension().is_some_and(|end| end == "log")).max();
    let file = fs::File::options().read(true).write(true).open(newest.expect("a WAL")).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, 20).expect("a record");
    file.write_all_at(&[byte[0] ^ 0x10], 20).expect("a write");
}

/// Waits until a member has found its damage again and again.
async fn keeps_finding_damage(cluster: &Cluster, slot: u64) {
    let failures = || cluster.node(slot).metrics().scrub_failures.load(Ordering::Relaxed);
    let before = failures();
    wait_for("the scrub's finding", || (failures() >= before + PASSES).then_some(())).await;
}

fn ended(exits: &Exits) -> Vec<u64> {
    exits.lock().expect("a list").iter().map(|(slot, _)| *slot).collect()
}

fn term(cluster: &Cluster) -> u64 {
    cluster.statuses().iter().map(|status| status.term).max().expect("a member")
}

async fn rebuild(cluster: &mut Cluster, slot: u64) {
    cluster.kill(slot).await;
    cluster.start_one(slot).await;
    cluster.wait_rejoined(slot).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_leader_stays_until_the_dead_master_is_back() {
    let (mut cluster, exits) = start().await;
    let [damaged, sound, dead] = roles(&cluster).await;
    cluster.kill(dead).await;
    damage_log(&cluster, damaged);

    sees_soon(cluster.node(sound), "it takes over", |s| s.leads).await;
    keeps_finding_damage(&cluster, damaged).await;
    assert_eq!(ended(&exits), [0; 0]);
    let name = cluster.create_one(sound).await;

    cluster.start_one(dead).await;
    wait_for("the fence", || (ended(&exits) == [damaged]).then_some(())).await;
    rebuild(&mut cluster, damaged).await;
    assert!(sees(cluster.node(damaged), &name).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_damaged_members_beside_a_dead_one_come_to_rest() {
    let (mut cluster, exits) = start().await;
    let [leader, follower, dead] = roles(&cluster).await;
    cluster.kill(dead).await;
    let before = term(&cluster);
    damage_log(&cluster, leader);
    damage_log(&cluster, follower);

    tokio::join!(keeps_finding_damage(&cluster, leader), keeps_finding_damage(&cluster, follower));
    assert_eq!(ended(&exits), [0; 0]);
    // The leader may hand over once, before the follower has found its damage.
    let elections = term(&cluster) - before;
    assert!(elections <= 3, "{elections} elections");
    cluster.create_one(follower).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_damaged_members_leave_in_turn_whoever_leads() {
    let (mut cluster, exits) = start().await;
    let [sound, first, second] = roles(&cluster).await;
    let name = cluster.create_one(sound).await;
    damage_log(&cluster, first);
    wait_for("the first fence", || (ended(&exits) == [first]).then_some(())).await;
    cluster.kill(first).await;

    // The next leaders have not seen the first one leave.
    cluster.node(sound).transfer(second, Instant::now() + TIMEOUT).await.expect("a transfer");
    damage_log(&cluster, second);
    keeps_finding_damage(&cluster, second).await;
    assert_eq!(ended(&exits), [first]);
    cluster.create_one(sound).await;

    cluster.start_one(first).await;
    cluster.wait_rejoined(first).await;
    wait_for("the second fence", || (ended(&exits) == [first, second]).then_some(())).await;
    rebuild(&mut cluster, second).await;
    assert!(sees(cluster.node(second), &name).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn of_three_damaged_members_only_one_leaves() {
    let (mut cluster, exits) = start().await;
    (1..=3).for_each(|slot| damage_log(&cluster, slot));
    let first = wait_for("a fence", || ended(&exits).first().copied()).await;
    cluster.kill(first).await;

    let other = first % 3 + 1;
    keeps_finding_damage(&cluster, other).await;
    assert_eq!(ended(&exits), [first]);
    cluster.create_one(other).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_member_stays_beside_a_full_disk() {
    let (cluster, exits) = start().await;
    let [leader, damaged, full] = roles(&cluster).await;
    cluster.faults.fill_disk(full, Some(0));
    let begun = Instant::now();
    loop {
        let status = cluster.node(leader).cluster_status(Instant::now() + TIMEOUT).await.unwrap();
        let member = status.members.iter().find(|it| it.member.id == full).expect("a member");
        if member.note.contains("nearly full") {
            break;
        }
        assert!(begun.elapsed() < TIMEOUT, "{status:?}");
    }
    damage_log(&cluster, damaged);

    keeps_finding_damage(&cluster, damaged).await;
    assert_eq!(ended(&exits), [0; 0]);
    cluster.create_one(leader).await;

    cluster.faults.fill_disk(full, None);
    wait_for("the fence", || (ended(&exits) == [damaged]).then_some(())).await;
}
