//! Leases on three members: renewed at any of them, expired on time, never early.

use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_node::Node;
use raft_state::store::Store;
use raft_state::txn::{Op, Put};
use raft_state::{Command, Outcome, Txn};

use crate::cluster::{Cluster, TIMEOUT, sees_soon};
use crate::durations::assert_within;

const TTL: Duration = Duration::from_secs(2);

async fn run(node: &Node, command: Command) -> Outcome {
    node.propose(vec![command], Instant::now() + TIMEOUT).await.expect("an outcome").remove(0)
}

/// A lease with a key on it.
async fn grant(node: &Node, id: i64) {
    assert!(matches!(
        run(node, Command::LeaseGrant { id, ttl_s: 2 }).await,
        Outcome::LeaseGranted { .. }
    ));
    let key = Bytes::from(format!("leased-{id}"));
    let put = Put { key: key.clone(), value: Some(key), lease: Some(id), want_previous: false };
    run(node, Command::EtcdTxn(Txn { then: vec![Op::Put(put)], ..Txn::default() })).await;
}

async fn renew(node: &Node, id: i64) -> bool {
    node.lease_keep_alive(vec![id], Instant::now() + TIMEOUT).await.expect("an answer")[0].is_some()
}

/// Renews a lease of [`TTL`], and moves `renewed` to this request. A busy machine may delay the
/// request until the lease has expired.
async fn keep(node: &Node, id: i64, renewed: &mut Instant) {
    let sent = Instant::now();
    if renew(node, id).await {
        *renewed = sent;
        return;
    }
    let age = renewed.elapsed();
    assert!(age >= TTL, "lease {id} ended after {age:?}");
    assert_within(age, TTL);
}

/// Waits until the lease's key is gone at this member.
async fn wait_expired(node: &Node, id: i64) -> Instant {
    let deadline = Instant::now() + TIMEOUT;
    while node.snapshot().get(format!("leased-{id}").as_bytes()).is_some() {
        assert!(Instant::now() < deadline, "lease {id} does not end");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    Instant::now()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lease_expires_when_it_is_not_renewed() {
    let cluster = Cluster::start(3).await;
    let follower = cluster.node(cluster.follower().await);
    let granted = Instant::now();
    grant(follower, 1).await;
    grant(follower, 2).await;
    let times =
        follower.lease_times(vec![1, 9], Instant::now() + TIMEOUT).await.expect("an answer");
    match times[0] {
        Some(time) => assert!(time.granted_s == 2 && time.left <= TTL, "{time:?}"),
        None => assert!(granted.elapsed() >= TTL, "the lease ended early"),
    }
    assert_eq!(times[1], None);
    let mut renewed = granted;
    while granted.elapsed() < TTL * 2 || follower.snapshot().get(b"leased-2").is_some() {
        assert_within(granted.elapsed(), TTL * 2);
        keep(follower, 1, &mut renewed).await;
        tokio::time::sleep(TTL / 5).await;
    }
    let ended = wait_expired(follower, 1).await - renewed;
    assert!(ended >= TTL, "after {ended:?}");
    assert!(!renew(follower, 1).await);
    eprintln!("a lease of {TTL:?} ended after {ended:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_ends_no_lease_early() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let mut renewed = Instant::now();
    grant(cluster.node(leader), 1).await;
    tokio::time::sleep(TTL / 2).await;
    let follower = cluster.follower().await;
    keep(cluster.node(follower), 1, &mut renewed).await;
    cluster.kill(leader).await;
    let next = cluster.leader_other_than(leader).await;
    let ended = wait_expired(cluster.node(next), 1).await;
    assert!(ended - renewed >= TTL, "after {:?}", ended - renewed);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leases_expire_after_another_member_led_for_a_moment() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.node(cluster.leader().await);
    let mut renewed = Instant::now();
    grant(leader, 1).await;
    // As a member does that leads for a moment, unnoticed by this one.
    let Outcome::LeaseEpochOpened { epoch } =
        run(leader, Command::OpenLeaseEpoch { holder: 999 }).await
    else {
        panic!("no lease epoch")
    };
    let opened = Instant::now();
    while leader.snapshot().lease_epoch() == epoch {
        assert!(opened.elapsed() < TIMEOUT, "the leader goes on in a lease epoch that is over");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    keep(leader, 1, &mut renewed).await;
    wait_expired(leader, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn renewals_go_on_through_an_election() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = cluster.node(cluster.follower().await).clone();
    let mut renewed = Instant::now();
    grant(&follower, 1).await;
    cluster.kill(leader).await;
    let began = Instant::now();
    while began.elapsed() < TTL * 2 {
        keep(&follower, 1, &mut renewed).await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_renewals_share_messages() {
    let cluster = Cluster::start(3).await;
    let follower = cluster.node(cluster.follower().await);
    let grants = (1..=2000).map(|id| Command::LeaseGrant { id, ttl_s: 60 }).collect();
    follower.propose(grants, Instant::now() + TIMEOUT).await.expect("outcomes");
    let began = Instant::now();
    let asks = (1..=2000).map(|id| follower.lease_keep_alive(vec![id], Instant::now() + TIMEOUT));
    let answers = futures::future::join_all(asks).await;
    assert!(answers.into_iter().all(|answer| answer.expect("an answer")[0].is_some()));
    eprintln!("2000 renewals at once through a follower: {:?}", began.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leases_keep_their_remaining_time_across_leaders() {
    const LONG: Duration = Duration::from_secs(600);
    let mut cluster = Cluster::start(3).await;
    let left = async |node: &Node, id| {
        node.lease_times(vec![id], Instant::now() + TIMEOUT).await.unwrap()[0].unwrap().left
    };
    for id in [1, 2] {
        run(cluster.node(1), Command::LeaseGrant { id, ttl_s: 600 }).await;
    }
    let mut after = LONG;
    for _ in 0..3 {
        let leader = cluster.leader().await;
        let follower = cluster.node(cluster.follower().await).clone();
        // The time that the next leader must not give back.
        tokio::time::sleep(Duration::from_secs(1)).await;
        let before = left(&follower, 1).await;
        let renewed = Instant::now();
        assert!(renew(&follower, 2).await);
        cluster.kill(leader).await;
        after = left(&follower, 1).await;
        // A deadline grows by the time that its message takes.
        assert_within(after.saturating_sub(before), Duration::from_millis(10));
        assert!(left(&follower, 2).await + renewed.elapsed() >= LONG, "a renewal was lost");
        sees_soon(&cluster.start_one(leader).await, "ready", |status| status.ready).await;
    }
    assert!(
        after < LONG - Duration::from_millis(500),
        "a new leader gave the time back: {after:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stalled_renewal_counts_from_its_answer() {
    const STALL: Duration = Duration::from_millis(700);
    let cluster = Cluster::start(3).await;
    run(cluster.node(1), Command::LeaseGrant { id: 1, ttl_s: 600 }).await;
    for member in [cluster.leader().await, cluster.follower().await] {
        let node = cluster.node(member);
        assert!(renew(node, 1).await);
        (1..=3).for_each(|id| cluster.faults.cut(id, id % 3 + 1));
        let heal = async {
            tokio::time::sleep(STALL).await;
            let healed = Instant::now();
            cluster.faults.heal();
            healed
        };
        let (_, healed) = tokio::join!(renew(node, 1), heal);
        let left =
            node.lease_times(vec![1], Instant::now() + TIMEOUT).await.unwrap()[0].unwrap().left;
        // Followers get whole milliseconds.
        assert!(
            left + healed.elapsed() >= Duration::from_millis(599_999),
            "{left:?} at member {member}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_rebuilds_the_deadlines_of_many_leases() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = cluster.node(cluster.follower().await).clone();
    let grants = (2..=3000).map(|id| Command::LeaseGrant { id, ttl_s: 600 }).collect();
    follower.propose(grants, Instant::now() + TIMEOUT).await.expect("outcomes");
    grant(&follower, 1).await;
    assert!(renew(&follower, 3000).await);
    cluster.kill(leader).await;
    assert!(renew(&follower, 3000).await);
    wait_expired(&follower, 1).await;
    assert_eq!(follower.snapshot().leases().len(), 2999);
}
