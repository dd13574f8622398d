//! Runs one round: starts the cluster, the clients and the faults, and checks what was recorded.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use serde_json::json;
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

use crate::cluster::{Cluster, Options, SERVING_LIMIT, Site};
use crate::common::history::Recorder;
use crate::common::record::{Replica, RoundRecord};
use crate::common::result::RoundResult;
use crate::common::stalls::StallRecorder;
use crate::nemeses::damage::{self, FREQUENT_SCRUBS};
use crate::nemeses::member_update;
use crate::nemeses::nemesis::{Nemesis, Requirement};
use crate::round::service::Probe;
use crate::round::{HISTORY_NAMESPACE, NAMESPACE, Round};
use crate::schedule::Step;
use crate::workloads::workload::Workload;
use crate::{checkers, cluster, progress, schedule, status_poller, supervisor};

/// How long clients go on after the last fault, so that some calls run without faults.
const CALM_AFTER: Duration = Duration::from_secs(2);
/// How long a master may take to serve again after all faults have ended.
const RECOVERY_LIMIT: Duration = Duration::from_secs(20);
/// How long clients may take to end: longer than any of their calls. Otherwise the test itself is
/// broken.
const ENDING_LIMIT: Duration = Duration::from_secs(60);
/// The resources that are compared between masters.
const RESOURCES: &[&str] = &[
    "/api/v1/namespaces",
    "/api/v1/configmaps",
    "/api/v1/pods",
    "/api/v1/events",
    "/apis/apps/v1/replicasets",
    "/apis/apps/v1/deployments",
];

/// Logs so small that a round has many snapshots, and masters that were down need one.
const SMALL_LOGS: &[(&str, &str)] =
    &[("TRIREME_SNAPSHOT_LOG_BYTES", "400000"), ("TRIREME_KEEP_LOG_BYTES", "100000")];

pub struct RoundPlan {
    /// The number of masters: 3 or 5.
    pub masters: usize,
    /// How long faults go on.
    pub length: Duration,
    /// The seed of all random numbers.
    pub seed: u64,
    pub workloads: Vec<&'static Workload>,
    pub nemeses: Vec<&'static Nemesis>,
    /// Where the masters run.
    pub site: Arc<dyn Site>,
    /// Whether masters have simulated disks.
    pub disks: bool,
    /// The environment of every master.
    pub environment: Vec<(String, String)>,
    /// Keeps the cluster's directory.
    pub keep: bool,
    /// Whether only safety and outcomes are judged, so that no verdict depends on the speed of this
    /// machine.
    pub ignores_speed: bool,
    pub prints_progress: bool,
}

/// Runs a round.
///
/// # Errors
/// When the test itself fails: the cluster never starts, a fault cannot be injected. What is wrong
/// with the cluster under faults is an anomaly, not an error.
pub async fn run(plan: RoundPlan) -> Result<RoundResult> {
    let layers = schedule::draw(plan.seed, plan.length, plan.masters, &plan.nemeses);
    let cluster = Cluster::start(Options {
        masters: plan.masters,
        nodes: plan.workloads.iter().map(|workload| workload.nodes).max().unwrap_or(0),
        site: plan.site.clone(),
        disks: plan.disks,
        sync_delay: Duration::ZERO,
        etcd: plan.workloads.iter().any(|workload| workload.uses_etcd)
            || plan.nemeses.iter().any(|nemesis| nemesis.requires == Requirement::Etcd)
            || plan.nemeses.iter().any(|nemesis| nemesis.name == member_update::NEMESIS.name),
        clocks: plan.nemeses.iter().any(|nemesis| nemesis.requires == Requirement::Clock),
        environment: environment(&plan, &layers),
        keep: plan.keep,
    })
    .await?;
    create_namespace(&cluster, HISTORY_NAMESPACE)
        .await
        .context("creating the history's namespace")?;
    let first_revision =
        create_namespace(&cluster, NAMESPACE).await.context("creating the namespace")?;

    let begun = Instant::now();
    let stalls = Arc::new(StallRecorder::default());
    let _recording_stalls = stalls.start(begun);
    let (end, stop) = watch::channel(false);
    let is_quiet = plan.workloads.iter().all(|workload| workload.name == "ready");
    let round = Arc::new(Round {
        cluster,
        recorder: Recorder::new(begun),
        samples: Default::default(),
        faults: Default::default(),
        timeline: Default::default(),
        exits: Default::default(),
        network: Default::default(),
        probe: Some(if is_quiet { Probe::Read } else { Probe::Write }),
        stalls,
        first_revision,
        seed: plan.seed,
        ignores_speed: plan.ignores_speed,
        stop,
    });

    let mut clients = start_clients(&round, &plan);
    let observers = start_observers(&round, &plan);
    let injected = inject_faults(&round, &plan, layers).await;
    let length = round.recorder.now();
    let mut unrecovered = wait_for_recovery(&round).await;

    tokio::time::sleep(CALM_AFTER).await;
    end.send_replace(true);
    let ended = tokio::time::timeout(round.limit(ENDING_LIMIT), async {
        while let Some(client) = clients.join_next().await {
            client.context("a client panicked")??;
        }
        observers.await.context("the supervisor panicked")??;
        anyhow::Ok(())
    });
    ended.await.context("clients do not end")??;
    injected?;

    finish_workloads(&round, &plan).await?;
    let mut replicas = Vec::new();
    if unrecovered.is_empty() {
        // A master that served a moment ago may have exited since.
        match list_replicas(&round).await {
            Ok(listed) => replicas = listed,
            Err(why) => unrecovered.push(format!("not all masters answer: {why:#}")),
        }
    }

    let record = record(&round, length, unrecovered, replicas);
    let checking = tokio::task::spawn_blocking(move || {
        let checks =
            checkers::ALL.iter().map(|checker| (*checker, (checker.check)(&record))).collect();
        (record, checks)
    });
    let (record, checks) = checking.await.context("a checker panicked")?;
    let directory = plan.keep.then(|| round.cluster.directory().to_owned());
    Ok(RoundResult { record, checks, directory })
}

fn environment(plan: &RoundPlan, layers: &[Vec<Step>]) -> Vec<(String, String)> {
    let small_logs =
        SMALL_LOGS.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let mut environment: Vec<_> = small_logs.collect();
    if layers.iter().flatten().any(|step| damage::flips_bits(step.nemesis)) {
        environment
            .extend(FREQUENT_SCRUBS.map(|(name, value)| (name.to_owned(), value.to_owned())));
    }
    let restores = plan.site.containers().is_none()
        && plan.workloads.iter().any(|workload| workload.name == "restore");
    if restores {
        environment.push(("TRIREME_BACKUP_TO".to_owned(), "backups".to_owned()));
    }
    environment.extend(plan.environment.iter().cloned());
    environment
}

/// Creates a namespace, and returns its revision.
async fn create_namespace(cluster: &Cluster, name: &str) -> Result<u64> {
    let namespace = json!({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}});
    let created = cluster
        .client_within(0, SERVING_LIMIT)
        .await?
        .post("/api/v1/namespaces", &namespace)
        .await?
        .success()?;
    Ok(created["metadata"]["resourceVersion"]
        .as_str()
        .context("an object without a version")?
        .parse()?)
}

fn start_clients(round: &Arc<Round>, plan: &RoundPlan) -> JoinSet<Result<()>> {
    let mut clients = JoinSet::new();
    for workload in plan.workloads.iter().copied() {
        for number in 0..workload.clients {
            let run = workload.run;
            let round = round.clone();
            clients.spawn(async move { run(round, number).await.with_context(|| workload.name) });
        }
    }
    clients
}

/// Starts the status poller, the supervisor, and the progress lines.
fn start_observers(round: &Arc<Round>, plan: &RoundPlan) -> JoinHandle<Result<()>> {
    let round = round.clone();
    let RoundPlan { length, prints_progress, .. } = *plan;
    tokio::spawn(async move {
        let printing = async {
            if prints_progress {
                progress::watch(&round, length).await;
            }
        };
        let (_, (), supervised) =
            tokio::join!(status_poller::run(&round), printing, supervisor::run(&round));
        supervised
    })
}

/// Injects the faults of all layers, side by side.
async fn inject_faults(round: &Round, plan: &RoundPlan, layers: Vec<Vec<Step>>) -> Result<()> {
    let injecting = layers.into_iter().map(|steps| schedule::run(round, steps));
    futures::future::try_join_all(injecting).await?;
    round.pause(plan.length.saturating_sub(round.recorder.now())).await;
    Ok(())
}

/// Waits until all masters serve and vote. Returns why for each that does not.
async fn wait_for_recovery(round: &Round) -> Vec<String> {
    let masters = 0..round.cluster.masters();
    let serving = masters.map(|index| round.cluster.wait_ready(index, round.limit(RECOVERY_LIMIT)));
    let results = futures::future::join_all(serving).await;
    let mut unrecovered: Vec<String> =
        results.into_iter().filter_map(|result| Some(format!("{:#}", result.err()?))).collect();
    if unrecovered.is_empty() {
        let votes = (0..round.cluster.masters())
            .map(|index| round.cluster.wait_voter(index, round.limit(RECOVERY_LIMIT)));
        let votes = futures::future::join_all(votes).await;
        let without = votes.iter().enumerate().filter(|(_, votes)| !**votes);
        unrecovered
            .extend(without.map(|(index, _)| format!("{} does not vote", cluster::name(index))));
    }
    unrecovered
}

async fn finish_workloads(round: &Arc<Round>, plan: &RoundPlan) -> Result<()> {
    let finishing = plan.workloads.iter().flat_map(|workload| {
        let finish = workload.finish;
        (0..workload.clients).filter_map(move |number| Some(finish?(round.clone(), number)))
    });
    futures::future::try_join_all(finishing).await?;
    Ok(())
}

/// Lists all resources on every master, at a revision that all masters have reached.
async fn list_replicas(round: &Round) -> Result<Vec<Replica>> {
    let mut replicas = Vec::new();
    for resource in RESOURCES {
        // A linearizable read returns the revision; the other masters wait until they have reached
        // it.
        let list = round
            .cluster
            .client_within(0, SERVING_LIMIT)
            .await?
            .get(&format!("{resource}?limit=1"))
            .await?
            .success()?;
        let revision =
            list["metadata"]["resourceVersion"].as_str().context("a list without a revision")?;
        let at: u64 = revision.parse()?;

        for master in 0..round.cluster.masters() {
            let client = round.cluster.client_within(master, SERVING_LIMIT).await?;
            let path = format!("{resource}?resourceVersion={at}&resourceVersionMatch=Exact");
            let reply = client.get(&path).await?;
            let objects = reply.success()?["items"].as_array().map_or(0, Vec::len);
            let mut hasher = DefaultHasher::new();
            reply.body.hash(&mut hasher);
            let hash = hasher.finish();
            replicas.push(Replica {
                master,
                resource: (*resource).to_owned(),
                revision: at,
                objects,
                hash,
            });
        }
    }
    Ok(replicas)
}

fn record(
    round: &Round,
    length: Duration,
    unrecovered: Vec<String>,
    replicas: Vec<Replica>,
) -> RoundRecord {
    RoundRecord {
        masters: round.cluster.masters(),
        length,
        ignores_speed: round.ignores_speed,
        ops: round.recorder.ops(),
        samples: round.samples.all(),
        faults: round.faults.all(),
        stalls: round.stalls.all(),
        statuses: round.timeline.all(),
        exits: round.exits.lock().clone(),
        unrecovered: unrecovered
            .into_iter()
            .map(|why| format!("after all faults had ended, {why}"))
            .collect(),
        replicas,
    }
}
