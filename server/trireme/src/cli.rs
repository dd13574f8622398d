//! The command line: parses it, and runs the command.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::{CommandFactory, Parser, Subcommand};
use tracing_subscriber::EnvFilter;

/// A Kubernetes control plane in one binary.
#[derive(Debug, Parser)]
#[command(name = "trireme", version, about)]
struct Cli {
    /// What to log: error, warn, info, debug, or directives like `raft_node=debug`.
    #[arg(long, global = true, env = "TRIREME_LOG", default_value = "info,openraft=error")]
    log: String,
    /// Log as JSON, one object a line.
    #[arg(long, global = true, env = "TRIREME_LOG_JSON")]
    log_json: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run one master.
    Server(Box<trireme_master::Args>),
    /// Run worker nodes.
    Agent(Box<trireme_agent::Args>),
    /// Run one master and simulated nodes in one process, with nothing to configure.
    Dev(crate::dev::Args),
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
    let line = crate::settings::merge(&Cli::command(), std::env::args_os().collect())?;
    let cli = Cli::parse_from(line);
    start_logging(&cli.log, cli.log_json);
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let result = runtime.block_on(async {
        match cli.command {
            Command::Server(args) => trireme_master::run(*args).await,
            Command::Agent(args) => trireme_agent::run(*args).await,
            Command::Dev(args) => crate::dev::run(args).await,
            Command::FrontDoor(args) => crate::front_door::run(args).await,
            Command::Network(args) => trireme_agent::network::run(args).await,
            Command::Top(args) => trireme_admin::top::run(args).await,
            Command::Health(args) => trireme_admin::health::run(args).await,
            Command::Snapshot(args) => trireme_admin::snapshot::run(args).await,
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
    });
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
}
