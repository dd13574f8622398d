//! Faults for a user's own program: `./x chaos -- COMMAND`. The program judges the run, by its exit
//! status.

use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use serde_json::Value;
use tokio::process::Command;
use tokio::sync::watch;

use crate::cluster::{Cluster, Options, Site, name};
use crate::front_door::FrontDoor;
use crate::nemeses::nemesis::{Nemesis, Requirement};
use crate::progress::print;
use crate::round::Round;
use crate::{schedule, status_poller, supervisor};

/// The faults unless others are named: failovers, which every client should survive.
pub const FAILOVERS: [&str; 7] =
    ["kill", "pause", "restart", "rolling", "halves", "leader-alone", "unplug"];
/// The length of the schedule: longer than any test.
const SCHEDULE: Duration = Duration::from_secs(24 * 3600);
/// Simulated nodes, as many as `trireme dev` has.
const NODES: usize = 2;

/// Runs a command while faults go on, prints their timeline, and returns the command's status as a
/// shell would.
///
/// # Errors
/// When the cluster or the command cannot be started, or a fault cannot be injected.
pub async fn run(
    command: &[OsString],
    site: Arc<dyn Site>,
    masters: usize,
    seed: u64,
    nemeses: &[&'static Nemesis],
    keep: bool,
) -> Result<u8> {
    let (program, arguments) = command.split_first().context("the command must not be empty")?;
    let needs = |requirement| nemeses.iter().any(|nemesis| nemesis.requires == requirement);
    let options = Options {
        masters,
        nodes: NODES,
        site,
        disks: needs(Requirement::Disk),
        sync_delay: Duration::ZERO,
        etcd: true,
        clocks: needs(Requirement::Clock),
        environment: Vec::new(),
        keep,
    };
    let cluster = Cluster::start(options).await?;
    let front_door = FrontDoor::open(&cluster).await?;

    let mut child = Command::new(program);
    give_access(child.args(arguments), &cluster, &front_door)?;
    let mut child = child
        .kill_on_drop(true)
        .spawn()
        .with_context(|| format!("starting {}", program.display()))?;

    let (end, stop) = watch::channel(false);
    let round = Round::without_checks(cluster, seed, stop);
    let layers = schedule::draw(seed, SCHEDULE, masters, nemeses)
        .into_iter()
        .map(|steps| schedule::run(&round, steps));
    let outcome = tokio::select! {
        status = child.wait() => status.context("waiting for the command"),
        Err(error) = futures::future::try_join_all(layers) => Err(error),
        Err(error) = supervisor::run(&round) => Err(error),
        _ = status_poller::run(&round) => Err(anyhow!("the status poller ended")),
    };
    end.send_replace(true);

    print_timeline(&round);
    if keep {
        print(&format!("logs and data: {}", round.cluster.directory().display()));
    }
    let status = outcome?;
    print(&format!(
        "seed {seed}: the command ended after {:.1} s, {status}",
        round.recorder.now().as_secs_f64()
    ));
    let code = status.code().or(status.signal().map(|signal| 128 + signal));
    Ok(u8::try_from(code.unwrap_or(1))?)
}

/// Gives a program the administrator's access, by the variables of kubectl, the libraries and
/// etcdctl.
pub(crate) fn give_access(
    command: &mut Command,
    cluster: &Cluster,
    front_door: &FrontDoor,
) -> Result<()> {
    let admin = cluster.directory().join("admin");
    use_front_door(&admin.join("kubeconfig"), front_door)?;

    let listed = |address: &dyn Fn(usize) -> String| {
        (0..cluster.masters()).map(address).collect::<Vec<_>>().join(",")
    };
    command
        .env("KUBECONFIG", admin.join("kubeconfig"))
        .env("TRIREME_MASTERS", listed(&|index| cluster.site().api(index).to_string()))
        .env(
            "ETCDCTL_ENDPOINTS",
            listed(&|index| format!("https://{}", cluster.site().etcd(index))),
        )
        .env("ETCDCTL_CACERT", admin.join("ca.crt"))
        .env("ETCDCTL_CERT", admin.join("admin.crt"))
        .env("ETCDCTL_KEY", admin.join("admin.key"));
    Ok(())
}

/// Makes the kubeconfig name the front door.
fn use_front_door(kubeconfig: &Path, front_door: &FrontDoor) -> Result<()> {
    let mut document: Value = serde_json::from_slice(&std::fs::read(kubeconfig)?)?;
    document["clusters"][0]["cluster"]["server"] = format!("https://{}", front_door.address).into();
    Ok(std::fs::write(kubeconfig, document.to_string())?)
}

fn print_timeline(round: &Round) {
    let faults = round.faults.all();
    print(&format!("{} faults, in seconds since the command started:", faults.len()));
    for fault in faults {
        let ended = fault.ended.unwrap_or_else(|| round.recorder.now());
        print(&format!(
            "{:>7.1} to {:>6.1}  {}",
            fault.begun.as_secs_f64(),
            ended.as_secs_f64(),
            fault.impact.text
        ));
    }
    for (at, index, how) in round.exits.lock().iter() {
        print(&format!("{:>7.1}  {} exited by itself: {how}", at.as_secs_f64(), name(*index)));
    }
}
