//! The simulator's command line: `sim SEED` replays one world, `sim --seeds N --from SEED` runs
//! many.

mod getrandom;

use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail};
use clap::Parser;
use planted_bugs::{Bug, plant};
use tests_sim::overrides::PlanOverrides;
use tests_sim::real;
use tests_sim::sweep::shrink::{report, shrink};
use tests_sim::sweep::world_kind::WorldKind;
use tests_sim::sweep::{Sweep, SweepResult};
use tests_sim::workloads;

/// A fifth of a world's time goes to memory that is asked for and given back.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// The whole cluster in one thread from one seed.
#[derive(Parser)]
#[command(name = "sim")]
struct Arguments {
    /// Replays this world and shows its result.
    seed: Option<u64>,
    /// Runs so many worlds.
    #[arg(long)]
    seeds: Option<u64>,
    /// Worlds over a model of Raft in place of raft/node: faster, for the code above the store.
    #[arg(long, conflicts_with_all = ["script", "alone"])]
    model: bool,
    /// Runs one world in this process, and prints its result for the parent process.
    #[arg(long, hide = true)]
    alone: bool,
    /// Runs as many worlds as begin within so many seconds.
    #[arg(long)]
    seconds: Option<u64>,
    /// The first seed.
    #[arg(long, default_value_t = 1)]
    from: u64,
    /// Worlds that run at the same time; by default as many as there are cores.
    #[arg(long)]
    threads: Option<usize>,
    /// Plants this bug.
    #[arg(long)]
    bug: Option<String>,
    /// Leaves these faults of the seed out.
    #[arg(long, value_delimiter = ',')]
    without: Vec<usize>,
    /// Clients by workload: objects=2,watches=1.
    #[arg(long, value_delimiter = ',')]
    clients: Option<Vec<String>>,
    /// Ends faults and workloads then.
    #[arg(long)]
    length_us: Option<u64>,
    /// These faults in place of the seed's.
    #[arg(long, value_parser = real::scripts::ALL.iter().map(|script| script.name).collect::<Vec<_>>())]
    script: Option<String>,
    /// Steps shown of a failing world.
    #[arg(long, default_value_t = 60)]
    steps: usize,
    /// Prints what members log, filtered as by RUST_LOG: manager=debug; committed=debug shows every
    /// write.
    #[arg(long)]
    log: Option<String>,
    /// Shows a failing world without shrinking it.
    #[arg(long)]
    whole: bool,
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            print(&format!("sim: {error:#}"));
            ExitCode::FAILURE
        }
    }
}

fn print(text: &str) {
    // A closed pipe is no error.
    let _ = writeln!(std::io::stdout().lock(), "{text}");
}

fn run(arguments: &Arguments) -> Result<bool> {
    if let Some(filter) = &arguments.log {
        tracing_subscriber::fmt()
            .without_time()
            .with_ansi(false)
            .with_env_filter(filter)
            .with_writer(std::io::stderr)
            .init();
    }
    let bug = match &arguments.bug {
        None => None,
        Some(name) => Some(Bug::named(name).with_context(|| format!("there is no bug {name}"))?),
    };
    if bug.is_some() && !planted_bugs::ACTIVE {
        bail!("this build has no planted bugs: use ./x sim");
    }
    match (arguments.seed, arguments.seeds, arguments.seconds) {
        (Some(seed), None, None) if arguments.alone => run_alone(arguments, seed, bug),
        (Some(seed), None, None) => replay(arguments, seed, bug),
        (None, Some(seeds), _) => many(arguments, seeds, bug),
        (None, None, Some(_)) => many(arguments, u64::MAX - arguments.from, bug),
        _ => bail!("give one seed, or --seeds N, or --seconds S"),
    }
}

fn kind<'a>(arguments: &Arguments, binary: &'a Path) -> WorldKind<'a> {
    if arguments.model { WorldKind::Model } else { WorldKind::Real(binary) }
}

/// Runs a real world in this process.
fn run_alone(arguments: &Arguments, seed: u64, bug: Option<Bug>) -> Result<bool> {
    plant(bug);
    let result = real::run::run(real::plan::Plan::of(seed, &overrides(arguments)?));
    print(real::subprocess::print(&result, arguments.steps).trim_end());
    Ok(result.findings.is_empty())
}

fn overrides(arguments: &Arguments) -> Result<PlanOverrides> {
    let mut clients = arguments.clients.as_ref().map(|_| Vec::new());
    for named in arguments.clients.iter().flatten().filter(|named| *named != "none") {
        let (name, count) =
            named.split_once('=').with_context(|| format!("{named} is not NAME=COUNT"))?;
        let row = workloads::ALL.iter().position(|workload| workload.name == name);
        let row = row.with_context(|| format!("there is no workload {name}"))?;
        clients.get_or_insert_with(Vec::new).push((row, count.parse()?));
    }
    let (without, length_us, script) =
        (arguments.without.clone(), arguments.length_us, arguments.script.clone());
    Ok(PlanOverrides { without, clients, length_us, script })
}

fn replay(arguments: &Arguments, seed: u64, bug: Option<Bug>) -> Result<bool> {
    let (overrides, binary) = (overrides(arguments)?, std::env::current_exe()?);
    let kind = kind(arguments, &binary);
    let result = kind.run(seed, &overrides, bug, arguments.steps);
    print(report(kind, seed, &overrides, &result, arguments.steps).trim_end());
    print(&format!("trace {:016x}, {:?}", result.hash, result.totals));
    Ok(result.findings.is_empty())
}

fn many(arguments: &Arguments, seeds: u64, bug: Option<Bug>) -> Result<bool> {
    let threads = match arguments.threads {
        Some(threads) => threads,
        None => std::thread::available_parallelism()?.get(),
    };
    let started = Instant::now();
    let until = arguments.seconds.map(|seconds| started + Duration::from_secs(seconds));
    let binary = std::env::current_exe()?;
    let kind = kind(arguments, &binary);
    let progress =
        |result: &SweepResult| print(&format!("{} worlds, nothing found yet", result.worlds));
    let first = overrides(arguments)?;
    // Numbers of faults, and a length, are of one seed's plan.
    let overrides = PlanOverrides { without: Vec::new(), length_us: None, ..first.clone() };
    let from = arguments.from;
    let result = Sweep {
        kind,
        from,
        seeds,
        until,
        threads,
        bug,
        overrides: &overrides,
        progress: Some(progress),
    }
    .run();
    let (s, totals) = (started.elapsed().as_secs_f64(), result.totals);
    print(&format!(
        "{} worlds in {s:.1} s ({:.0} a second): {} writes, {} reads, {} events watched, {:.0} s of virtual time",
        result.worlds,
        result.worlds as f64 / s,
        totals.writes,
        totals.reads,
        totals.watched,
        totals.time_us as f64 / 1e6,
    ));
    let Some((seed, property)) = result.failed else {
        print(&format!("nothing found; traces {:016x}", result.hash));
        return Ok(true);
    };
    print(&format!("seed {seed} fails \"{property}\"; replay it: {}", kind.command(seed, &first)));
    let run_one = |overrides: &PlanOverrides| kind.run(seed, overrides, bug, arguments.steps);
    let (overrides, world) = match arguments.whole {
        true => (first.clone(), run_one(&first)),
        false => shrink(kind, seed, &first, property, run_one),
    };
    print(report(kind, seed, &overrides, &world, arguments.steps).trim_end());
    Ok(false)
}
