//! Members that join, are promoted, replaced, removed, emptied and recovered, under load and during
//! failures.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use raft_node::{AdminError, Node, REVISION_BUMP, Timing, inspect, recover};
use raft_state::store::{Member, MemberKind, ReadLevel, Store, StoreStatus};

use crate::cluster::{Cluster, TIMEOUT, create, key, sees, sees_soon};
use crate::durations::start_steady;

fn deadline() -> Instant {
    Instant::now() + TIMEOUT
}

fn voters(status: &StoreStatus) -> BTreeSet<u64> {
    status.members.iter().filter(|m| m.voter).map(|m| m.id).collect()
}

fn ids(status: &StoreStatus) -> BTreeSet<u64> {
    status.members.iter().map(|m| m.id).collect()
}

async fn votes(node: &Arc<Node>, expected: impl IntoIterator<Item = u64>) {
    let expected: BTreeSet<u64> = expected.into_iter().collect();
    sees_soon(node, &format!("{expected:?} vote"), |s| voters(s) == expected).await;
}

/// Writers at some members, until they are told to stop.
struct Load {
    stop: Arc<AtomicBool>,
    writers: Vec<tokio::task::JoinHandle<Vec<String>>>,
}

impl Load {
    fn at(nodes: &[&Arc<Node>], tag: &str) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let writers = nodes.iter().enumerate().map(|(n, node)| {
            let (stop, node, tag) = (stop.clone(), (*node).clone(), tag.to_owned());
            tokio::spawn(async move {
                let mut names = Vec::new();
                while !stop.load(Ordering::Relaxed) {
                    let name = format!("{tag}-{n}-{}", names.len());
                    create(&node, &name, deadline()).await.expect("no write fails");
                    names.push(name);
                }
                names
            })
        });
        let writers = writers.collect();
        Self { stop, writers }
    }

    /// Stops the writers, and checks that a member has every acknowledged write, once.
    async fn end(self, node: &Arc<Node>) -> usize {
        self.stop.store(true, Ordering::Relaxed);
        let mut count = 0;
        for writer in self.writers {
            let names = writer.await.expect("a writer");
            let snapshot = node.read(ReadLevel::Linearizable, deadline()).await.expect("a read");
            for name in &names {
                assert_eq!(snapshot.get(&key(name)).expect("an acknowledged write").version, 1);
            }
            count += names.len();
        }
        count
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_grows_and_shrinks_under_load() {
    let mut cluster = Cluster::start(1).await;
    let one = cluster.node(1).clone();
    let load = Load::at(&[&one, &one], "grow");
    let (two, id) = cluster.join(MemberKind::Master).await;
    assert_eq!((two, id), (2, 2));
    sees_soon(&one, "2 is there", |s| ids(s).len() == 2).await;
    assert_eq!(voters(&one.status().borrow()), BTreeSet::from([1]), "a second waits for a third");
    cluster.join(MemberKind::Master).await;
    votes(&one, 1..=3).await;
    let joined = Load::at(&[cluster.node(2), cluster.node(3)], "joined");
    cluster.join(MemberKind::Master).await;
    sees_soon(&one, "4 is there", |s| ids(s).len() == 4).await;
    let waits = loop {
        let status = one.cluster_status(deadline()).await.expect("a status");
        let four = status.members.iter().find(|m| m.member.id == 4).expect("member 4").clone();
        if four.note.contains("stays odd") {
            break four;
        }
    };
    assert!(!waits.member.voter, "{waits:?}");
    cluster.join(MemberKind::Master).await;
    votes(&one, 1..=5).await;
    one.remove(5, deadline()).await.expect("a removal");
    votes(&one, 1..=3).await;
    one.remove(4, deadline()).await.expect("a removal");
    assert_eq!(ids(&one.status().borrow()), BTreeSet::from([1, 2, 3]));
    joined.end(&one).await;
    // A leader hands over first when it is the one to go.
    one.remove(3, deadline()).await.expect("a removal");
    one.remove(2, deadline()).await.expect("a removal");
    votes(&one, [1]).await;
    assert_eq!(ids(&one.status().borrow()), BTreeSet::from([1]));
    let writes = load.end(&one).await;
    eprintln!("{writes} writes while the cluster grew to five and shrank to one");
    assert!(writes > 20, "{writes}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_voter_is_replaced_and_returns_as_a_learner() {
    let mut cluster = Cluster::start(3).await;
    let (_, spare) = cluster.join(MemberKind::Master).await;
    let leader = cluster.leader().await;
    let node = cluster.node(leader).clone();
    sees_soon(&node, "the spare is there", |s| ids(s).contains(&spare)).await;
    let dead = (1..=3).find(|id| *id != leader).expect("a follower");
    let load = Load::at(&[&node], "dead");
    cluster.kill(dead).await;
    votes(&node, (1..=4).filter(|id| *id != dead)).await;
    load.end(&node).await;
    cluster.start_one(dead).await;
    sees_soon(cluster.node(dead), "it serves as a learner", |s| {
        s.ready && !voters(s).contains(&dead)
    })
    .await;
    let name = cluster.create_one(dead).await;
    assert!(sees(&node, &name).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_with_an_emptied_directory_rejoins_under_a_new_id() {
    let mut cluster = Cluster::start(3).await;
    let victim = cluster.follower().await;
    let name = cluster.create_one(victim).await;
    cluster.kill(victim).await;
    std::fs::remove_dir_all(cluster.config(victim).data_dir).expect("an emptied directory");
    let others: Vec<u64> = (1..=3).filter(|id| *id != victim).collect();
    let load = Load::at(&[cluster.node(others[0]), cluster.node(others[1])], "wiped");
    let again = cluster.start_one(victim).await;
    assert_eq!(again.id(), 4, "the old id is not used again");
    let node = cluster.node(others[0]).clone();
    votes(&node, [others[0], others[1], 4]).await;
    sees_soon(&node, "the old id is gone", |s| !ids(s).contains(&victim)).await;
    sees_soon(&again, "it serves", |s| s.ready).await;
    assert!(sees(&again, &name).await);
    load.end(&again).await;
    // After another restart it keeps the new id.
    cluster.kill(victim).await;
    let again = cluster.start_one(victim).await;
    assert_eq!(again.id(), 4);
    sees_soon(&again, "it serves again", |s| s.ready && voters(s).contains(&4)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn emptied_first_member_rejoins_those_that_call_it() {
    let mut cluster = Cluster::start(1).await;
    // With five voters, no joint configuration needs the first.
    for size in [3, 5] {
        cluster.join(MemberKind::Master).await;
        cluster.join(MemberKind::Master).await;
        votes(cluster.node(1), 1..=size).await;
    }
    let name = cluster.create_one(1).await;
    cluster.kill(1).await;
    std::fs::remove_dir_all(cluster.config(1).data_dir).expect("an emptied directory");
    cluster.timings = vec![Timing { founding_delay: TIMEOUT, ..Timing::default() }];
    let again = cluster.start_one(1).await;
    assert_eq!(again.id(), 6);
    sees_soon(&again, "it serves", |s| s.ready).await;
    assert!(sees(&again, &name).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_member_notices_and_disturbs_nobody() {
    let mut cluster = start_steady().await;
    cluster.join(MemberKind::Master).await;
    let gone = cluster.follower().await;
    let asked = (1..=3).find(|id| *id != gone).expect("another");
    let node = cluster.node(asked).clone();
    node.remove(gone, deadline()).await.expect("a removal");
    node.remove(gone, deadline()).await.expect("it is gone already");
    votes(&node, (1..=4).filter(|id| *id != gone)).await;
    sees_soon(cluster.node(gone), "it learns of it", |s| s.removed && !s.ready).await;
    let term = node.status().borrow().term;
    cluster.stop(gone).await;
    let back = cluster.start_one(gone).await;
    sees_soon(&back, "its directory does not help it", |s| s.removed).await;
    assert!(create(&back, "x", Instant::now() + Duration::from_secs(5)).await.is_err());
    cluster.create_one(asked).await;
    assert_eq!(node.status().borrow().term, term, "it disturbs nobody");
    let unknown = node.promote(gone, deadline()).await;
    assert!(matches!(unknown, Err(AdminError::Unknown(_))), "{unknown:?}");
}

/// The others may have elected a leader, and changed the member.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_without_a_quorum_answers_no_order_from_its_own_membership() {
    let mut cluster = start_steady().await;
    let leader = cluster.leader().await;
    let node = cluster.node(leader).clone();
    votes(&node, 1..=3).await;
    let members = node.status().borrow().members.clone();
    let address = &members.iter().find(|m| m.id == leader).expect("a member").peer_address;
    node.promote(leader, deadline()).await.expect("it votes already");
    let taken = &members.iter().find(|m| m.id != leader).expect("a follower").peer_address;
    node.set_peer_address(leader, address, deadline()).await.expect("it is there already");
    node.transfer(leader, deadline()).await.expect("it leads already");
    let refused = node.set_peer_address(leader, taken, deadline()).await;
    assert!(matches!(refused, Err(AdminError::Refused(_))), "{refused:?}");

    for follower in (1..=3).filter(|id| *id != leader) {
        cluster.kill(follower).await;
    }
    let soon = Instant::now() + Duration::from_millis(200);
    let answers: [_; 5] = tokio::join!(
        async { node.promote(leader, soon).await.map(drop) },
        async { node.promote(9, soon).await.map(drop) },
        node.set_peer_address(leader, address, soon),
        node.set_peer_address(leader, taken, soon),
        node.transfer(leader, soon),
    )
    .into();
    let is_unanswered = |answer| matches!(answer, &Err(AdminError::DeadlineExceeded(_)));
    assert!(answers.iter().all(is_unanswered), "{answers:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_removed_before_its_first_entry_notices() {
    let mut cluster = Cluster::start(3).await;
    // The next member gets this id. It joins on a connection that has no id yet, and nothing else
    // reaches it.
    for id in 1..=3 {
        cluster.faults.cut(id, 4);
    }
    let (slot, id) = cluster.join(MemberKind::Master).await;
    assert_eq!(id, 4);
    cluster.node(1).remove(id, deadline()).await.expect("a removal");
    let joiner = cluster.node(slot).clone();
    sees_soon(&joiner, "it learns of it", |s| s.removed).await;
    assert_eq!(joiner.status().borrow().applied_index, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn read_replicas_serve_everything_and_never_vote() {
    let mut cluster = Cluster::start(3).await;
    let (slot, replica) = cluster.join(MemberKind::Replica).await;
    cluster.join(MemberKind::Replica).await;
    let node = cluster.node(slot).clone();
    sees_soon(&node, "it serves", |s| s.ready).await;
    let mut cursor =
        node.watch(b"/registry/core/configmaps/", node.snapshot().revision()).expect("a watch");
    let here = cluster.create_one(slot).await;
    let there = cluster.create_one(cluster.leader().await).await;
    assert!(sees(&node, &there).await);
    let mut seen = Vec::new();
    while seen.len() < 2 {
        let batch =
            tokio::time::timeout(TIMEOUT, cursor.next(10)).await.expect("in time").expect("events");
        seen.extend(batch.events.into_iter().map(|e| e.entry.key_bytes()));
    }
    assert_eq!(seen, [key(&here), key(&there)]);
    let refused = node.promote(replica, deadline()).await.expect_err("a replica");
    assert!(refused.to_string().contains("which never votes"), "{refused}");
    // Through an election too.
    let leader = cluster.leader().await;
    let load = Load::at(&[&node], "replica");
    cluster.kill(leader).await;
    cluster.leader_other_than(leader).await;
    let writes = load.end(&node).await;
    assert!(writes > 0);
    assert_eq!(
        voters(&node.status().borrow()),
        BTreeSet::from([1, 2, 3]),
        "two replicas and a dead voter"
    );
    node.remove(replica, deadline()).await.expect("a removal");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leadership_is_transferred_and_a_leader_can_be_removed() {
    let mut cluster = Cluster::start(3).await;
    cluster.join(MemberKind::Master).await;
    let load = Load::at(&[cluster.node(4)], "transfer");
    for to in [1, 2, 3, 2] {
        let from = cluster.follower().await;
        cluster.node(from).transfer(to, deadline()).await.expect("a transfer");
        // The old leader may not have heard of it yet.
        sees_soon(cluster.node(to), "it leads", |s| s.leads).await;
    }
    let refused = cluster.node(1).transfer(4, deadline()).await.expect_err("a learner");
    assert!(refused.to_string().contains("does not vote"), "{refused}");
    cluster.node(1).remove(2, deadline()).await.expect("the leader is removed");
    votes(cluster.node(1), [1, 3, 4]).await;
    load.end(cluster.node(1)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn unsafe_requests_are_refused_with_advice() {
    let mut cluster = Cluster::start(1).await;
    let node = cluster.node(1).clone();
    let check = |result: Result<(), AdminError>, expected: &str| {
        let said = result.expect_err(expected).to_string();
        assert!(said.contains(expected), "{said}");
    };
    check(node.remove(1, deadline()).await, "the only voter: add another master first");
    check(node.remove(7, deadline()).await, "no member 7");
    let mut twin = cluster.config(1);
    cluster.add_slot(MemberKind::Master);
    (twin.id, twin.initial_members) = (0, Vec::new());
    twin.data_dir.push("twin");
    twin.peers = vec![twin.peer_address.clone()];
    twin.peer_listen = cluster.config(2).peer_listen;
    let waits = tokio::time::timeout(Duration::from_millis(500), cluster.try_start(twin)).await;
    assert!(waits.is_err(), "m1 is alive under that name");
    cluster.join(MemberKind::Master).await;
    cluster.join(MemberKind::Master).await;
    votes(&node, 1..=3).await;
    node.demote(3, deadline()).await.expect("a demotion");
    votes(&node, [1, 2]).await;
    node.promote(3, deadline()).await.expect("a promotion");
    votes(&node, 1..=3).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_id_is_reserved_for_the_member_with_its_address() {
    let mut cluster = Cluster::start(1).await;
    let node = cluster.node(1).clone();
    let slots: Vec<u64> = (0..3).map(|_| cluster.add_slot(MemberKind::Master)).collect();
    let address = |slot: u64| cluster.config(slot).peer_address;
    let reservation =
        |slot: u64, kind| Member { peer_address: address(slot), kind, ..Member::default() };
    let first = node
        .add_member(&reservation(slots[0], MemberKind::Master), deadline())
        .await
        .expect("an id");
    let second = node
        .add_member(&reservation(slots[1], MemberKind::Standby), deadline())
        .await
        .expect("an id");
    assert_eq!((first, second), (2, 3));
    let refused = node
        .add_member(&reservation(slots[1], MemberKind::Master), deadline())
        .await
        .expect_err("it is taken");
    assert!(refused.to_string().contains("is a member's address already"), "{refused}");
    sees_soon(&node, "both are reserved and neither votes", |s| {
        ids(s).len() == 3 && voters(s).len() == 1
    })
    .await;
    // Another address before the member joins.
    let moved = address(slots[2]);
    node.set_peer_address(second, &moved, deadline()).await.expect("a move");
    let refused = node.set_peer_address(first, &moved, deadline()).await.expect_err("it is taken");
    assert!(refused.to_string().contains("is a member's address already"), "{refused}");
    assert_eq!(cluster.start_one(slots[0]).await.id(), first);
    assert_eq!(cluster.start_one(slots[2]).await.id(), second);
    let there = |s: &StoreStatus| s.members.iter().all(|m| !m.name.is_empty());
    sees_soon(&node, "both have names", there).await;
    assert_eq!(voters(&node.status().borrow()).len(), 1, "one is a standby, as reserved");
    node.promote(second, deadline()).await.expect("a promotion");
    votes(&node, 1..=3).await;
}

/// A follower with another address is reached once the membership has it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_is_reached_at_a_new_address_in_the_membership() {
    let mut cluster = start_steady().await;
    let leader = cluster.leader().await;
    let mover = cluster.follower().await;
    let node = cluster.node(leader).clone();
    cluster.kill(mover).await;
    let elsewhere = cluster.add_slot(MemberKind::Master);
    let to = cluster.config(elsewhere);
    node.set_peer_address(mover, &to.peer_address, deadline()).await.expect("a move");
    let mut config = cluster.config(mover);
    (config.peer_listen, config.peer_address) = (to.peer_listen, to.peer_address);
    let moved = cluster.try_start(config).await.expect("a member that starts");
    sees_soon(&moved, "it serves", |s| s.ready).await;
    let name = cluster.create_one(leader).await;
    assert!(sees(&moved, &name).await);
    assert_eq!(cluster.leader().await, leader, "without an election");
    moved.kill().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_same_request_from_all_members_is_carried_out_once() {
    let mut cluster = Cluster::start(3).await;
    for _ in 0..2 {
        cluster.join(MemberKind::Master).await;
    }
    votes(cluster.node(1), 1..=5).await;
    let orders = (1..=4).map(|id| {
        let node = cluster.node(id).clone();
        tokio::spawn(async move { node.remove(5, deadline()).await })
    });
    for order in orders.collect::<Vec<_>>() {
        order.await.expect("a task").expect("a removal");
    }
    sees_soon(cluster.node(1), "5 is gone", |s| {
        ids(s) == BTreeSet::from([1, 2, 3, 4]) && voters(s).len() == 3
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_of_members_survives_the_death_of_its_leader() {
    let mut cluster = Cluster::start(3).await;
    for round in 0_u64..4 {
        let leader = cluster.leader().await;
        let survivors: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
        let load = Load::at(
            &[cluster.node(survivors[0]), cluster.node(survivors[1])],
            &format!("midst{round}"),
        );
        let slot = cluster.add_slot(MemberKind::Master);
        let other = cluster.add_slot(MemberKind::Master);
        let joining = async {
            tokio::join!(
                cluster.try_start(cluster.config(slot)),
                cluster.try_start(cluster.config(other))
            )
        };
        let dead = cluster.nodes[leader as usize - 1].clone().expect("a running member");
        // At another time of the change in each round.
        let killing = async {
            tokio::time::sleep(Duration::from_millis(40 * round)).await;
            dead.kill().await;
        };
        let ((one, two), ()) = tokio::join!(joining, killing);
        cluster.nodes[leader as usize - 1] = None;
        let (one, two) = (one.expect("it starts"), two.expect("it starts"));
        cluster.nodes[slot as usize - 1] = Some(one.clone());
        cluster.nodes[other as usize - 1] = Some(two.clone());
        let node = cluster.node(survivors[0]).clone();
        sees_soon(&node, "both are there", |s| {
            [one.id(), two.id()].iter().all(|id| ids(s).contains(id))
        })
        .await;
        cluster.start_one(leader).await;
        for (slot, id) in [(slot, one.id()), (other, two.id())] {
            node.remove(id, deadline()).await.expect("a removal");
            cluster.kill(slot).await;
        }
        sees_soon(&node, "as before", |s| {
            ids(s) == voters(s) && voters(s) == BTreeSet::from([1, 2, 3])
        })
        .await;
        load.end(&node).await;
        sees_soon(cluster.node(leader), "it serves again", |s| s.ready).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_recovered_survivor_is_separate_from_the_old_cluster() {
    let mut cluster = Cluster::start(3).await;
    let name = cluster.create_one(1).await;
    for id in 1..=3 {
        assert!(sees(cluster.node(id), &name).await);
    }
    let revision = cluster.node(1).snapshot().revision();
    for id in 1..=3 {
        cluster.kill(id).await;
    }
    let (directory, keyring) = (cluster.config(2).data_dir, cluster.config(2).keyring);
    let before = inspect(&directory, keyring.clone()).await.expect("a inspect");
    assert_eq!((before.member.id, before.others.len(), before.cluster_id.as_str()), (2, 2, "test"));
    assert!(
        before.last_index >= before.committed_index && before.committed_index > 0,
        "{before:?}"
    );
    recover(&directory, keyring, "another").await.expect("a recovery");
    let node = cluster.start_one(2).await;
    sees_soon(&node, "it leads alone", |s| s.leads && s.ready).await;
    assert_eq!(node.cluster_id(), "another");
    assert!(sees(&node, &name).await);
    let snapshot = node.snapshot();
    assert!(
        snapshot.revision() >= revision + REVISION_BUMP
            && snapshot.compacted() >= revision + REVISION_BUMP
    );
    assert!(node.watch(b"/", revision).is_err(), "earlier watchers must list again");
    assert_eq!(ids(&node.status().borrow()), BTreeSet::from([2]));
    cluster.create(2, "after").await.expect("a write");
    // The others are a quorum of the old cluster, and do not affect the new one.
    cluster.start_one(1).await;
    cluster.start_one(3).await;
    let old = cluster.leader_other_than(2).await;
    cluster.create(old, "elsewhere").await.expect("a write");
    assert!(!sees(&node, "elsewhere").await);
    assert_eq!(cluster.leader_other_than(old).await, 2);
    // It grows again, with new ids.
    cluster.kill(1).await;
    cluster.kill(3).await;
    cluster.cluster_id = "another".to_owned();
    let (_, id) = cluster.join(MemberKind::Master).await;
    assert_eq!(id, 4);
    cluster.join(MemberKind::Master).await;
    votes(&node, [2, 4, 5]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_removal_from_three_a_write_needs_both_others() {
    let mut cluster = Cluster::start(3).await;
    cluster.create_one(3).await;
    cluster.kill(3).await;
    cluster.node(1).remove(3, deadline()).await.expect("a removal");
    let leader = cluster.leader().await;
    let node = cluster.node(leader).clone();
    votes(&node, [1, 2]).await;
    let follower = 3 - leader;
    cluster.kill(follower).await;
    assert!(create(&node, "alone", Instant::now() + Duration::from_millis(500)).await.is_err());
    cluster.start_one(follower).await;
    cluster.join(MemberKind::Master).await;
    votes(&node, [1, 2, 4]).await;
}
