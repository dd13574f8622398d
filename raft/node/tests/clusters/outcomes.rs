//! The errors of writes when a member stops or has no quorum: whether they may still be applied.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raft_node::Node;
use raft_state::store::{Interruption, ProposeError, Rejection};
use tokio::task::JoinHandle;

use crate::cluster::{Cluster, TIMEOUT, create, sees, sees_soon};
use crate::durations::start_steady;

/// A write in progress.
struct Writing {
    name: String,
    end: JoinHandle<Result<u64, ProposeError>>,
}

fn write(node: &Arc<Node>, name: &str) -> Writing {
    let (node, name) = (node.clone(), name.to_owned());
    let end = tokio::spawn({
        let name = name.clone();
        async move { create(&node, &name, Instant::now() + TIMEOUT).await }
    });
    Writing { name, end }
}

/// A leader without followers, with writes that it logged during its lease, and writes that arrived
/// later.
async fn leader_without_followers() -> (Cluster, u64, Vec<Writing>, Vec<Writing>) {
    let mut cluster = start_steady().await;
    // The leader's own first writes would take the room of those below.
    cluster.settle().await;
    let leader = cluster.leader().await;
    let node = cluster.node(leader).clone();
    // After a first write, the start of the term is over.
    cluster.create_one(leader).await;
    // Both followers are gone before either can answer.
    let others: Vec<u64> = (1..=3).filter(|id| *id != leader).collect();
    for other in &others {
        cluster.faults.cut(leader, *other);
    }
    // A leader may have three uncommitted entries, so there is room for the later writes.
    let logged: Vec<Writing> =
        (0..2).map(|number| write(&node, &format!("logged-{number}"))).collect();
    sees_soon(&node, "it steps down", |s| !s.leads).await;
    for other in others {
        cluster.kill(other).await;
    }
    let waiting = (0..5).map(|number| write(&node, &format!("waiting-{number}"))).collect();
    (cluster, leader, logged, waiting)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stopping_member_says_which_writes_may_still_be_applied() {
    let (mut cluster, leader, logged, waiting) = leader_without_followers().await;
    cluster.stop(leader).await;
    cluster.faults.heal();
    cluster.start_all().await;
    for Writing { name, end } in logged {
        let end = end.await.expect("no panic");
        assert!(
            matches!(end, Err(ProposeError::OutcomeUnknown(Interruption::Stopping(_)))),
            "{name}: {end:?}"
        );
    }
    for Writing { name, end } in waiting {
        let end = end.await.expect("no panic");
        assert!(
            matches!(end, Err(ProposeError::NotApplied(Rejection::Stopping(_)))),
            "{name}: {end:?}"
        );
        assert!(!sees(cluster.node(leader), &name).await, "{name} was applied all the same");
        // Its client sends it again, and it is applied once.
        assert!(cluster.create(leader, &name).await.is_ok());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_found_no_leader_is_not_applied_later() {
    let mut cluster = Cluster::start(3).await;
    cluster.settle().await;
    let follower = cluster.follower().await;
    // The leader dies last. Otherwise the follower may be elected in between, and log the write
    // itself.
    let leader = cluster.leader().await;
    let mut others: Vec<u64> = (1..=3).filter(|id| *id != follower).collect();
    others.sort_by_key(|id| *id == leader);
    for other in others {
        cluster.kill(other).await;
    }
    let node = cluster.node(follower).clone();
    sees_soon(&node, "it is not ready", |s| !s.ready).await;
    let late = create(&node, "late", Instant::now() + Duration::from_millis(200)).await;
    assert_eq!(late, Err(ProposeError::NotApplied(Rejection::DeadlineExceeded)));
    for other in (1..=3).filter(|id| *id != follower) {
        cluster.start_one(other).await;
    }
    cluster.create_one(follower).await;
    assert!(!sees(&node, "late").await);
}
