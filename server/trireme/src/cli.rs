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
    Server(Box<crate::master::Args>),
    /// Run worker nodes.
    Agent(Box<crate::agent::Args>),
    /// Run one master and simulated nodes in one process, with nothing to configure.
    Dev(crate::commands::dev::Args),
    /// Run a front door: one address for the API of all masters.
    FrontDoor(crate::front_door::Args),
    /// Run a node's pod network, service proxy and DNS beside a stock kubelet.
    Network(crate::commands::network::Args),
    /// Watch the cluster: members, log, latencies, nodes, pods, controllers.
    Top(crate::commands::top::Args),
    /// Ask a master, or the front door, whether it can serve: exit code 0 when it can.
    Health(crate::commands::health::Args),
    /// Save a backup of a cluster, look into one, restore a cluster from one.
    Snapshot(crate::commands::snapshot::Args),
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
    Config(crate::config::ShowArgs),
    /// Issue certificates for a cluster whose masters do not share a folder.
    Certs(crate::commands::certs::Args),
    /// Rotate the keys that encrypt Secrets and sign tokens.
    Keys(crate::commands::keys::Args),
    /// Show the masters, and let them come and go.
    Cluster(crate::commands::cluster::Args),
    /// Run a whole cluster as processes on this machine (what ./x up does).
    Local(crate::commands::local::Args),
}

/// Reads the command line and runs it.
pub fn run() -> Result<()> {
    let line = crate::config::merge(&Cli::command(), std::env::args_os().collect())?;
    let cli = Cli::parse_from(line);
    start_logging(&cli.log, cli.log_json);
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let result = runtime.block_on(async {
        match cli.command {
            Command::Server(args) => crate::master::run(*args).await,
            Command::Agent(args) => crate::agent::run(*args).await,
            Command::Dev(args) => crate::commands::dev::run(args).await,
            Command::FrontDoor(args) => crate::front_door::run_command(args).await,
            Command::Network(args) => crate::commands::network::run(args).await,
            Command::Top(args) => crate::commands::top::run(args).await,
            Command::Health(args) => crate::commands::health::run(args).await,
            Command::Snapshot(args) => crate::commands::snapshot::run(args).await,
            Command::Completion { shell } => {
                clap_complete::generate(shell, &mut Cli::command(), "trireme", &mut std::io::stdout());
                Ok(())
            }
            Command::Man { folder } => write_man_pages(&folder),
            Command::Config(args) => crate::config::run(args, Cli::command()),
            Command::Certs(args) => crate::commands::certs::run(args).await,
            Command::Keys(args) => crate::commands::keys::run(args).await,
            Command::Cluster(args) => crate::commands::cluster::run(args).await,
            Command::Local(args) => crate::commands::local::run(args).await,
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
        assert_eq!(crate::config::merge(&Cli::command(), line.clone()).unwrap(), line);
    }
}
