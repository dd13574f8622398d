//! The cluster under test: masters and nodes, which a test can kill, pause and restart.

mod admin;
pub mod binary;
mod certificates;
pub mod clock;
pub mod compose;
pub mod disk;
pub mod docker;
pub mod links;
pub mod network;
mod process;
pub mod project;
mod site;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use parking_lot::Mutex;
use serde_json::Value;
use tests_e2e::Client;
use tests_e2e::build::Build;
use tests_e2e::client::Credentials;
use tokio::task::JoinHandle;

use disk::Disk;
use links::Links;
use process::Process;
pub use site::{Containers, Loopback, Site, name};

/// How long a master may take from its start until it serves.
pub const SERVING_LIMIT: Duration = Duration::from_secs(30);
/// How long the first start may take. It is not under test: only a cluster that hangs takes this
/// long.
const FOUNDING_LIMIT: Duration = Duration::from_secs(180);
/// More syncs than a first start makes one after the other, mostly to create its databases.
const SYNCS_OF_A_START: u32 = 100;
/// How long a master may take from SIGTERM until it exits: longer than transferring leadership and
/// draining take.
pub const STOP_LIMIT: Duration = Duration::from_secs(20);
/// How long a master may take to answer a request for its status.
const STATUS_LIMIT: Duration = Duration::from_secs(1);

/// How a cluster is set up.
pub struct Options {
    /// 3 or 5.
    pub masters: usize,
    /// The number of simulated nodes.
    pub nodes: usize,
    /// Where the masters run.
    pub site: Arc<dyn Site>,
    /// Whether each master has a simulated disk.
    pub disks: bool,
    /// How long each sync of those disks takes.
    pub sync_delay: Duration,
    /// Whether masters serve etcd's API.
    pub etcd: bool,
    /// Whether the test can set the masters' wall clocks, which makes every read of a clock slower.
    pub clocks: bool,
    /// The environment of every master.
    pub environment: Vec<(String, String)>,
    /// Keeps the directory with logs and data.
    pub keep: bool,
}

/// A running cluster. All its processes end when it is dropped.
pub struct Cluster {
    // In the order in which they must be dropped: processes, disks, network, directory. The last
    // process is the spare master's.
    processes: Vec<Mutex<Option<Process>>>,
    agent: Mutex<Option<Process>>,
    disks: Vec<Disk>,
    site: Arc<dyn Site>,
    directory: Directory,
    masters: usize,
    nodes: usize,
    id: String,
    etcd: bool,
    clocks: Option<PathBuf>,
    environment: Vec<(String, String)>,
    credentials: Credentials,
}

/// A directory that is deleted with the cluster, or kept.
enum Directory {
    Temporary(tempfile::TempDir),
    Kept(PathBuf),
}

impl Directory {
    fn path(&self) -> &Path {
        match self {
            Self::Temporary(directory) => directory.path(),
            Self::Kept(path) => path,
        }
    }
}

impl Cluster {
    /// Issues certificates, starts all processes and waits until every master serves.
    ///
    /// # Errors
    /// When a master does not, with the end of its log.
    pub async fn start(options: Options) -> Result<Self> {
        let directory = tempfile::Builder::new().prefix("trireme-chaos-").tempdir()?;
        let directory = if options.keep {
            Directory::Kept(directory.keep())
        } else {
            Directory::Temporary(directory)
        };
        let Options { masters, nodes, site, environment, disks, etcd, clocks, sync_delay, .. } =
            options;

        let admin = directory.path().join("admin");
        if let Some(containers) = site.containers() {
            containers.up(&environment, etcd, &admin)?;
        } else {
            let addresses: Vec<String> =
                (0..masters).map(|index| site.api(index).ip().to_string()).collect();
            certificates::issue(directory.path(), masters, nodes, &addresses)?;
        }
        let credentials = Credentials::read(
            &admin.join("ca.crt"),
            &admin.join("admin.crt"),
            &admin.join("admin.key"),
        )?;

        let disk_count = if disks { masters } else { 0 };
        let disks = (0..disk_count)
            .map(|index| Disk::mount(&directory.path().join(name(index)).join("disk")));
        let cluster = Self {
            disks: disks.collect::<Result<_>>()?,
            id: directory.path().file_name().unwrap_or_default().to_string_lossy().into_owned(),
            directory,
            masters,
            nodes,
            etcd,
            clocks: if clocks { clock::library() } else { None },
            site,
            environment,
            credentials,
            processes: (0..=masters).map(|_| Mutex::new(None)).collect(),
            agent: Mutex::new(None),
        };

        cluster.disks.iter().for_each(|disk| disk.set_sync_delay(sync_delay));
        for index in 0..=masters {
            cluster.set_clock(index, 0.0)?;
        }
        for index in 0..masters {
            cluster.launch(index)?;
        }
        for index in 0..masters {
            cluster.wait_ready(index, FOUNDING_LIMIT + SYNCS_OF_A_START * sync_delay).await?;
        }
        // Two of five containers join the others, and are learners first.
        for index in 0..masters {
            ensure!(cluster.wait_voter(index, FOUNDING_LIMIT).await, "{} is no voter", name(index));
        }
        // The compose cluster has nodes of its own.
        if nodes > 0 && cluster.site.containers().is_none() {
            cluster.launch_agent()?;
        }
        Ok(cluster)
    }

    /// The number of founding masters.
    pub fn masters(&self) -> usize {
        self.masters
    }

    /// The directory that has a subdirectory for each master, with its log and its data.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Where the masters run.
    pub fn site(&self) -> &dyn Site {
        &*self.site
    }

    /// The links between masters.
    ///
    /// # Errors
    /// When the site has no control over them.
    pub fn links(&self) -> Result<Arc<Links>> {
        self.site.links().context("a site without control over links")
    }

    /// The administrator's credentials.
    pub fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// The log file of `m1`, `nodes` …
    pub fn log(&self, name: &str) -> PathBuf {
        self.directory().join(name).join("log")
    }

    /// The data directory of a master.
    pub fn data(&self, index: usize) -> PathBuf {
        match self.disk(index) {
            Some(disk) => disk.directory().join("data"),
            None => self.directory().join(name(index)).join("data"),
        }
    }

    /// The simulated disk of a master, if it has one.
    pub fn disk(&self, index: usize) -> Option<&Disk> {
        self.disks.get(index)
    }

    /// Starts a master, unless it runs. Does not wait until it serves.
    ///
    /// # Errors
    /// When the process cannot be started.
    pub fn launch(&self, index: usize) -> Result<()> {
        self.launch_as(index, &Build::current())
    }

    /// Starts a master of this build, unless it runs.
    ///
    /// # Errors
    /// When the process cannot be started.
    pub fn launch_as(&self, index: usize, build: &Build) -> Result<()> {
        if let Some(containers) = self.site.containers() {
            return containers.start(index, build);
        }
        let mut process = self.processes[index].lock();
        if process.as_mut().is_some_and(Process::runs) {
            return Ok(());
        }
        let mut command = self.command(index, build);
        *process = Some(self.spawn_master(index, &mut command)?);
        Ok(())
    }

    fn spawn_master(&self, index: usize, command: &mut Command) -> Result<Process> {
        let log = self.log(&name(index));
        Process::start(command, &log, |command| self.site.spawn(Some(index), command))
    }

    /// The command of a founding master, which names all of them.
    fn command(&self, index: usize, build: &Build) -> Command {
        let mut command = self.server(index, build);
        command.arg(format!("--cluster-id={}", self.id));
        for other in 0..self.masters {
            let peer = self.site.peer(other);
            let api = self.site.api(other);
            let mut member = format!("--member={}={},{peer},{api}", other + 1, name(other));
            if self.etcd {
                member.push_str(&format!(",https://{}", self.site.etcd(other)));
            }
            command.arg(member);
        }
        command
    }

    /// The part of the command that all masters have in common.
    fn server(&self, index: usize, build: &Build) -> Command {
        let mut command = Command::new(&build.binary);
        command
            .envs(build.variables.iter().copied())
            .arg("server")
            .arg(format!("--name={}", name(index)))
            .arg(format!("--data-dir={}", self.data(index).display()))
            .arg(format!("--tls-dir={}", self.directory().join(name(index)).join("tls").display()))
            .arg(format!("--api-listen={}", self.site.api(index)))
            .arg(format!("--peer-listen={}", self.site.peer(index)));
        if self.etcd {
            command.arg(format!("--etcd-listen=https://{}", self.site.etcd(index)));
        }
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        if let Some((name, directory)) =
            self.environment.iter().find(|(name, _)| name == "TRIREME_BACKUP_TO")
        {
            command.env(name, self.directory().join(directory));
        }
        if let Some(library) = &self.clocks {
            clock::follow(&mut command, library, &self.clock(index));
        }
        command
    }

    fn clock(&self, index: usize) -> PathBuf {
        self.directory().join(name(index)).join("clock")
    }

    /// Sets the error of a master's wall clock, in seconds.
    ///
    /// # Errors
    /// When the clock's file cannot be written.
    pub fn set_clock(&self, index: usize, seconds: f64) -> Result<()> {
        clock::set(&self.clock(index), seconds)
    }

    /// Lets a master's wall clock run `percent` too fast, until the task is aborted.
    pub fn drift_clock(&self, index: usize, percent: f64) -> JoinHandle<()> {
        clock::drift(self.clock(index), percent)
    }

    fn launch_agent(&self) -> Result<()> {
        let mut command = Command::new(tests_e2e::cluster::binary());
        let tls = self.directory().join("nodes/tls");
        command.args(["agent", "--simulated"]);
        command.arg(format!("--ca={}", tls.join("ca.crt").display()));
        command.arg(format!("--tls-dir={}", tls.display()));
        command.args((0..self.masters).map(|index| format!("--api={}", self.site.api(index))));
        command.args((1..=self.nodes).map(|node| format!("--node=node-{node}")));
        command.envs(self.environment.iter().map(|(name, value)| (name, value)));
        let process = Process::start(&mut command, &self.log("nodes"), |command| {
            self.site.spawn(None, command)
        })?;
        *self.agent.lock() = Some(process);
        Ok(())
    }

    /// Sends SIGKILL to a master, and waits until it has exited.
    ///
    /// # Errors
    /// When the operating system refuses.
    pub fn kill(&self, index: usize) -> Result<()> {
        if let Some(containers) = self.site.containers() {
            return containers.kill(index);
        }
        match self.processes[index].lock().take() {
            Some(process) => process.kill(),
            None => Ok(()),
        }
    }

    /// Sends SIGKILL to a master as soon as `is_now` returns true; false when that does not happen
    /// within `limit`.
    ///
    /// # Errors
    /// When the master does not run, or the operating system refuses.
    pub async fn kill_when(
        &self,
        index: usize,
        limit: Duration,
        is_now: impl Fn() -> bool + Send + 'static,
    ) -> Result<bool> {
        let killing =
            self.processes[index].lock().as_ref().map(|process| process.kill_when(limit, is_now));
        let killed = killing.with_context(|| format!("{} does not run", name(index)))??.await??;
        if killed {
            self.kill(index)?;
        }
        Ok(killed)
    }

    /// Sends SIGTERM to a master, and waits until it has exited.
    ///
    /// # Errors
    /// When it does not exit within `limit`.
    pub async fn stop(&self, index: usize, limit: Duration) -> Result<()> {
        if let Some(containers) = self.site.containers() {
            return containers
                .stop(index, limit)
                .with_context(|| format!("stopping {}", name(index)));
        }
        let process = self.processes[index].lock().take();
        match process {
            Some(process) => {
                process.stop(limit).await.with_context(|| format!("stopping {}", name(index)))
            }
            None => Ok(()),
        }
    }

    /// Pauses a master, or resumes it.
    ///
    /// # Errors
    /// When it does not run.
    pub fn pause(&self, index: usize, paused: bool) -> Result<()> {
        if let Some(containers) = self.site.containers() {
            return containers.pause(index, paused);
        }
        match &*self.processes[index].lock() {
            Some(process) => process.pause(paused),
            None => bail!("{} does not run", name(index)),
        }
    }

    /// How a master exited that exited by itself.
    pub fn exit_status(&self, index: usize) -> Option<String> {
        if let Some(containers) = self.site.containers() {
            return containers.exit_status(index);
        }
        self.processes[index].lock().as_mut().and_then(Process::exit_status)
    }

    /// Connects to a master as administrator.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn client(&self, index: usize) -> Result<Client> {
        self.client_within(index, STATUS_LIMIT).await
    }

    /// Like [`Self::client`], with another time limit.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn client_within(&self, index: usize, limit: Duration) -> Result<Client> {
        let connecting = Client::connect_as(
            self.site.api(index),
            self.site.certified_ip(index),
            &self.credentials,
        );
        tokio::time::timeout(limit, connecting).await.context("connecting")?
    }

    /// The status of a master, as it reports it.
    ///
    /// # Errors
    /// When it does not answer within a second.
    pub async fn status(&self, index: usize) -> Result<Value> {
        let client = self.client(index).await?;
        tokio::time::timeout(STATUS_LIMIT, client.get("/trireme/standing"))
            .await
            .context("asking")??
            .success()
    }

    async fn is_ready(&self, index: usize) -> bool {
        self.status(index).await.is_ok_and(|status| status["ready"] == true)
    }

    /// Waits for a leader, and returns its index.
    ///
    /// # Errors
    /// When no master leads within `limit`.
    pub async fn leader(&self, limit: Duration) -> Result<usize> {
        let begun = Instant::now();
        let mut tick = tokio::time::interval(Duration::from_millis(20));
        while begun.elapsed() < limit {
            let statuses =
                futures::future::join_all((0..self.masters).map(|index| self.status(index))).await;
            // A leader that was paused may not know of a later term yet: the highest term counts.
            let leads = statuses.iter().enumerate().filter_map(|(index, status)| {
                let status = status.as_ref().ok()?;
                (status["leads"] == true).then(|| (status["term"].as_u64(), index))
            });
            if let Some((_, index)) = leads.max() {
                return Ok(index);
            }
            tick.tick().await;
        }
        bail!("no master leads after {limit:?}")
    }

    /// Waits until the leader reports that the cluster works at the level of the previous
    /// build; false when it does not within `limit`.
    pub async fn wait_lowest_level(&self, limit: Duration) -> bool {
        let begun = Instant::now();
        let mut tick = tokio::time::interval(Duration::from_millis(50));
        while begun.elapsed() < limit {
            tick.tick().await;
            let Ok(leader) = self.leader(STATUS_LIMIT).await else { continue };
            let status = self.status(leader).await.unwrap_or_default();
            if status["leads"] == true && status["clusterLevel"] == tests_e2e::build::PREVIOUS_LEVEL
            {
                return true;
            }
        }
        false
    }

    /// Waits until a master is ready, perhaps after a restart.
    ///
    /// # Errors
    /// When it is not ready within `limit`, with the end of its log.
    pub async fn wait_ready(&self, index: usize, limit: Duration) -> Result<()> {
        let begun = Instant::now();
        let mut tick = tokio::time::interval(Duration::from_millis(20));
        loop {
            tick.tick().await;
            if self.is_ready(index).await {
                return Ok(());
            }
            if begun.elapsed() > limit {
                bail!(
                    "{} does not serve after {limit:?}; its log ends:\n{}",
                    name(index),
                    self.log_tail(index)
                );
            }
        }
    }

    /// The end of a master's log.
    pub fn log_tail(&self, index: usize) -> String {
        let log = match self.site.containers() {
            Some(containers) => containers.log_tail(index),
            None => std::fs::read_to_string(self.log(&name(index))).unwrap_or_default(),
        };
        let lines: Vec<&str> = log.lines().rev().take(12).collect();
        lines.into_iter().rev().map(|line| format!("  {line}\n")).collect()
    }
}
