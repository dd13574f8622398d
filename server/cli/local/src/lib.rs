//! `trireme local`: a cluster of processes on this machine, for `./x up` and its other commands.
//!
//! Its directory (`.trireme/`) holds the kubeconfig, certificates, and a directory for each process
//! with its `pid`, `log` and data.

mod containers;
mod invocation;
mod layout;
mod members;
mod process;
mod status;
mod up;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use futures::future::LocalBoxFuture;
use trireme_pki::RenewalPolicy;
use trireme_process::confirmation::Confirmation;
use trireme_process::say;

use self::invocation::Invocation;
pub use self::invocation::is_in_checkout;
use self::layout::DEFAULT_DIR;
pub use self::layout::{Layout, StoreOnly};
use self::process::Process;

/// How long a process may take to stop after SIGTERM before it is killed. Longer than a handover of
/// leadership takes.
const STOP_LIMIT: Duration = Duration::from_secs(10);

/// `trireme local …`
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Directory of the cluster.
    #[arg(long, global = true, default_value = DEFAULT_DIR, env = "TRIREME_DIR")]
    pub dir: PathBuf,
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// What can be done with a local cluster.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Start all processes that are not running, and wait until the cluster is ready.
    Up {
        /// Number of masters: 1, 3 or 5. A higher number grows an existing cluster. [default: 3]
        #[arg(long)]
        masters: Option<usize>,
        /// Number of simulated nodes. [default: 5]
        #[arg(long)]
        nodes: Option<usize>,
        /// Make this machine a node too, which runs real containers. Needs root.
        #[arg(long, conflicts_with = "store_only")]
        containers: bool,
        /// Port of the front door. Other ports are derived from it. [default: 6440]
        #[arg(long)]
        base_port: Option<u16>,
        /// Serve only etcd's API, without Kubernetes. https requires client certificates.
        #[arg(long, value_name = "SCHEME", num_args = 0..=1, default_missing_value = "http", value_enum)]
        store_only: Option<StoreOnly>,
        /// Flags of `trireme server` for masters started from now on, replacing earlier ones. {dir}
        /// is the master's directory.
        #[arg(last = true)]
        server_flags: Vec<String>,
    },
    /// Stop all processes and keep the data.
    Down,
    /// Stop all processes and delete the data.
    Reset(Confirmation),
    /// Start one process: m1, m2 …, front or nodes.
    Start {
        /// Process name.
        name: String,
    },
    /// Stop one process with SIGTERM.
    Stop {
        /// Process name.
        name: String,
    },
    /// Renew all certificates. Running processes reload them within seconds.
    Renew,
    /// Add a master.
    Add {
        /// Add a read replica, which serves all requests but never votes.
        #[arg(long)]
        replica: bool,
    },
    /// Permanently remove a master, running or not.
    Remove {
        /// Master name.
        name: String,
    },
    /// Replace a dead master: delete its directory, and rejoin under the same name.
    Replace {
        /// Master name.
        name: String,
    },
    /// Create a new cluster from one master, after losing the others permanently.
    Recover {
        /// The survivor's name.
        name: String,
        /// Whether to ask.
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Show processes, roles, and revisions.
    Status,
    /// Print the log of one process.
    Logs {
        /// Process name.
        name: String,
        /// Keep printing new lines.
        #[arg(long, short)]
        follow: bool,
    },
}

/// Runs `trireme local`.
pub fn run(args: Args) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        match args.command {
            Command::Up { masters, nodes, containers, base_port, store_only, server_flags } => {
                let mut layout =
                    Layout::open_or_create(&args.dir, masters, nodes, base_port, store_only)?;
                if !server_flags.is_empty() {
                    layout.shape.server_flags = server_flags;
                    layout.save()?;
                }

                if containers {
                    containers::up(&mut layout).await?
                } else {
                    up::run(&layout).await?
                }
                while masters.is_some_and(|wanted| wanted > layout.shape.current_masters().len()) {
                    members::add(&mut layout, false).await?;
                }

                up::print_next_steps(&layout);
                Ok(())
            }
            Command::Add { replica } => members::add(&mut Layout::open(&args.dir)?, replica).await,
            Command::Remove { name } => members::remove(&mut Layout::open(&args.dir)?, &name).await,
            Command::Replace { name } => {
                members::replace(&mut Layout::open(&args.dir)?, &name).await
            }
            Command::Recover { name, confirmation } => {
                confirmation
                    .require(&format!("This deletes the data of all masters but {name}."))?;
                members::recover(&mut Layout::open(&args.dir)?, &name).await
            }
            Command::Down => down(&args.dir).await,
            Command::Reset(confirmation) => reset(&args.dir, confirmation).await,
            Command::Start { name } => {
                let layout = Layout::open(&args.dir)?;
                let process = layout.process(&name)?;
                process.start().await?;
                up::wait_until_serving(&layout, &process).await?;
                say!("{name} serves");
                Ok(())
            }
            Command::Stop { name } => {
                let process = Layout::open(&args.dir)?.process(&name)?;
                if process.stop(STOP_LIMIT).await? {
                    say!("{name} stopped")
                } else {
                    say!("{name} was not running")
                }
                Ok(())
            }
            Command::Renew => {
                let renewal = RenewalPolicy { force: true, ..RenewalPolicy::default() };
                up::issue_certificates(&Layout::open(&args.dir)?, &renewal)?;
                say!("certificates renewed; processes reload them within seconds");
                Ok(())
            }
            Command::Status => status::print(&Layout::open(&args.dir)?).await,
            Command::Logs { name, follow } => {
                logs(&Layout::open(&args.dir)?.process(&name)?, follow).await
            }
        }
    })
}

async fn reset(dir: &Path, confirmation: Confirmation) -> Result<()> {
    let shown = dir.display();
    // An empty directory is removed without a question.
    if dir.exists() && std::fs::remove_dir(dir).is_err() {
        let is_cluster = Layout::open(dir).is_ok()
            || ["pki/ca.key", "admin.key"].iter().all(|file| dir.join(file).exists());
        ensure!(is_cluster, "{shown} holds no local cluster, so it was not deleted");
        confirmation.require(&format!(
            "This deletes {shown}, with the cluster's objects, keys and volumes."
        ))?;

        down(dir).await?;
        std::fs::remove_dir_all(dir).with_context(|| format!("removing {shown}"))?;
    }
    say!("forgotten: {shown}");
    Ok(())
}

async fn down(dir: &Path) -> Result<()> {
    let Ok(layout) = Layout::open(dir) else {
        say!("no cluster in {}", dir.display());
        return Ok(());
    };

    // The nodes stop first, so that they do not report masters going away. The masters stop
    // together, because each would hand over to another.
    let processes = layout.processes();
    let (masters, others): (Vec<_>, Vec<_>) =
        processes.iter().partition(|process| layout.is_master(&process.name));
    for group in [others, masters] {
        let stops = group.iter().map(|process| process.stop(STOP_LIMIT));
        for stopped in futures::future::join_all(stops).await {
            stopped?;
        }
    }

    containers::clean_up(&layout).await?;
    say!(
        "stopped; the data is kept in {} ({Invocation} up resumes, {Invocation} reset deletes it)",
        dir.display()
    );
    Ok(())
}

async fn logs(process: &Process, follow: bool) -> Result<()> {
    let path = process.log_path();
    if !path.exists() {
        bail!("{} has no log yet: {}", process.name, path.display());
    }

    let mut tail = tokio::process::Command::new("tail");
    tail.arg("-n").arg(if follow { "50" } else { "+1" });
    if follow {
        tail.arg("-F");
    }
    let status = tail.arg(path).status().await.context("running tail")?;
    if status.success() { Ok(()) } else { bail!("tail failed: {status}") }
}
