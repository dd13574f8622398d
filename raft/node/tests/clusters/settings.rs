//! What the leader derives from the members' reports: the feature level and the memory budget.

use std::sync::atomic::Ordering;
use std::time::Instant;

use raft_node::{FEATURE_LEVEL, NodeConfig, OLDEST_LEVEL};
use raft_state::store::memory_budget::default_budget;
use raft_state::store::{ProposeError, Rejection, Store};
use raft_state::{ClusterSetting, Command, Outcome, Refusal};

use crate::cluster::{Cluster, TIMEOUT, wait_for};

async fn wait_for_setting(cluster: &Cluster, members: &[u64], setting: ClusterSetting, value: u64) {
    let has_it =
        |id: &u64| cluster.node(*id).snapshot().cluster_metadata().setting(setting) == Some(value);
    wait_for("the setting is stored", || members.iter().all(has_it).then_some(())).await;
}

/// Lowers a member's memory, and so waits until the leader has acted on a new report of it.
async fn report_memory(cluster: &Cluster, id: u64, bytes: u64) {
    cluster.node(id).metrics().memory_limit_bytes.store(bytes, Ordering::Relaxed);
    wait_for_setting(cluster, &[id], ClusterSetting::VoterMemory, bytes).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn level_and_budget_outlast_a_power_cut_and_a_member() {
    let mut cluster = Cluster::start(3).await;
    let set_memory = |cluster: &Cluster, id, bytes| {
        cluster.node(id).metrics().memory_limit_bytes.store(bytes, Ordering::Relaxed)
    };
    cluster.create_one(1).await;
    for (id, bytes) in [(1, 1 << 30), (2, 1 << 30), (3, 800)] {
        set_memory(&cluster, id, bytes);
    }
    wait_for_setting(&cluster, &[1, 2], ClusterSetting::FeatureLevel, FEATURE_LEVEL.into()).await;
    wait_for_setting(&cluster, &[1, 2], ClusterSetting::VoterMemory, 800).await;
    for id in 1..=3 {
        cluster.kill(id).await;
    }
    let (one, two) =
        tokio::join!(cluster.try_start(cluster.config(1)), cluster.try_start(cluster.config(2)));
    cluster.nodes = vec![one.ok(), two.ok(), None];
    set_memory(&cluster, 1, 1 << 30);
    cluster.leader().await;
    for node in cluster.running() {
        let outcomes =
            node.propose(vec![Command::Objects(Vec::new())], Instant::now() + TIMEOUT).await;
        assert_eq!(outcomes, Ok(vec![Outcome::Refused(Refusal::NotFound)]));
        assert_eq!(node.levels().cluster(), FEATURE_LEVEL);
        assert_eq!(node.memory_usage().expect("a budget").budget_bytes, default_budget(800));
    }
    let refused = cluster.create(1, "more").await;
    assert!(
        matches!(refused, Err(ProposeError::NotApplied(Rejection::ReadOnly(_)))),
        "{refused:?}"
    );
    cluster.start_one(3).await;
    set_memory(&cluster, 3, 1 << 29);
    // The leader refuses by its own budget, and any member may lead.
    let has_it = |id| {
        cluster.node(id).memory_usage().is_some_and(|it| it.budget_bytes == default_budget(1 << 29))
    };
    wait_for("all have the new budget", || (1..=3).all(has_it).then_some(())).await;
    cluster.create(1, "more").await.expect("there is room again");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_level_does_not_rise_while_a_member_is_down() {
    let mut cluster = Cluster::start(5).await;
    let leader = cluster.leader().await;
    let mut followers = (1..=5).filter(|id| *id != leader);
    let (lowered, away) = (followers.next().expect("four"), followers.next().expect("four"));
    cluster.stop(lowered).await;
    let config = NodeConfig { level: OLDEST_LEVEL, ..cluster.config(lowered) };
    cluster.nodes[lowered as usize - 1] = Some(cluster.try_start(config).await.expect("a start"));
    wait_for_setting(&cluster, &[leader], ClusterSetting::FeatureLevel, OLDEST_LEVEL.into()).await;

    cluster.stop(away).await;
    report_memory(&cluster, leader, 1 << 30).await;
    cluster.stop(lowered).await;
    cluster.start_one(lowered).await;
    report_memory(&cluster, lowered, 1 << 29).await;
    assert_eq!(cluster.node(leader).levels().cluster(), OLDEST_LEVEL);

    cluster.start_one(away).await;
    wait_for_setting(&cluster, &[leader], ClusterSetting::FeatureLevel, FEATURE_LEVEL.into()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_member_lowers_the_level_and_never_below_the_floor() {
    let mut cluster = Cluster::start(3).await;
    for (setting, level) in
        [(OLDEST_LEVEL, OLDEST_LEVEL), (FEATURE_LEVEL, FEATURE_LEVEL), (2, OLDEST_LEVEL)]
    {
        cluster.stop(3).await;
        let started = cluster.try_start(NodeConfig { level: setting, ..cluster.config(3) }).await;
        cluster.nodes[2] = Some(started.expect("a start"));
        wait_for_setting(&cluster, &[1, 2, 3], ClusterSetting::FeatureLevel, level.into()).await;
        let has_level = || cluster.running().all(|node| node.levels().cluster() == level);
        wait_for("all work at the level", || has_level().then_some(())).await;
    }
}
