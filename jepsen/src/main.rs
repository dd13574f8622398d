//! The command line of the black-box test: `./x chaos`, and the service `chaos` of
//! `docker-compose.yml`.

use std::ffi::OsString;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use clap::Parser;
use jepsen::cluster::compose::Compose;
use jepsen::cluster::disk::Disk;
use jepsen::cluster::docker::Image;
use jepsen::cluster::links::Link;
use jepsen::cluster::network::{self, Network};
use jepsen::cluster::{Loopback, Site, binary};
use jepsen::common::edn;
use jepsen::common::result::RoundResult;
use jepsen::nemeses::nemesis::Nemesis;
use jepsen::progress::{print, summary};
use jepsen::runner::{self, RoundPlan};
use jepsen::waits::{self, MasterFault};
use jepsen::workloads::workload::Workload;
use jepsen::{faults_only, lasting, nemeses, planted, program, report, schedule, workloads};
use rustix::process::{Gid, Uid};

/// A full run adds one round under lasting conditions, which takes about a minute, for each ten
/// minutes of faults.
const SECONDS_PER_LASTING_ROUND: u64 = 600;
/// A full run adds rounds without writes, of this share of its length. Steady writes hide a master
/// that needs one to recover.
const QUIET_SHARE: f64 = 0.2;
/// The longest round. The store grows all the time: after ten minutes a snapshot takes so long that
/// the small log has moved on.
const ROUND_SECONDS_MAX: u64 = 300;
/// A week. With `--faults-only` the whole schedule is drawn at the start, and must fit into memory.
const MINUTES_MAX: f64 = 10_080.0;

/// Runs a cluster of real processes under faults, and checks what its clients saw.
#[derive(Clone, Parser)]
#[command(name = "chaos")]
struct Arguments {
    /// How long faults go on, all rounds together. A round has at most five minutes, and a cluster
    /// of its own.
    #[arg(long, default_value_t = 1.0, value_parser = parse_minutes)]
    minutes: f64,
    /// 3 or 5; without it, half of the time each.
    #[arg(long)]
    masters: Option<usize>,
    /// Fixes the schedule and the clients' choices; drawn when absent.
    #[arg(long)]
    seed: Option<u64>,
    /// Only these workloads; `list` names all.
    #[arg(long, value_delimiter = ',')]
    workload: Vec<String>,
    /// Only these nemeses; `list` names all, `none` is none.
    #[arg(long, value_delimiter = ',')]
    nemesis: Vec<String>,
    /// Delays packets between masters by so many milliseconds, one way, in addition to faults.
    #[arg(long, default_value_t = 0, value_name = "MS", conflicts_with = "loopback")]
    latency: u64,
    /// Runs all masters on loopback, also where each could have a network namespace of its own.
    #[arg(long)]
    loopback: bool,
    /// Runs the compose cluster, with the faults that containers allow: docker-compose.yml under
    /// this machine's docker engine, or one that is started for it.
    #[arg(long, conflicts_with_all = ["loopback", "latency", "planted"])]
    compose: bool,
    /// Runs as the service `chaos` of docker-compose.yml, whose entry point has this flag.
    #[arg(long, hide = true, conflicts_with_all = ["compose", "planted", "lasting", "keep", "command"])]
    in_docker: bool,
    /// With `docker compose run --rm chaos`: injects faults into the project's running cluster,
    /// without workloads or a report.
    #[arg(long, requires = "in_docker", conflicts_with_all = ["masters", "workload", "latency", "loopback", "sample", "out"])]
    faults_only: bool,
    /// The first of forty ports on loopback.
    #[arg(long, default_value_t = 26_000)]
    base_port: u16,
    /// The directory for reports and histories. In Docker, the default is chaos-reports.
    #[arg(
        long,
        default_value = "target/chaos",
        default_value_if("in_docker", "true", "chaos-reports")
    )]
    out: PathBuf,
    /// Shows that planted bugs are found: all, or the one that is named. TRIREME_BIN must name a
    /// binary that has them.
    #[arg(long, value_name = "BUG", num_args = 0..=1, default_missing_value = "all")]
    planted: Option<String>,
    /// Only the workloads, nemeses and planted bugs of CI. Judges safety, outcomes and that each
    /// majority serves, but no durations.
    #[arg(long, conflicts_with = "workload")]
    sample: bool,
    /// Runs only this many rounds under lasting conditions for each cluster size, with consecutive
    /// seeds.
    #[arg(long, value_name = "ROUNDS", conflicts_with_all = ["loopback", "compose", "latency", "planted", "sample", "workload", "nemesis"])]
    lasting: Option<u64>,
    /// Only measures how long clients wait when their own master has this fault.
    #[arg(long, value_name = "FAULT", conflicts_with_all = ["minutes", "masters", "loopback", "compose", "in_docker", "latency", "planted", "sample", "workload", "nemesis", "lasting", "command"])]
    waits: Option<MasterFault>,
    /// With --waits: how often the leader is hit, and how often a follower.
    #[arg(long, default_value_t = 10, requires = "waits")]
    trials: u32,
    /// With --waits: a program with further clients. Repeatable.
    #[arg(long, value_name = "PROGRAM", requires = "waits")]
    probe: Vec<PathBuf>,
    /// Keeps the cluster's directory with its logs and data.
    #[arg(long)]
    keep: bool,
    /// Runs this command in place of the workloads, under failovers until it ends, and exits with
    /// its status. It gets KUBECONFIG, TRIREME_MASTERS and etcdctl's variables. The cluster has
    /// three masters by default.
    #[arg(last = true, conflicts_with_all = ["minutes", "workload", "planted", "sample", "lasting", "out"])]
    command: Vec<OsString>,
    /// Whether these rounds only add to a run that has had its faults.
    #[arg(skip)]
    is_addition: bool,
}

impl Arguments {
    fn asks_for_list(&self) -> bool {
        self.workload.iter().chain(&self.nemesis).any(|name| name == "list")
    }

    fn ignores_speed(&self) -> bool {
        self.sample || self.in_docker
    }
}

fn parse_minutes(text: &str) -> Result<f64> {
    let minutes = text.parse()?;
    ensure!((0.0..=MINUTES_MAX).contains(&minutes), "it must be from 0 to {MINUTES_MAX}");
    Ok(minutes)
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    // Before any thread is started: all of them must run in the clients' namespace.
    let isolated = if arguments.loopback || arguments.compose || arguments.faults_only {
        Err(anyhow::anyhow!("as asked"))
    } else {
        network::enter()
    };
    let runtime = match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            print(&format!("chaos: {error}"));
            return ExitCode::from(2);
        }
    };

    let in_docker = arguments.in_docker;
    // The runtime is dropped at the end, interrupted or not, and with it all processes.
    let outcome = runtime.block_on(async {
        tokio::select! {
            biased;
            signal = interrupted(in_docker) => Err(signal),
            outcome = exit_code(arguments, isolated) => outcome,
        }
    });
    match outcome {
        Ok(code) => ExitCode::from(code),
        Err(error) => {
            print(&format!("chaos: {error:#}"));
            ExitCode::from(2)
        }
    }
}

/// Waits for SIGINT or SIGTERM, and in Docker for SIGHUP or SIGQUIT. Elsewhere a handler would undo
/// `nohup`.
async fn interrupted(in_docker: bool) -> anyhow::Error {
    use tokio::signal::unix::{SignalKind, signal};
    let mut kinds = vec![SignalKind::interrupt(), SignalKind::terminate()];
    if in_docker {
        kinds.extend([SignalKind::hangup(), SignalKind::quit()]);
    }
    let Ok(mut signals) = kinds.into_iter().map(signal).collect::<Result<Vec<_>, _>>() else {
        return std::future::pending().await;
    };
    futures::future::select_all(signals.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
    anyhow::anyhow!("interrupted")
}

/// The compose cluster when it is requested; else network namespaces where they are possible, else
/// loopback.
fn site(
    masters: usize,
    seed: u64,
    arguments: &Arguments,
    isolated: &Result<()>,
) -> Result<Arc<dyn Site>> {
    if arguments.compose {
        return Ok(Arc::new(Compose::new(masters).context("the compose cluster cannot run here")?));
    }
    Ok(process_site(masters, seed, arguments, isolated))
}

/// A site for masters that are processes.
fn process_site(
    masters: usize,
    seed: u64,
    arguments: &Arguments,
    isolated: &Result<()>,
) -> Arc<dyn Site> {
    let delay = Duration::from_millis(arguments.latency);
    let network = match isolated {
        Ok(()) => {
            let link = Link { delay_min: delay, delay_max: delay, ..Link::default() };
            Network::new(masters, seed, link)
        }
        Err(why) => Err(anyhow::anyhow!("{why:#}")),
    };
    match network {
        Ok(network) => Arc::new(network),
        Err(why) => {
            print(&format!("all masters on loopback: {why:#}"));
            Arc::new(Loopback { base_port: arguments.base_port })
        }
    }
}

/// Keeps the nemeses that are possible here; prints which are not, and why.
fn possible(
    nemeses: Vec<&'static Nemesis>,
    site: &dyn Site,
    disks: bool,
    named: bool,
) -> Vec<&'static Nemesis> {
    let mut kept = Vec::new();
    for nemesis in nemeses {
        match nemesis.requires.missing(site, disks) {
            None => kept.push(nemesis),
            // Faults of another kind of site are skipped silently, unless they were named.
            Some(_) if !named && nemesis.requires.is_of_other_site(site) => {}
            Some(why) => tests_skip::skip(format_args!("nemesis {}: {why}", nemesis.name)),
        }
    }
    kept
}

/// Fails unless all these nemeses are possible here.
fn require(nemeses: &[&'static Nemesis], site: &dyn Site, disks: bool) -> Result<()> {
    for nemesis in nemeses {
        if let Some(why) = nemesis.requires.missing(site, disks) {
            bail!("nemesis {}: {why}", nemesis.name);
        }
    }
    Ok(())
}

/// Keeps the workloads that this binary can serve; prints which it cannot.
fn servable(mut workloads: Vec<&'static Workload>, etcd: bool) -> Vec<&'static Workload> {
    workloads.retain(|workload| {
        let possible = !workload.uses_etcd || etcd;
        if !possible {
            tests_skip::skip(format_args!(
                "workload {}: this binary does not serve etcd's API",
                workload.name
            ));
        }
        possible
    });
    workloads
}

async fn exit_code(arguments: Arguments, isolated: Result<()>) -> Result<u8> {
    if !arguments.command.is_empty() {
        return run_command(&arguments, &isolated).await;
    }
    if let Some(fault) = arguments.waits {
        isolated.context("--waits needs network namespaces: run it as root")?;
        waits::run(fault, arguments.trials, &arguments.probe, arguments.keep).await?;
        return Ok(0);
    }
    let has_checks =
        !arguments.faults_only && arguments.planted.is_none() && !arguments.asks_for_list();
    let anomalies = run(arguments, isolated).await?;
    if anomalies > 0 {
        print(&format!("FAILED: {anomalies} anomalies"));
    } else if has_checks {
        print("PASSED: no anomalies");
    }
    Ok(u8::from(anomalies > 0))
}

async fn run_command(arguments: &Arguments, isolated: &Result<()>) -> Result<u8> {
    let masters = arguments.masters.unwrap_or(3);
    ensure!(matches!(masters, 3 | 5), "--masters {masters}: 3 or 5");
    let seed = arguments.seed.unwrap_or_else(|| rand::random::<u32>().into());
    print(&format!("seed {seed}, {masters} masters"));
    let site = site(masters, seed, arguments, isolated)?;
    let disks = !arguments.compose && Disk::check_support().is_ok();

    let failovers = program::FAILOVERS.into_iter().filter_map(nemeses::find);
    let failovers: Vec<_> =
        failovers.filter(|nemesis| nemesis.requires.missing(&*site, disks).is_none()).collect();
    let nemeses = chosen(&arguments.nemesis, &failovers, nemeses::find)?;
    require(&nemeses, &*site, disks)?;
    program::run(&arguments.command, site, masters, seed, &nemeses, arguments.keep).await
}

async fn run(arguments: Arguments, isolated: Result<()>) -> Result<usize> {
    if arguments.asks_for_list() {
        for Workload { name, text, .. } in workloads::ALL {
            print(&format!("workload {name:<12} {text}"));
        }
        for Nemesis { name, text, .. } in nemeses::ALL {
            print(&format!("nemesis  {name:<12} {text}"));
        }
        return Ok(0);
    }

    let sizes = match arguments.masters {
        None => vec![3, 5],
        Some(masters @ (3 | 5)) => vec![masters],
        Some(other) => bail!("--masters {other}: 3 or 5"),
    };
    let seed = arguments.seed.unwrap_or_else(|| rand::random::<u32>().into());
    if arguments.faults_only {
        let usual: Vec<_> = faults_only::NEMESES.into_iter().filter_map(nemeses::find).collect();
        let nemeses = chosen(&arguments.nemesis, &usual, nemeses::find)?;
        faults_only::run(seed, Duration::from_secs_f64(arguments.minutes * 60.0), &nemeses).await?;
        return Ok(0);
    }

    let disks = !arguments.compose
        && !arguments.in_docker
        && Disk::check_support()
            .inspect_err(|why| print(&format!("no simulated disks: {why:#}")))
            .is_ok();
    if let Some(bug) = &arguments.planted {
        let create = |masters, seed| process_site(masters, seed, &arguments, &isolated);
        let only = if bug == "all" { None } else { Some(bug.as_str()) };
        planted::run(only, arguments.sample, &create, disks).await?;
        return Ok(0);
    }

    let can_emulate = disks && isolated.is_ok();
    if let Some(rounds) = arguments.lasting {
        ensure!(can_emulate, "--lasting needs network namespaces and FUSE: run it as root");
        return lasting::run(seed, rounds, &sizes, arguments.keep).await;
    }

    let mut anomalies = run_rounds(&arguments, seed, &sizes, disks, &isolated).await?;
    let is_full_run =
        !arguments.sample && arguments.workload.is_empty() && arguments.nemesis.is_empty();
    if can_emulate && is_full_run {
        let quiet = Arguments {
            minutes: arguments.minutes * QUIET_SHARE,
            workload: vec!["ready".to_owned()],
            out: arguments.out.join("quiet"),
            is_addition: true,
            ..arguments.clone()
        };
        anomalies += run_rounds(&quiet, seed, &sizes, disks, &isolated).await?;
        let rounds =
            length_per_size(&arguments, &sizes).as_secs().div_ceil(SECONDS_PER_LASTING_ROUND);
        anomalies += lasting::run(seed, rounds, &sizes, arguments.keep).await?;
    }
    Ok(anomalies)
}

fn length_per_size(arguments: &Arguments, sizes: &[usize]) -> Duration {
    Duration::from_secs_f64(arguments.minutes * 60.0 / sizes.len() as f64)
}

/// Runs rounds with consecutive seeds for each cluster size, and returns the number of anomalies.
async fn run_rounds(
    arguments: &Arguments,
    seed: u64,
    sizes: &[usize],
    disks: bool,
    isolated: &Result<()>,
) -> Result<usize> {
    let length = length_per_size(arguments, sizes);
    let rounds = u32::try_from(length.as_secs().div_ceil(ROUND_SECONDS_MAX).max(1))?;
    let length = length / rounds;
    let seeds = (0..rounds).map(|round| seed.wrapping_add(round.into()));

    let mut environment = Vec::new();
    if arguments.in_docker {
        let is_kept = arguments.out.is_relative() && !arguments.out.starts_with("..");
        ensure!(
            is_kept,
            "--out must be a relative path within the project's directory: the container sees no other"
        );
        let image = Image::unpack()?;
        print(&format!("image {}", image.name));
        environment = image.environment;
    }

    let out = &arguments.out;
    as_user(arguments, || Ok(std::fs::create_dir_all(out)?))
        .with_context(|| format!("creating {}", out.display()))?;
    let etcd = binary::serves_etcd()?;

    let mut anomalies = 0;
    for (seed, masters) in seeds.flat_map(|seed| sizes.iter().map(move |masters| (seed, *masters)))
    {
        print(&format!("seed {seed}, {masters} masters, {:.0} s", length.as_secs_f64()));
        let site = site(masters, seed, arguments, isolated)?;
        let nemeses = round_nemeses(arguments, &*site, disks)?;
        let workloads = round_workloads(arguments)?;
        let plan = RoundPlan {
            masters,
            length,
            seed,
            workloads: servable(workloads, etcd),
            nemeses: possible(nemeses, &*site, disks, !arguments.nemesis.is_empty()),
            site,
            disks,
            environment: environment.clone(),
            keep: arguments.keep,
            ignores_speed: arguments.ignores_speed(),
            prints_progress: true,
        };

        let result = runner::run(plan).await?;
        let needs_faults =
            !arguments.is_addition && arguments.nemesis != ["none"] && result.anomalies() == 0;
        ensure!(!needs_faults || !result.record.faults.is_empty(), schedule::NO_FAULT);

        summary(&result);
        let directory = arguments.out.join(format!("{seed}-{masters}"));
        let again = replay(arguments, seed, masters, rounds);
        as_user(arguments, || write_report(&directory, &result, &again))
            .with_context(|| format!("writing {}", directory.display()))?;
        print(&format!("report and histories: {}", directory.display()));
        if let Some(directory) = &result.directory {
            print(&format!("logs and data: {}", directory.display()));
        }
        if result.anomalies() > 0 {
            print(&format!("again: {again}"));
        }
        ensure!(!result.record.ops.is_empty(), "no client made a call: the round shows nothing");
        anomalies += result.anomalies();
    }
    Ok(anomalies)
}

fn round_nemeses(
    arguments: &Arguments,
    site: &dyn Site,
    disks: bool,
) -> Result<Vec<&'static Nemesis>> {
    let mut usual = nemeses::ALL.to_vec();
    if arguments.sample {
        usual.retain(|nemesis| !nemeses::BEYOND_SAMPLE.contains(&nemesis.name));
    }
    if arguments.in_docker {
        usual.retain(|nemesis| {
            program::FAILOVERS.contains(&nemesis.name) && !nemesis.requires.is_of_other_site(site)
        });
    }

    let nemeses = chosen(&arguments.nemesis, &usual, nemeses::find)?;
    // A run that skipped its partitions must not pass.
    if arguments.in_docker {
        require(&nemeses, site, disks)?;
    }
    Ok(nemeses)
}

fn round_workloads(arguments: &Arguments) -> Result<Vec<&'static Workload>> {
    let mut workloads = chosen(&arguments.workload, workloads::ALL, workloads::find)?;
    if arguments.ignores_speed() && arguments.workload.is_empty() {
        workloads.retain(|workload| {
            !workloads::BEYOND_SAMPLE.contains(&workload.name)
                || (arguments.in_docker && workloads::IN_DOCKER.contains(&workload.name))
        });
    }
    Ok(workloads)
}

/// The rows that were named, or all.
fn chosen<T: Copy>(names: &[String], all: &[T], find: fn(&str) -> Option<T>) -> Result<Vec<T>> {
    match names {
        [] => Ok(all.to_vec()),
        [none] if none == "none" => Ok(Vec::new()),
        names => names
            .iter()
            .map(|name| find(name).with_context(|| format!("there is no {name}")))
            .collect(),
    }
}

/// In Docker, writes files as the owner of the project's directory, who could not delete root's
/// files.
fn as_user(arguments: &Arguments, write: impl FnOnce() -> Result<()> + Send) -> Result<()> {
    if !arguments.in_docker {
        return write();
    }
    let project = std::fs::metadata(".")?;
    let write = || {
        rustix::thread::set_thread_gid(Gid::from_raw(project.gid()))?;
        rustix::thread::set_thread_uid(Uid::from_raw(project.uid()))?;
        write()
    };
    std::thread::scope(|scope| scope.spawn(write).join())
        .map_err(|_| anyhow::anyhow!("a thread panicked"))?
}

/// Writes the report, and the history of each workload in EDN.
fn write_report(directory: &Path, result: &RoundResult, again: &str) -> Result<()> {
    std::fs::create_dir_all(directory)?;
    let title = format!("Chaos: {}", directory.file_name().unwrap_or_default().to_string_lossy());
    std::fs::write(directory.join("report.html"), report::page(&title, again, result))?;
    for workload in workloads::ALL {
        let ops: Vec<_> = result.record.of(workload.name).cloned().collect();
        if !ops.is_empty() {
            std::fs::write(directory.join(format!("{}.edn", workload.name)), edn::write(&ops))?;
        }
    }
    Ok(())
}

/// The command that repeats one round.
fn replay(arguments: &Arguments, seed: u64, masters: usize, rounds: u32) -> String {
    let sizes = if arguments.masters.is_some() { 1.0 } else { 2.0 };
    let minutes = arguments.minutes / sizes / f64::from(rounds);
    let program = if arguments.in_docker { "docker compose run --rm chaos" } else { "./x chaos" };
    let mut command = format!("{program} --seed {seed} --masters {masters} --minutes {minutes}");
    if arguments.latency > 0 {
        command.push_str(&format!(" --latency {}", arguments.latency));
    }
    for (option, given) in [
        (" --loopback", arguments.loopback),
        (" --compose", arguments.compose),
        (" --sample", arguments.sample),
    ] {
        if given {
            command.push_str(option);
        }
    }
    for (option, names) in [("workload", &arguments.workload), ("nemesis", &arguments.nemesis)] {
        if !names.is_empty() {
            command.push_str(&format!(" --{option} {}", names.join(",")));
        }
    }
    command
}
