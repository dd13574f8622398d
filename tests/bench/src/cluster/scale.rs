//! `./x bench scale --cluster`: nodes that heartbeat, Deployments behind Services, and a rolling
//! update of a tenth of them.
//!
//! The benchmark stands in for the kubelets, with one watch for all: it reports bound pods ready,
//! and removes deleted ones.

use std::cell::RefCell;
use std::collections::HashSet;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::{Value, json};
use tests_e2e::client::Reply;
use tests_e2e::{Client, Cluster};
use tokio::task::JoinSet;

use super::calls::Calls;
use super::pods::{self, DEPLOYMENTS, PODS, PodWatch, app};
use super::{ControlPlane, WORKERS, nodes, wait_for};
use crate::usage;

/// A kubelet's interval.
const HEARTBEAT: Duration = Duration::from_secs(10);
/// Users, who read once a second each.
const READERS: usize = 30;
const REPLICAS: usize = 100;
const PODS_PER_NODE: usize = 30;

/// Measures a cluster with so many Services. `steady` is how long it is left alone.
///
/// # Errors
/// When a server does not start, refuses an object, or a rollout stalls.
pub async fn run(services: usize, steady: Duration) -> Result<()> {
    println!(
        "three masters; calls are heartbeats, pod statuses, deletions and reads; latencies in ms"
    );
    let nodes = (services * REPLICAS).div_ceil(PODS_PER_NODE);
    println!("{nodes} nodes, {} pods, {services} Services", services * REPLICAS);
    println!("{:<16}{}", "", COLUMNS.map(|name| format!("{name:>12}")).concat());
    let cluster = Cluster::up(3, 0)?;
    let run = Run {
        plane: ControlPlane::of(&cluster).await?,
        calls: Calls::default(),
        waits_s: RefCell::default(),
    };
    let _heartbeats = nodes::start(&run.plane, nodes, HEARTBEAT, &run.calls).await?;
    let _readers = run.calls.repeat(&run.plane.clients, READERS, Duration::from_secs(1), read);
    tokio::select! {
        failed = run.kubelets() => failed,
        done = run.phases(services, steady) => done,
    }
}

const COLUMNS: [&str; 11] = [
    "seconds",
    "calls/s",
    "failed",
    "p50",
    "p99",
    "bound p99 s",
    "cores",
    "largest MB",
    "sum MB",
    "entries/s",
    "writes/s",
];

struct Run {
    plane: ControlPlane,
    calls: Calls,
    /// From creation to binding of the pods of this phase, by their timestamps, which have whole
    /// seconds.
    waits_s: RefCell<Vec<i64>>,
}

impl Run {
    async fn phases(&self, services: usize, steady: Duration) -> Result<()> {
        self.measure("filling", self.fill(services)).await?;
        let idle = async {
            tokio::time::sleep(steady).await;
            Ok(())
        };
        self.measure("steady", idle).await?;
        self.measure("rolling update", self.roll(services.div_ceil(10))).await
    }

    async fn fill(&self, services: usize) -> Result<()> {
        let service = |number| json!({"metadata": {"name": app(number)}, "spec": {"selector": {"app": app(number)}, "ports": [{"port": 8080}]}});
        self.plane.create("/api/v1/namespaces/default/services", services, service).await?;
        self.plane
            .create(DEPLOYMENTS, services, |number| pods::deployment(number, REPLICAS))
            .await?;
        self.wait_for_rollouts(services).await
    }

    async fn roll(&self, deployments: usize) -> Result<()> {
        let patch = json!({"spec": {"template": {"metadata": {"annotations": {"version": "2"}}}}});
        for number in 0..deployments {
            self.plane.clients[0]
                .merge(&format!("{DEPLOYMENTS}/{}", app(number)), &patch)
                .await?
                .ok()?;
        }
        self.wait_for_rollouts(deployments).await
    }

    async fn wait_for_rollouts(&self, deployments: usize) -> Result<()> {
        let is_done = |deployment: &Value| {
            let status = &deployment["status"];
            status["observedGeneration"] == deployment["metadata"]["generation"]
                && ["replicas", "updatedReplicas", "availableReplicas"]
                    .iter()
                    .all(|field| status[field] == REPLICAS)
        };
        for number in 0..deployments {
            wait_for(&self.plane.clients[0], &format!("{DEPLOYMENTS}/{}", app(number)), is_done)
                .await?;
        }
        Ok(())
    }

    /// Runs a phase, and prints its row.
    async fn measure(&self, name: &str, phase: impl Future<Output = Result<()>>) -> Result<()> {
        let (before, start) = (self.counters().await?, Instant::now());
        self.calls.take();
        phase.await.with_context(|| name.to_owned())?;
        let (seconds, mut calls, after) =
            (start.elapsed().as_secs_f64(), self.calls.take(), self.counters().await?);
        let [cores, entries, writes] = std::array::from_fn(|at| (after[at] - before[at]) / seconds);
        let (largest, sum) = self.plane.megabytes()?;
        let (rate, p50, p99) =
            (calls.all.len() as f64 / seconds, calls.percentile_ms(50), calls.percentile_ms(99));
        let mut waits_s = self.waits_s.take();
        waits_s.sort_unstable();
        let bound = waits_s.get(waits_s.len() * 99 / 100).map_or(0.0, |seconds| *seconds as f64);
        let row = [
            seconds,
            rate,
            calls.failed as f64,
            p50,
            p99,
            bound,
            cores,
            largest as f64,
            sum as f64,
            entries,
            writes,
        ];
        println!(
            "{name:<16}{}",
            row.map(|figure| format!("{figure:>12.*}", if figure < 10.0 { 2 } else { 0 })).concat()
        );
        Ok(())
    }

    /// The masters' processor seconds, the log's index, and the revision.
    async fn counters(&self) -> Result<[f64; 3]> {
        let client = &self.plane.clients[0];
        let metrics = client.get("/metrics").await?.body;
        let index = str::from_utf8(&metrics)?
            .lines()
            .find_map(|line| line.strip_prefix("trireme_raft_applied_index "));
        let list = client.get("/api/v1/namespaces").await?.success()?;
        let revision = list["metadata"]["resourceVersion"].as_str().context("no revision")?;
        Ok([
            usage::of(&self.plane.pids)?.cpu.as_secs_f64(),
            index.context("no log index")?.parse()?,
            revision.parse()?,
        ])
    }

    /// Ends only with an error.
    async fn kubelets(&self) -> Result<()> {
        let clients = &self.plane.clients;
        let (mut watch, mut handled, mut tasks) =
            (PodWatch::open(&clients[1]).await?, HashSet::new(), JoinSet::new());
        loop {
            let pod = watch.next().await?;
            let wait_s = pod.seconds_until_bound();
            let (name, is_deleted) = (pod.metadata.name, pod.metadata.deletion_timestamp.is_some());
            if pod.spec.node_name.is_none() || !handled.insert((name.clone(), is_deleted)) {
                continue;
            }
            self.waits_s.borrow_mut().extend(wait_s.filter(|_| !is_deleted));
            if tasks.len() >= WORKERS {
                tasks.join_next().await.transpose()?;
            }
            let (client, calls) =
                (clients[handled.len() % clients.len()].clone(), self.calls.clone());
            let ip = (!is_deleted).then_some(Ipv4Addr::from_bits(
                FIRST_POD_IP.to_bits() + u32::try_from(handled.len())?,
            ));
            tasks.spawn(async move {
                while !calls.record(Instant::now(), &report(&client, &name, ip).await) {}
            });
        }
    }
}

/// Pods' addresses are written into their statuses, and never dialled.
const FIRST_POD_IP: Ipv4Addr = Ipv4Addr::new(10, 128, 0, 0);

/// Reports a pod ready at an address; without one, gone.
async fn report(client: &Client, name: &str, ip: Option<Ipv4Addr>) -> Result<Reply> {
    let Some(ip) = ip else {
        return client.delete(&format!("{PODS}/{name}?gracePeriodSeconds=0")).await;
    };
    let now = format!("{:.0}", jiff::Timestamp::now());
    let conditions = ["PodScheduled", "Initialized", "ContainersReady", "Ready"]
        .map(|kind| json!({"type": kind, "status": "True", "lastTransitionTime": now}));
    let status = json!({"phase": "Running", "podIP": ip, "podIPs": [{"ip": ip}], "startTime": now, "conditions": conditions});
    client.merge(&format!("{PODS}/{name}/status"), &json!({"status": status})).await
}

async fn read(client: Client, reader: usize) -> Result<Reply> {
    let path = match reader % 3 {
        0 => format!("/api/v1/nodes/{}", nodes::name(reader)),
        1 => format!("{DEPLOYMENTS}/{}", app(reader)),
        _ => format!("/api/v1/pods?fieldSelector=spec.nodeName%3D{}", nodes::name(reader)),
    };
    client.get(&path).await
}
