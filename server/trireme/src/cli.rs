//! The command line: parses it, and runs the command.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::{CommandFactory, Parser, Subcommand};
use tracing_subscriber::EnvFilter;

const DEFAULT_LOG: &str = "info,openraft=error";

/// A Kubernetes control plane in one binary.
#[derive(Debug, Parser)]
#[command(name = "trireme", version, about)]
struct Cli {
    /// What to log: error, warn, info, debug, or directives like `raft_node=debug`.
    #[arg(long, global = true, env = "TRIREME_LOG", default_value = DEFAULT_LOG)]
    log: String,
    /// Log as JSON, one object a line.
    #[arg(long, global = true, env = "TRIREME_LOG_JSON")]
    log_json: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Make this machine a master or a node, under systemd.
    Install(Box<trireme_install::Args>),
    /// Take this machine out of its cluster, and remove what `install` has made.
    Uninstall(trireme_install::uninstall::Args),
    /// Give all machines of an installation a new binary, one after the other.
    Upgrade(trireme_install::upgrade::Args),
    /// Print version and commit.
    Version(trireme_admin::version::Args),
    /// Write the etcd snapshot and the keys from which a stock control plane goes on.
    Export(trireme_export::Args),
    /// Check this machine and its cluster, and say what to do about each problem.
    Doctor(trireme_admin::doctor::Args),
    /// Print a kubeconfig for a person, whose rights come from RBAC, or one that shows the cluster as it was.
    Kubeconfig(trireme_admin::user_kubeconfig::Args),
    /// Show who changed what and when, or objects as they were.
    History(trireme_history::history::Args),
    /// Take back a change, a deletion with all that went with it, or all that one user did.
    Undo(trireme_history::undo::Args),
    /// Run a local copy of the cluster as it was, with simulated nodes, to try a fix on.
    Fork(trireme_history::fork::Args),
    /// Run one master.
    Server(Box<trireme_master::Args>),
    /// Run worker nodes.
    Agent(Box<trireme_agent::Args>),
    /// Run one master and simulated nodes in one process, with nothing to configure.
    Dev(crate::dev::Args),
    /// Make a folder for KUBEBUILDER_ASSETS, in which Trireme is envtest's kube-apiserver and etcd.
    Envtest(trireme_envtest::Args),
    /// Run in etcd's place, with etcd's flags and data directory.
    Etcd(trireme_etcd_command::Args),
    /// Run a front door: one address for the API of all masters.
    FrontDoor(crate::front_door::Args),
    /// Run a node's pod network, service proxy and DNS beside a stock kubelet.
    Network(trireme_agent::network::Args),
    /// Watch the cluster: members, log, latencies, nodes, pods, controllers.
    Top(trireme_admin::top::Args),
    /// Ask a master, or the front door, whether it can serve: exit code 0 when it can.
    Health(trireme_admin::health::Args),
    /// Save a backup of a cluster, look into one, restore a cluster from one.
    Snapshot(trireme_admin::snapshot::Args),
    /// Read a Kubernetes cluster: check it, rehearse it on this machine, or write a backup of it.
    Import(trireme_import::Args),
    /// Print completions for a shell: `source <(trireme completion bash)`.
    Completion {
        /// bash, zsh, fish, elvish or powershell.
        shell: clap_complete::Shell,
    },
    /// Write man pages, one a command, into a folder.
    Man {
        /// Made when it is missing.
        folder: PathBuf,
    },
    /// Show the configuration in force.
    Config(crate::settings::ShowArgs),
    /// Issue certificates for a cluster whose masters do not share a folder.
    Certs(trireme_admin::certs::Args),
    /// Rotate the keys that encrypt Secrets and sign tokens.
    Keys(trireme_admin::keys::Args),
    /// Show the masters, and let them come and go.
    Cluster(trireme_admin::cluster::Args),
    /// Run a whole cluster as processes on this machine (what ./x up does).
    Local(trireme_local::Args),
}

/// Reads the command line and runs it.
pub fn run() -> Result<()> {
    let line: Vec<_> = std::env::args_os().collect();
    if let Some(program) = trireme_envtest::program(&line) {
        start_logging(std::env::var("TRIREME_LOG").as_deref().unwrap_or(DEFAULT_LOG), false);
        trireme_process::open_files::raise_limit();
        return block_on(program);
    }
    if let Some(args) = trireme_etcd_command::Args::of_program(&line) {
        return block_on(trireme_etcd_command::run(args, start_logging));
    }
    let line = crate::settings::merge(&Cli::command(), line)?;
    let cli = Cli::parse_from(line);
    // The log of a rehearsal's master would hide its report.
    let is_quiet = matches!(cli.command, Command::Import(_)) && cli.log == DEFAULT_LOG;
    // etcd's own flags configure its log.
    if !matches!(cli.command, Command::Etcd(_)) || cli.log != DEFAULT_LOG || cli.log_json {
        start_logging(if is_quiet { "error" } else { &cli.log }, cli.log_json);
    }
    // The programs that a node starts would inherit it.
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
            Command::Export(args) => trireme_export::run(args).await,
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
                clap_complete::generate(shell, &mut Cli::command(), "trireme", &mut std::io::stdout());
                Ok(())
            }
            Command::Man { folder } => write_man_pages(&folder),
            Command::Config(args) => crate::settings::run(args, Cli::command()),
            Command::Certs(args) => trireme_admin::certs::run(args).await,
            Command::Keys(args) => trireme_admin::keys::run(args).await,
            Command::Cluster(args) => trireme_admin::cluster::run(args).await,
            Command::Local(args) => trireme_local::run(args).await,
        }
    })
}

fn block_on(command: impl Future<Output = Result<()>>) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let result = runtime.block_on(command);
    // Tasks that still run must not keep the process from exiting.
    runtime.shutdown_background();
    result
}

fn write_man_pages(folder: &Path) -> Result<()> {
    std::fs::create_dir_all(folder).with_context(|| format!("making {}", folder.display()))?;
    clap_mangen::generate_to(Cli::command(), folder).with_context(|| format!("writing into {}", folder.display()))
}

fn start_logging(filter: &str, json: bool) {
    let filter = EnvFilter::try_new(filter).unwrap_or_else(|_| EnvFilter::new("info"));
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).with_ansi(false);
    if json { builder.json().init() } else { builder.init() }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::time::Duration;

    use clap::Arg;

    use super::*;

    #[test]
    fn the_command_line_passes_the_assertions_of_clap() {
        Cli::command().debug_assert();
    }

    /// Values are checked one by one, by commands that clap asserts on too.
    #[test]
    fn settings_that_name_other_settings_can_be_checked() {
        let flags =
            "--name=m --data-dir=d --tls-dir=t --join=a:1 --cluster-id=c --audit-policy-file=p --audit-log-path=l";
        let line: Vec<_> = ["trireme", "server"].into_iter().chain(flags.split(' ')).map(Into::into).collect();
        assert_eq!(crate::settings::merge(&Cli::command(), line.clone()).unwrap(), line);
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
        ("health --timeout-ms", MILLISECOND),
        ("import --quiet-period", None),
        ("install --timeout", None),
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
        let own =
            command.get_arguments().filter_map(|arg| Some((format!("{prefix}--{}", arg.get_long()?), arg.clone())));
        let below = command.get_subcommands().flat_map(|sub| flags(&format!("{prefix}{} ", sub.get_name()), sub));
        own.chain(below).collect()
    }

    /// What a flag makes of a value. It holds either a `Duration` or a number of its unit.
    fn time(flag: &Arg, unit: Option<Duration>, value: &str) -> Option<Duration> {
        let alone = Arg::new("it").value_parser(flag.get_value_parser().clone());
        let read = clap::Command::new("flag").arg(alone).try_get_matches_from(["flag", value]).ok()?;
        let count = None
            .or_else(|| read.try_get_one::<u32>("it").ok()?.copied())
            .or_else(|| (*read.try_get_one::<u64>("it").ok()??).try_into().ok())
            .or_else(|| (*read.try_get_one::<i32>("it").ok()??).try_into().ok());
        count.map_or_else(|| read.get_one("it").copied(), |count| Some(unit? * count))
    }

    #[test]
    fn every_flag_for_a_time_takes_units_and_its_bare_number() {
        let all = flags("", &Cli::command());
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
        let words = ["s", "ms", "seconds", "minutes", "hours", "days", "ttl", "every", "timeout", "period", "interval"];
        let is_time = |(name, flag): &(String, Arg)| {
            let takes = |value: &str| flag.get_value_names().is_some_and(|names| names[0] == value);
            takes("TIME") || name.split('-').any(|word| words.contains(&word)) && !takes("SIGNAL=TIME")
        };
        let found: BTreeSet<String> =
            flags("", &Cli::command()).into_iter().filter(is_time).map(|(name, _)| name).collect();
        assert_eq!(found, TIMES.iter().map(|(name, _)| (*name).to_owned()).collect());
    }
}
