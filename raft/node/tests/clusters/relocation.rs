//! Relocation: members that restart with other addresses, all at once, find each other, and the
//! membership gets the new addresses.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft_node::{Node, NodeConfig};
use raft_state::store::{Member, MemberKind, StoreStatus};

use crate::cluster::{Cluster, sees, sees_soon};

type Addresses = BTreeMap<u64, (String, String)>;

fn listed(status: &StoreStatus) -> Addresses {
    let address = |m: &Member| (m.id, (m.peer_address.clone(), m.api_address.clone()));
    status.members.iter().map(address).collect()
}

async fn wait_listed(node: &Arc<Node>, expected: &Addresses, why: &str) {
    sees_soon(node, &format!("{why}: {expected:?} is listed"), |now| listed(now) == *expected)
        .await;
}

/// Kills all members, moves some, and starts all again. Those in `told` are started with the new
/// addresses of all, the others with the old ones and their own.
async fn move_and_restart(
    cluster: &mut Cluster,
    moves: impl FnOnce(&mut Cluster),
    told: &[u64],
) -> Addresses {
    let slots = 1..=cluster.nodes.len() as u64;
    let before: Vec<NodeConfig> = slots.clone().map(|slot| cluster.config(slot)).collect();
    let ids: Vec<u64> = cluster.running().map(|node| node.id()).collect();
    for slot in slots.clone() {
        cluster.kill(slot).await;
    }
    moves(cluster);
    let configs = slots.zip(before).map(|(slot, before)| {
        let config = cluster.config(slot);
        if told.contains(&slot) {
            return config;
        }
        NodeConfig { initial_members: before.initial_members, peers: before.peers, ..config }
    });
    let configs: Vec<NodeConfig> = configs.collect();
    let addresses = |config: &NodeConfig| (config.peer_address.clone(), config.api_address.clone());
    let expected = ids.iter().copied().zip(configs.iter().map(addresses)).collect();
    let started =
        futures::future::join_all(configs.into_iter().map(|config| cluster.try_start(config)))
            .await;
    cluster.nodes =
        started.into_iter().map(|node| Some(node.expect("a member that starts"))).collect();
    assert_eq!(cluster.running().map(|node| node.id()).collect::<Vec<_>>(), ids, "ids stay");
    expected
}

async fn check_serves(cluster: &Cluster, addresses: &Addresses, why: &str) {
    cluster.leader().await;
    let name = cluster.create_one(1).await;
    for node in cluster.running() {
        wait_listed(node, addresses, why).await;
        assert!(sees(node, &name).await, "{why}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_find_each_other_when_their_addresses_change() {
    let mut cluster = Cluster::start(3).await;
    let all = |cluster: &mut Cluster| (1..=3).for_each(|slot| cluster.relocate(slot));
    let addresses = move_and_restart(&mut cluster, all, &[1, 2, 3]).await;
    check_serves(&cluster, &addresses, "all moved, and each was told where the others are").await;
    let addresses = move_and_restart(&mut cluster, all, &[2]).await;
    check_serves(&cluster, &addresses, "all moved, and one was told where the others are").await;
    let two = |cluster: &mut Cluster| [1, 3].into_iter().for_each(|slot| cluster.relocate(slot));
    let addresses = move_and_restart(&mut cluster, two, &[]).await;
    check_serves(&cluster, &addresses, "one stayed, and nobody was told anything").await;
    let turn = |cluster: &mut Cluster| {
        cluster.swap_addresses(1, 2);
        cluster.swap_addresses(2, 3);
    };
    let addresses = move_and_restart(&mut cluster, turn, &[1, 2, 3]).await;
    check_serves(&cluster, &addresses, "each has the address of another").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn members_that_joined_are_found_when_all_addresses_change() {
    let mut cluster = Cluster::start(3).await;
    for kind in [MemberKind::Master, MemberKind::Master, MemberKind::Replica] {
        cluster.join(kind).await;
    }
    let votes = |now: &StoreStatus| now.members.iter().filter(|member| member.voter).count() == 5;
    sees_soon(cluster.node(1), "five voters", votes).await;
    let all = |cluster: &mut Cluster| (1..=6).for_each(|slot| cluster.relocate(slot));
    // The first members do not know the addresses of those that joined, and two members know none.
    let addresses = move_and_restart(&mut cluster, all, &[1, 4, 5, 6]).await;
    check_serves(&cluster, &addresses, "five voters and a read replica").await;
}
