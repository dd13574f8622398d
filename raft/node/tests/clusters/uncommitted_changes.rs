//! Changes of the membership that the leader has appended, and that no quorum has stored.

use std::time::{Duration, Instant};

use raft_node::{AdminError, Node};
use raft_state::store::{Member, MemberKind, Store, StoreStatus};

use crate::cluster::{Cluster, TIMEOUT, sees_soon};
use crate::durations::start_steady;

fn deadline() -> Instant {
    Instant::now() + TIMEOUT
}

/// Reserves an id at a free address, and returns both.
async fn reserve(cluster: &mut Cluster, node: &Node) -> (u64, String) {
    let peer_address = free_address(cluster);
    let member = Member { peer_address: peer_address.clone(), ..Member::default() };
    (node.add_member(&member, deadline()).await.expect("an id"), peer_address)
}

fn free_address(cluster: &mut Cluster) -> String {
    let slot = cluster.add_slot(MemberKind::Master);
    cluster.config(slot).peer_address
}

async fn listed_address(node: &Node, id: u64) -> String {
    let members = node.cluster_status(deadline()).await.expect("a status").members;
    members.into_iter().find(|it| it.member.id == id).expect("a member").member.peer_address
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_uncommitted_change_is_neither_acknowledged_nor_a_reason_to_refuse() {
    let mut cluster = start_steady().await;
    cluster.settle().await;
    let leader = cluster.leader().await;
    let node = cluster.node(leader).clone();
    let (mover, old) = reserve(&mut cluster, &node).await;
    let new = free_address(&mut cluster);

    // The followers answer heartbeats, and store nothing.
    (1..=3).filter(|id| *id != leader).for_each(|id| cluster.faults.hang_disk(id));
    let first = tokio::spawn({
        let node = node.clone();
        let new = new.clone();
        async move { node.set_peer_address(mover, &new, deadline()).await }
    });
    let is_appended = |s: &StoreStatus| s.members.iter().any(|m| m.peer_address == new);
    sees_soon(&node, "the change is appended", is_appended).await;
    let soon = Instant::now() + Duration::from_millis(500);
    let (repeated, conflicting) = tokio::join!(
        node.set_peer_address(mover, &new, soon),
        node.set_peer_address(leader, &new, soon),
    );
    let listed = listed_address(&node, mover).await;
    cluster.faults.heal();

    assert!(matches!(repeated, Err(AdminError::DeadlineExceeded(_))), "{repeated:?}");
    assert!(matches!(conflicting, Err(AdminError::DeadlineExceeded(_))), "{conflicting:?}");
    assert_eq!(listed, old);
    first.await.expect("a task").expect("a move, once the followers store it");
    assert_eq!(listed_address(&node, mover).await, new);
    assert!(node.status().borrow().members.iter().all(|m| m.peer_address != old));
}
