//! Leaders that followers hear and cannot connect to.

use std::time::Instant;

use raft_node::{Limits, Timing};
use raft_state::store::Store;
use tokio::time::timeout;

use crate::cluster::{Cluster, TIMEOUT, sees};
use crate::durations::{SEVERAL_ELECTIONS, start_steady};

async fn assert_term_lasts(cluster: &Cluster, leader: u64) {
    let mut status = cluster.node(leader).status();
    let term = status.borrow().term;
    assert!(
        timeout(SEVERAL_ELECTIONS, status.wait_for(|now| now.term != term)).await.is_err(),
        "leadership flaps"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_behind_a_closed_port_hands_over_once() {
    let cluster = start_steady().await;
    let closed = cluster.leader().await;
    let others = || (1..=3).filter(move |id| *id != closed);
    others().for_each(|other| cluster.faults.block(other, closed));
    for other in others() {
        let name = cluster.create_one(other).await;
        assert!(sees(cluster.node(other), &name).await);
    }
    assert_term_lasts(&cluster, cluster.leader_other_than(closed).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_locked_out_follower_does_not_move_leadership_to_a_full_disk() {
    let cluster = start_steady().await;
    cluster.settle().await;
    let leader = cluster.leader().await;
    let locked_out = leader % 3 + 1;
    // Below the reserve, and above the quarter of it at which a member stores no entries.
    let free_bytes = Limits::default().reserve_bytes / 2;
    cluster.faults.fill_disk(locked_out % 3 + 1, Some(free_bytes));
    cluster.create_one(leader).await;
    cluster.faults.block(locked_out, leader);
    assert_term_lasts(&cluster, leader).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_side_lacks_room_hands_over_to_the_bridge() {
    let cluster = Cluster::start(5).await;
    cluster.settle().await;
    let leader = cluster.leader().await;
    let [full, bridge, far @ ..] = [0, 1, 2, 3].map(|step| (leader + step) % 5 + 1);
    cluster.faults.fill_disk(full, Some(0));
    let deadline = Instant::now() + TIMEOUT;
    loop {
        cluster.create_one(leader).await;
        let status = cluster.node(leader).cluster_status(deadline).await.unwrap();
        if status.members[full as usize - 1].note.contains("full") {
            break;
        }
    }
    for other in far {
        cluster.faults.cut(leader, other);
        cluster.faults.cut(full, other);
    }

    let name = cluster.create_one(bridge).await;
    assert_eq!(cluster.leader_other_than(leader).await, bridge);
    assert!(sees(cluster.node(far[0]), &name).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_demoted_leader_does_not_hand_over_to_a_full_disk() {
    let cluster = start_steady().await;
    cluster.settle().await;
    let leader = cluster.leader().await;
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    cluster.faults.fill_disk(others[0], Some(Limits::default().reserve_bytes / 2));
    cluster.create_one(leader).await;
    // The leader learns of the disk from a report.
    assert_term_lasts(&cluster, leader).await;

    let term = cluster.node(leader).status().borrow().term;
    cluster.node(leader).demote(leader, Instant::now() + TIMEOUT).await.expect("a demotion");
    assert_eq!(cluster.leader_other_than(leader).await, others[1]);
    assert_eq!(cluster.node(others[1]).status().borrow().term, term + 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_priority_does_not_move_leadership_out_of_reach() {
    let mut cluster = Cluster::new(3);
    let timing = |leader_priority| Timing {
        leader_priority,
        election: Some(SEVERAL_ELECTIONS / 4),
        ..Timing::default()
    };
    cluster.timings = [100, 200, 100].map(timing).into();
    cluster.start_all().await;
    cluster.settle().await;
    cluster.stop(3).await;
    cluster.faults.block(3, 2);
    cluster.start_one(3).await;
    cluster.create_one(3).await;
    cluster.node(1).transfer(1, Instant::now() + TIMEOUT).await.unwrap();
    assert_term_lasts(&cluster, 1).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_a_better_successor_stays_and_says_why() {
    let mut cluster = start_steady().await;
    cluster.settle().await;
    let leader = cluster.leader().await;
    let follower = leader % 3 + 1;
    cluster.kill(follower % 3 + 1).await;
    cluster.faults.block(follower, leader);
    assert_term_lasts(&cluster, leader).await;

    cluster.create_one(leader).await;
    let status = cluster.node(leader).cluster_status(Instant::now() + TIMEOUT).await.unwrap();
    assert!(
        status.members[follower as usize - 1].note.contains("cannot connect to the leader"),
        "{status:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_transfer_to_a_member_that_has_just_gone_is_not_repeated() {
    let cluster = start_steady().await;
    cluster.settle().await;
    let leader = cluster.leader().await;
    let gone = leader % 3 + 1;
    let term = cluster.node(leader).status().borrow().term;
    (1..=3).filter(|id| *id != gone).for_each(|other| cluster.faults.cut(gone, other));

    let moved = cluster.node(leader).transfer(gone, Instant::now() + SEVERAL_ELECTIONS).await;
    assert!(moved.is_err());
    cluster.create_one(leader).await;
    assert!(cluster.node(leader).status().borrow().term <= term + 1);
}
