//! Waits: how long clients wait when their own master fails. `./x clients waits` runs this.
//!
//! Each trial has a new front door and new clients, which spread over the masters. One master then
//! fails until every client has had several successes again. A client's wait is its longest time
//! between two successes, less the [`PAUSE`] that it makes itself.
//!
//! The Rust library runs in this process. Other clients are *probes*: programs that print a
//! client's name when it starts and at each of its successes, and an empty line once all have
//! started. Names that differ only after `#` share a row. Probes watch the key `/tick` and the
//! ConfigMap `tick`, which change after each pause.

mod client_group;
mod rust_clients;
mod successes;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::future::try_join_all;
use serde_json::json;
use tokio::process::Command;
use tokio::time::MissedTickBehavior;

use crate::cluster::links::Link;
use crate::cluster::network::Network;
use crate::cluster::{Cluster, Options, SERVING_LIMIT};
use crate::front_door::FrontDoor;
use crate::program;
use crate::progress::print;
use client_group::ClientGroup;

/// The time between two calls of a client, and between two ticks. The probes have it too. With
/// less, sixty clients would keep a small machine busy.
const PAUSE: Duration = Duration::from_millis(250);
/// A majority survives one fault, and a third of the clients meet it.
const MASTERS: usize = 3;
const CONFIG_MAPS: &str = "/api/v1/namespaces/default/configmaps";

/// What happens to the master.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub enum MasterFault {
    /// SIGKILL.
    Kill,
    /// SIGSTOP.
    Pause,
    /// It is cut off from everything.
    Cut,
    /// It is cut off from the other masters only.
    CutFromPeers,
}

impl MasterFault {
    /// Begins the fault, or ends it.
    fn set(self, cluster: &Cluster, master: usize, is_on: bool) -> Result<()> {
        let hit = BTreeSet::from_iter(is_on.then_some(master));
        match self {
            Self::Kill if is_on => cluster.kill(master)?,
            Self::Kill => cluster.launch(master)?,
            Self::Pause => cluster.pause(master, is_on)?,
            Self::Cut => *cluster.links()?.unplugged.lock() = hit,
            Self::CutFromPeers => {
                let both_ways = |one| (0..MASTERS).flat_map(move |to| [(one, to), (to, one)]);
                cluster.links()?.cut(&hit.into_iter().flat_map(both_ways).collect());
            }
        }
        Ok(())
    }
}

/// Runs the trials at a leader and at a follower, and prints each client's longest waits.
///
/// # Errors
/// When the cluster or a probe fails, or a client does not recover.
pub async fn run(fault: MasterFault, trials: u32, probes: &[PathBuf], keep: bool) -> Result<()> {
    let cluster = Cluster::start(Options {
        masters: MASTERS,
        nodes: 0,
        site: Arc::new(Network::new(MASTERS, 0, Link::default())?),
        disks: false,
        sync_delay: Duration::ZERO,
        etcd: true,
        clocks: false,
        environment: Vec::new(),
        keep,
    })
    .await?;
    if keep {
        print(&format!("logs and data: {}", cluster.directory().display()));
    }
    let client = cluster.client_within(0, SERVING_LIMIT).await?;
    client.post(CONFIG_MAPS, &json!({"metadata": {"name": "tick"}})).await?.ok()?;

    let mut longest = BTreeMap::<String, [Duration; 2]>::new();
    for number in 0..2 * trials {
        let is_follower = number % 2 == 1;
        let leader = cluster.leader(SERVING_LIMIT).await?;
        let master = (leader + usize::from(is_follower)) % MASTERS;
        let waits = trial(&cluster, fault, master, number, probes).await;
        for (row, wait) in waits.with_context(|| format!("trial {number}"))? {
            let known = &mut longest.entry(row).or_default()[usize::from(is_follower)];
            *known = wait.max(*known);
        }
    }

    print(&format!("| {fault:?}: the longest wait of {trials}, s | leader | follower |"));
    for (row, waits) in longest {
        let [leader, follower] = waits.map(|wait| wait.as_secs_f64());
        print(&format!("| {row} | {leader:.1} | {follower:.1} |"));
    }
    Ok(())
}

/// Hits one master, and returns each client's row and wait.
async fn trial(
    cluster: &Cluster,
    fault: MasterFault,
    master: usize,
    number: u32,
    probes: &[PathBuf],
) -> Result<Vec<(String, Duration)>> {
    let front_door = FrontDoor::open(cluster).await?;
    // The clients of earlier trials were killed, and their leases still hold their locks.
    let locks = format!("/locks/{number}");
    let mut groups = Vec::new();
    // One after the other, so that the front door spreads the connections of each.
    for probe in probes {
        let mut command = Command::new(probe);
        program::give_access(command.arg(&locks), cluster, &front_door)?;
        groups.push(ClientGroup::of_probe(command).await?);
    }
    groups.push(rust_clients::start(&library(cluster, 0..MASTERS)?, &locks)?);

    let measure = async {
        let started = Instant::now();
        let warm_up = groups.iter_mut().map(|group| group.wait_for_successes(started));
        try_join_all(warm_up).await.context("before the fault")?;
        let begun = Instant::now();
        fault.set(cluster, master, true)?;
        try_join_all(groups.into_iter().map(|group| group.finish(begun))).await
    };
    let waits = tokio::select! {
        waits = measure => waits?.concat(),
        Err(error) = tick(cluster, (master + 1) % MASTERS) => return Err(error.context("ticking")),
    };

    fault.set(cluster, master, false)?;
    // A master that wakes reports itself as ready before it has found the leader.
    let client = library(cluster, master..master + 1)?;
    client.connect()?.put("/healed", "").await.context("writing at the healed master")?;
    cluster.wait_ready(master, SERVING_LIMIT).await?;
    Ok(waits)
}

/// The library's configuration for these masters.
fn library(cluster: &Cluster, masters: impl Iterator<Item = usize>) -> Result<api_client::Config> {
    let kubeconfig = cluster.directory().join("admin/kubeconfig");
    let mut config = api_client::Config::from_kubeconfig(&kubeconfig)?;
    config.options.masters = masters.map(|index| cluster.site().api(index).to_string()).collect();
    Ok(config)
}

/// Changes what the clients watch, through a master that stays well.
async fn tick(cluster: &Cluster, master: usize) -> Result<()> {
    let keys = library(cluster, master..master + 1)?.connect()?;
    let objects = cluster.client_within(master, SERVING_LIMIT).await?;
    let path = format!("{CONFIG_MAPS}/tick");
    let mut interval = tokio::time::interval(PAUSE);
    interval.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        interval.tick().await;
        let patch = json!({"data": {"revision": keys.put("/tick", "").await?.to_string()}});
        objects.merge(&path, &patch).await?;
    }
}
