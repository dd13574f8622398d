//! The command line: parses it, and runs the command.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use tracing_subscriber::EnvFilter;
use trireme_process::log_output::{self, LogOutput};

use crate::log_fields::LogFields;

const DEFAULT_LOG: &str = "info,openraft=error";

/// A Kubernetes control plane in one binary.
#[derive(Debug, Parser)]
#[command(name = "trireme", version, about)]
struct Cli {
    /// Log filter: error, warn, info, debug, or directives like `raft_node=debug`.
    #[arg(long, global = true, env = "TRIREME_LOG", default_value = DEFAULT_LOG)]
    log: String,
    /// Log one JSON object per line.
    #[arg(long, global = true, env = "TRIREME_LOG_JSON")]
    log_json: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Install a master or a node on this machine, under systemd.
    Install(Box<trireme_install::Args>),
    /// Remove this machine from its cluster, and uninstall Trireme.
    Uninstall(trireme_install::uninstall::Args),
    /// Upgrade all installed machines, one at a time.
    Upgrade(trireme_install::upgrade::Args),
    /// Print version and commit.
    Version(trireme_admin::version::Args),
    /// Export an etcd snapshot and keys for a stock control plane.
    Export(trireme_admin::export::Args),
    /// Check this machine and its cluster, and suggest fixes.
    Doctor(trireme_admin::doctor::Args),
    /// Print a kubeconfig for a user, or for a past state.
    Kubeconfig(trireme_admin::user_kubeconfig::Args),
    /// Show who changed what and when, or past versions of objects.
    History(trireme_history::history::Args),
    /// Undo a change, a deletion, or everything that one user did.
    Undo(trireme_history::undo::Args),
    /// Run a local copy of a past state, with simulated nodes.
    Fork(trireme_history::fork::Args),
    /// Run one master.
    Server(Box<trireme_master::Args>),
    /// Run worker nodes.
    Agent(Box<trireme_agent::Args>),
    /// Run a master and simulated nodes in one process, without setup.
    Dev(crate::dev::Args),
    /// Create a KUBEBUILDER_ASSETS directory for envtest.
    Envtest(trireme_envtest::Args),
    /// Replace etcd, with the same flags and data directory.
    Etcd(trireme_etcd_command::Args),
    /// Run a load balancer for the API of all masters.
    FrontDoor(crate::front_door::Args),
    /// Run the pod network, service proxy and DNS for a stock kubelet.
    Network(trireme_agent::network::Args),
    /// Show live status: members, latencies, nodes, pods, controllers.
    Top(trireme_admin::top::Args),
    /// Exit with 0 if a master or front door is ready.
    Health(trireme_admin::health::Args),
    /// Save, inspect and restore backups.
    Snapshot(trireme_admin::snapshot::Args),
    /// Check, rehearse or convert an existing Kubernetes cluster.
    Import(trireme_import::Args),
    /// Print a shell completion script.
    Completion {
        /// Shell to complete for.
        shell: clap_complete::Shell,
    },
    /// Write man pages into a directory.
    Man {
        /// Output directory; created if missing.
        directory: PathBuf,
    },
    /// Show the effective configuration, or change it on all masters.
    Config(crate::settings::Args),
    /// Issue, revoke and rotate certificates.
    Certs(trireme_admin::certs::Args),
    /// Rotate the keys that encrypt Secrets and sign tokens.
    Keys(trireme_admin::keys::Args),
    /// Show, add and remove masters and nodes.
    Cluster(trireme_admin::cluster::Args),
    /// Run a cluster of several processes on this machine.
    Local(trireme_local::Args),
}

impl Command {
    /// Whether it serves others until it is stopped.
    fn is_server(&self) -> bool {
        matches!(
            self,
            Self::Server(_)
                | Self::Etcd(_)
                | Self::Dev(_)
                | Self::FrontDoor(_)
                | Self::Agent(_)
                | Self::Network(_)
        )
    }
}

fn command() -> clap::Command {
    crate::help::extend(Cli::command())
}

/// Reads the command line and runs it.
pub fn run() -> Result<()> {
    let line: Vec<_> = std::env::args_os().collect();
    if let Some(program) = trireme_envtest::program(&line) {
        log_output::never_block();
        start_logging(std::env::var("TRIREME_LOG").as_deref().unwrap_or(DEFAULT_LOG), false);
        trireme_process::open_files::raise_limit();
        return block_on(program);
    }
    if let Some(args) = trireme_etcd_command::Args::of_program(&line) {
        log_output::never_block();
        return block_on(trireme_etcd_command::run(args, start_logging));
    }

    let root = command();
    let merged = crate::settings::merge(&root, line)?;
    let cli = Cli::from_arg_matches(&root.get_matches_from(merged.line))?;

    if cli.command.is_server() {
        log_output::never_block();
    }
    // The log of a rehearsal's master would hide its report.
    let is_quiet = matches!(cli.command, Command::Import(_)) && cli.log == DEFAULT_LOG;
    // etcd's own flags configure its log.
    if !matches!(cli.command, Command::Etcd(_)) || cli.log != DEFAULT_LOG || cli.log_json {
        start_logging(if is_quiet { "error" } else { &cli.log }, cli.log_json);
    }
    for warning in merged.warnings {
        tracing::warn!("{warning}");
    }
    // The programs that a node starts would inherit the raised limit.
    if !matches!(cli.command, Command::Agent(_) | Command::Network(_) | Command::Local(_)) {
        trireme_process::open_files::raise_limit();
    }

    block_on(async {
        match cli.command {
            Command::Install(args) => trireme_install::run(*args).await,
            Command::Uninstall(args) => trireme_install::uninstall::run(args).await,
            Command::Upgrade(args) => trireme_install::upgrade::run(args).await,
            Command::Version(args) => {
                trireme_admin::version::run(&args, option_env!("TRIREME_COMMIT"));
                Ok(())
            }
            Command::Export(args) => trireme_admin::export::run(args).await,
            Command::Doctor(args) => trireme_admin::doctor::run(args).await,
            Command::Kubeconfig(args) => trireme_admin::user_kubeconfig::run(args).await,
            Command::History(args) => trireme_history::history::run(args).await,
            Command::Undo(args) => trireme_history::undo::run(args).await,
            Command::Fork(args) => trireme_history::fork::run(args).await,
            Command::Server(args) => trireme_master::run(*args).await,
            Command::Agent(args) => trireme_agent::run(*args).await,
            Command::Dev(args) => crate::dev::run(args).await,
            Command::Envtest(args) => trireme_envtest::make_assets(&args),
            Command::Etcd(args) => trireme_etcd_command::run(args, start_logging).await,
            Command::FrontDoor(args) => crate::front_door::run(args).await,
            Command::Network(args) => trireme_agent::network::run(args).await,
            Command::Top(args) => trireme_admin::top::run(args).await,
            Command::Health(args) => trireme_admin::health::run(args).await,
            Command::Snapshot(args) => trireme_admin::snapshot::run(args).await,
            Command::Import(args) => trireme_import::run(args).await,
            Command::Completion { shell } => {
                clap_complete::generate(shell, &mut command(), "trireme", &mut std::io::stdout());
                Ok(())
            }
            Command::Man { directory } => write_man_pages(&directory),
            Command::Config(args) => crate::settings::run(args, command()).await,
            Command::Certs(args) => trireme_admin::certs::run(args).await,
            Command::Keys(args) => trireme_admin::keys::run(args).await,
            Command::Cluster(args) => trireme_admin::cluster::run(args).await,
            Command::Local(args) => trireme_local::run(args).await,
        }
    })
}

fn block_on(command: impl Future<Output = Result<()>>) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(trireme_process::memory_limit::worker_threads())
        .enable_all()
        .build()?;
    let result = runtime.block_on(command);
    // Tasks that still run must not keep the process from exiting.
    runtime.shutdown_background();
    result
}

fn write_man_pages(directory: &Path) -> Result<()> {
    std::fs::create_dir_all(directory)
        .with_context(|| format!("creating {}", directory.display()))?;
    clap_mangen::generate_to(command(), directory)
        .with_context(|| format!("writing into {}", directory.display()))
}

fn start_logging(filter: &str, json: bool) {
    let filter = EnvFilter::try_new(trireme_process::log_filter::expand(filter))
        .unwrap_or_else(|_| EnvFilter::new("info"));
    let builder = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(|| LogOutput)
        .with_ansi(false);
    if json {
        builder.json().with_span_list(false).init()
    } else {
        builder.fmt_fields(LogFields).init()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::Duration;

    use clap::Arg;

    use super::*;

    #[test]
    fn the_command_line_passes_the_assertions_of_clap() {
        command().debug_assert();
    }

    #[test]
    fn the_help_lists_each_command_once() {
        let help = command().render_help().to_string();
        for name in command().get_subcommands().map(clap::Command::get_name) {
            assert_eq!(
                help.matches(&format!("\n  {name} ")).count(),
                1,
                "{name} needs a group in help.rs:\n{help}"
            );
        }
    }

    #[test]
    fn every_command_has_examples_that_parse() {
        let token = [8, 32, 64].map(|digits| "0".repeat(digits)).join(".");
        let root = command();
        let mut pending: Vec<_> = root.get_subcommands().collect();
        while let Some(next) = pending.pop() {
            pending.extend(next.get_subcommands());
            let help = next.get_after_help().unwrap().to_string().replace("$TOKEN", &token);
            let examples: Vec<_> =
                help.lines().filter(|line| line.starts_with("  trireme ")).collect();
            assert!(!examples.is_empty(), "{} needs a line in examples.txt", next.get_name());
            for example in examples {
                let words =
                    example.split_whitespace().take_while(|word| !matches!(*word, "#" | ">"));
                root.clone()
                    .try_get_matches_from(words)
                    .unwrap_or_else(|error| panic!("{example}: {error}"));
            }
        }
    }

    /// Values are checked one by one, by commands that clap asserts on too.
    #[test]
    fn settings_that_name_other_settings_can_be_checked() {
        let flags = "--name=m --data-dir=d --tls-dir=t --join=a:1 --cluster-id=c --audit-policy-file=p --audit-log-path=l";
        let line: Vec<_> =
            ["trireme", "server"].into_iter().chain(flags.split(' ')).map(Into::into).collect();
        assert_eq!(crate::settings::merge(&command(), line.clone()).unwrap().line, line);
    }

    const MILLISECOND: Option<Duration> = Some(Duration::from_millis(1));
    const SECOND: Option<Duration> = Some(Duration::from_secs(1));

    /// Every flag for a time, with the unit of a bare number where it takes one.
    const TIMES: &[(&str, Option<Duration>)] = &[
        ("agent --certificate-ttl-s", SECOND),
        ("agent --eviction-max-pod-grace-period", SECOND),
        ("agent --eviction-pressure-transition-seconds", SECOND),
        ("agent --keep-deleted-volumes", None),
        ("agent --ready-delay-ms", MILLISECOND),
        ("agent --shutdown-grace-seconds", SECOND),
        ("agent --start-delay-ms", MILLISECOND),
        ("agent --stop-delay-ms", MILLISECOND),
        ("certs client --valid-days", Some(Duration::from_hours(24))),
        ("certs issue --every-hours", Some(Duration::from_hours(1))),
        ("certs issue --valid-days", Some(Duration::from_hours(24))),
        ("certs retire-ca --timeout", None),
        ("certs rotate-ca --timeout", None),
        ("cluster --timeout-s", SECOND),
        ("cluster add --ttl-s", SECOND),
        ("cluster add-node --ttl-s", SECOND),
        ("config set --timeout", None),
        ("health --timeout-ms", MILLISECOND),
        ("import --quiet-period", None),
        ("install --timeout", None),
        ("keys --timeout", None),
        ("kubeconfig --valid-days", Some(Duration::from_hours(24))),
        ("server --authentication-token-webhook-cache-ttl", None),
        ("server --authorization-webhook-cache-authorized-ttl", None),
        ("server --authorization-webhook-cache-unauthorized-ttl", None),
        ("server --backup-every", None),
        ("server --backup-keep-for", None),
        ("server --election-timeout", MILLISECOND),
        ("server --heartbeat-interval", MILLISECOND),
        ("server --history-keep", None),
        ("server --default-not-ready-toleration-seconds", SECOND),
        ("server --default-unreachable-toleration-seconds", SECOND),
        ("server --node-monitor-grace-period", None),
        ("server --node-startup-grace-period", None),
        ("server --scrub-every", SECOND),
        ("top --every-ms", MILLISECOND),
        ("undo --timeout", None),
        ("upgrade --timeout", None),
    ];

    /// The flags of a command and of those below it, each with the words that lead to it.
    fn flags(prefix: &str, command: &clap::Command) -> Vec<(String, Arg)> {
        let own = command
            .get_arguments()
            .filter_map(|arg| Some((format!("{prefix}--{}", arg.get_long()?), arg.clone())));
        let below = command
            .get_subcommands()
            .flat_map(|sub| flags(&format!("{prefix}{} ", sub.get_name()), sub));
        own.chain(below).collect()
    }

    /// What a flag makes of a value. It holds either a `Duration` or a number of its unit.
    fn time(flag: &Arg, unit: Option<Duration>, value: &str) -> Option<Duration> {
        let alone = Arg::new("it").value_parser(flag.get_value_parser().clone());
        let read =
            clap::Command::new("flag").arg(alone).try_get_matches_from(["flag", value]).ok()?;
        let count = None
            .or_else(|| read.try_get_one::<u32>("it").ok()?.copied())
            .or_else(|| (*read.try_get_one::<u64>("it").ok()??).try_into().ok())
            .or_else(|| (*read.try_get_one::<i32>("it").ok()??).try_into().ok());
        count.map_or_else(|| read.get_one("it").copied(), |count| Some(unit? * count))
    }

    #[test]
    fn every_flag_for_a_time_takes_units_and_its_bare_number() {
        let all = flags("", &command());
        for &(name, unit) in TIMES {
            let (_, flag) = all.iter().find(|(found, _)| found == name).expect(name);
            // Kubernetes signs nothing for less than ten minutes.
            let short = (name != "agent --certificate-ttl-s").then_some(Duration::from_secs(30));
            assert_eq!(time(flag, unit, "30s"), short, "{name}");
            assert_eq!(time(flag, unit, "6h"), Some(Duration::from_hours(6)), "{name}");
            assert_eq!(time(flag, unit, "1h30m"), Some(Duration::from_mins(90)), "{name}");
            assert_eq!(time(flag, unit, "2d"), Some(Duration::from_hours(48)), "{name}");
            assert_eq!(time(flag, unit, "700"), unit.map(|unit| unit * 700), "{name}");
            assert_eq!(time(flag, unit, "soon"), None, "{name}");
        }
    }

    #[test]
    fn the_table_has_every_flag_that_is_named_like_a_time() {
        let words = [
            "s", "ms", "seconds", "minutes", "hours", "days", "ttl", "every", "timeout", "period",
            "interval",
        ];
        let is_time = |(name, flag): &(String, Arg)| {
            let takes = |value: &str| flag.get_value_names().is_some_and(|names| names[0] == value);
            takes("TIME")
                || name.split('-').any(|word| words.contains(&word)) && !takes("SIGNAL=TIME")
        };
        let found: BTreeSet<String> =
            flags("", &command()).into_iter().filter(is_time).map(|(name, _)| name).collect();
        assert_eq!(found, TIMES.iter().map(|(name, _)| (*name).to_owned()).collect());
    }
}
