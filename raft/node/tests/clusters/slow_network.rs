//! Clusters on a slow network: a round trip takes longer than the heartbeat interval.

use std::time::{Duration, Instant};

use raft_state::store::{ReadLevel, Store};

use crate::cluster::{Cluster, TIMEOUT, wait_for};

const DELAY: Duration = Duration::from_millis(20);

/// Many election timeouts.
const CALM: Duration = Duration::from_millis(1500);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_stays_and_reads_succeed_on_a_slow_network() {
    let cluster = Cluster::start_delayed(3, DELAY).await;
    let begun = Instant::now();
    loop {
        let before = cluster.statuses();
        // Nothing is written meanwhile, so that heartbeats alone keep the leader.
        tokio::time::sleep(CALM).await;
        let reader = cluster.follower().await;
        let read =
            cluster.node(reader).read(ReadLevel::Linearizable, Instant::now() + TIMEOUT).await;
        assert!(read.is_ok(), "no read is confirmed");
        let after = cluster.statuses();
        if before.iter().zip(&after).all(|(before, after)| before.term == after.term) {
            break;
        }
        // A machine that was stopped for a moment may have caused an election.
        assert!(begun.elapsed() < TIMEOUT, "no leader stays: {before:?}, then {after:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rounds_of_reads_overlap_on_a_long_link() {
    const READS: u32 = 100;
    let cluster = Cluster::start_delayed(3, DELAY).await;
    for id in [cluster.leader().await, cluster.follower().await] {
        let node = cluster.node(id);
        let begun = Instant::now();
        loop {
            let rounds_before_us = node.metrics().read_index_us.sum();
            let started = Instant::now();
            let read = async |number: u32| {
                // The reads arrive in a steady stream.
                tokio::time::sleep(DELAY / 4 * number).await;
                node.read(ReadLevel::Linearizable, Instant::now() + TIMEOUT).await.unwrap();
            };
            futures::future::join_all((0..READS).map(read)).await;

            // Rounds that follow each other cannot take longer than all reads together.
            let rounds_us = node.metrics().read_index_us.sum() - rounds_before_us;
            if Duration::from_micros(rounds_us) > 2 * started.elapsed() {
                break;
            }
            assert!(begun.elapsed() < TIMEOUT, "member {id} has one round in flight");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn distant_members_with_slow_disks_replace_their_leader() {
    let mut cluster = Cluster::start_delayed(3, Duration::from_millis(150)).await;
    // The first leader has not measured the distance yet, and may be replaced.
    cluster.settle().await;
    (1..=3).for_each(|id| cluster.faults.slow_disk(id, Duration::from_millis(200)));
    let follower = cluster.follower().await;
    cluster.create_one(follower).await;
    let timing = cluster.node(follower).timing();
    assert!(timing.round_trip_us >= 300_000 && timing.election_timeout_us >= 920_000, "{timing:?}");
    cluster.kill(cluster.leader().await).await;
    cluster.create_one(follower).await;
    cluster.faults.heal();
}

/// Connections from one member to another: for votes and heartbeats, for entries, for proposals.
const LANES: usize = 3;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn connections_are_open_before_they_are_needed() {
    let cluster = Cluster::start_delayed(3, DELAY).await;
    let connected =
        || cluster.proxies().iter().all(|proxy| proxy.connections() >= 2 * LANES).then_some(());
    wait_for("a connection from each member to each other", connected).await;
    let broken: Vec<usize> = cluster.proxies().iter().map(|proxy| proxy.break_all()).collect();
    let renewed = || {
        cluster
            .proxies()
            .iter()
            .zip(&broken)
            .all(|(proxy, before)| proxy.accepted() >= before + 2 * LANES)
    };
    wait_for("another connection from each member to each other", || {
        renewed().then(connected).flatten()
    })
    .await;
}
