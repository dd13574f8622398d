//! The masters of a round: a local cluster whose masters each run in a cgroup.

use std::cell::Cell;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Result, bail, ensure};
use tests_e2e::Cluster;
use tests_e2e::client::Credentials;
use tokio::process::Command;

use super::api::Api;
use super::cgroup::Cgroup;
use super::options::Options;
use super::wait::until;

/// The number of founding masters, and so the index of the one that joins.
pub(super) const VOTERS: usize = 3;
pub(super) const SIMULATED_NODES: usize = 2;
pub(super) const STORE_BUDGET: &str = "trireme_store_memory_budget_bytes";
/// A shorter peak may be missing from the report. A kill is never missed, because the kernel counts
/// it.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(50);

/// Settings in the masters' environment.
pub(super) type Variables = Vec<(&'static str, String)>;

struct Master {
    name: String,
    cgroup: Cgroup,
    should_run: Cell<bool>,
    peak_bytes: Cell<u64>,
}

pub(super) struct Masters {
    /// Dropped first, so that no master writes while the cluster's directory is deleted.
    members: Vec<Master>,
    pub(super) cluster: Cluster,
    binary: PathBuf,
    variables: Variables,
}

impl Masters {
    /// `configure` gets the cluster's directory, for the files that its settings name.
    pub(super) async fn found(
        options: &Options,
        configure: impl FnOnce(&Path) -> Result<Variables>,
    ) -> Result<Self> {
        let mut members = Vec::new();
        for number in 1..=VOTERS + 1 {
            let name = format!("m{number}");
            let cgroup = Cgroup::create(&name, options.memory_mib << 20)?;
            members.push(Master {
                name,
                cgroup,
                should_run: Cell::new(false),
                peak_bytes: Cell::new(0),
            });
        }
        let binary = options.binary.clone().unwrap_or_else(tests_e2e::cluster::binary);
        let cluster = Cluster::started_by(&binary, VOTERS, SIMULATED_NODES, &[])?;

        let mut variables = configure(cluster.dir())?;
        if *options.choose("short log", &[false, true]) {
            println!("  with a short log, so that a lagging follower needs a snapshot");
            variables.push(("TRIREME_SNAPSHOT_LOG_BYTES", (16 << 20).to_string()));
            variables.push(("TRIREME_KEEP_LOG_BYTES", (1 << 20).to_string()));
        }
        if *options.choose("continuous backup", &[false, true]) {
            println!("  with a continuous backup");
            variables
                .push(("TRIREME_BACKUP_TO", cluster.dir().join("backups").display().to_string()));
        }

        // The launcher has started them outside of their cgroups.
        let masters = Self { members, cluster, binary, variables };
        masters.restart_voters().await?;
        Ok(masters)
    }

    pub(super) fn address(&self, index: usize, api: Api) -> SocketAddr {
        if api == Api::Etcd { self.cluster.etcd(index) } else { self.cluster.api(index) }
    }

    pub(super) async fn kill(&self, index: usize) -> Result<()> {
        let master = &self.members[index];
        master.should_run.set(false);
        self.cluster.kill(&master.name)?;
        until("a killed master exits", async || {
            Ok(master.cgroup.processes().is_empty().then_some(()))
        })
        .await
    }

    pub(super) async fn start(&self, index: usize) -> Result<()> {
        self.launch(index, &["start", &self.members[index].name]).await
    }

    pub(super) async fn restart_voters(&self) -> Result<()> {
        futures::future::try_join_all((0..VOTERS).map(|index| self.kill(index))).await?;
        futures::future::try_join_all((0..VOTERS).map(|index| self.start(index))).await.map(drop)
    }

    pub(super) async fn join(&self) -> Result<()> {
        self.launch(VOTERS, &["add"]).await
    }

    /// The launcher has time limits of its own, so only the master's state counts, and not the
    /// launcher's exit code.
    async fn launch(&self, index: usize, arguments: &[&str]) -> Result<()> {
        let master = &self.members[index];
        let former_pid = self.cluster.pid(&master.name).ok();
        until("a master starts", async || {
            let mut command = master.cgroup.command(&self.binary);
            command
                .args(["local", "--dir"])
                .arg(self.cluster.dir())
                .args(arguments)
                .envs(self.variables.clone());
            succeeds(&mut command).await?;
            Ok((self.cluster.pid(&master.name).ok() != former_pid).then_some(()))
        })
        .await?;
        master.should_run.set(true);
        self.wait_until_current(index).await
    }

    /// Waits until a master serves a linearizable read.
    pub(super) async fn wait_until_current(&self, index: usize) -> Result<()> {
        let read = async || {
            self.cluster.client(index).await?.get("/api/v1/namespaces/default").await?.ok()
        };
        until(&format!("{} has caught up", self.members[index].name), async || {
            Ok(read().await.ok())
        })
        .await
    }

    pub(super) async fn leader(&self) -> Result<usize> {
        until("a master leads", async || Ok(self.cluster.leader().await.ok())).await
    }

    /// A gauge without labels, from the first master.
    pub(super) async fn gauge(&self, name: &str) -> Result<u64> {
        let read = async || {
            let reply = self.cluster.client(0).await.ok()?.get("/metrics").await.ok()?;
            let text = String::from_utf8_lossy(&reply.body);
            text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<f64>().ok())
        };
        Ok(until(&format!("{name} is reported"), async || Ok(read().await)).await? as u64)
    }

    pub(super) async fn save_backup(&self, index: usize) -> Result<()> {
        let mut command = Command::new(std::path::absolute(&self.binary)?);
        command.current_dir(self.cluster.dir()).args([
            "snapshot",
            "save",
            "saved",
            "--ca=ca.crt",
            "--identity=admin",
        ]);
        command.arg(format!("--server={}", self.cluster.api(index)));
        until("a backup is saved", async || Ok(succeeds(&mut command).await?.then_some(()))).await
    }

    pub(super) async fn issue_credentials(&self, user: &str, group: &str) -> Result<Credentials> {
        let directory = self.cluster.dir();
        let mut command = Command::new(&self.binary);
        command.args(["certs", "client", "--yes", "--user", user, "--group", group]);
        command
            .arg("--authority")
            .arg(directory.join("pki"))
            .arg("--out")
            .arg(directory.join("users"));
        ensure!(succeeds(&mut command).await?, "no certificate was issued for {user}");
        let file = |extension| directory.join(format!("users/{user}.{extension}"));
        Credentials::read(&directory.join("ca.crt"), &file("crt"), &file("key"))
    }

    /// Samples until a master is lost.
    pub(super) async fn monitor(&self) -> Result<()> {
        loop {
            self.sample()?;
            tokio::time::sleep(SAMPLE_INTERVAL).await;
        }
    }

    /// Records each master's memory, and fails if one is lost.
    pub(super) fn sample(&self) -> Result<()> {
        for Master { name, cgroup, should_run, peak_bytes } in &self.members {
            peak_bytes.set(peak_bytes.get().max(cgroup.anonymous_bytes()?));
            let has_exited = should_run.get() && cgroup.processes().is_empty();
            ensure!(cgroup.oom_kills()? == 0, "{name} was KILLED at its memory limit");
            if has_exited {
                let log = std::fs::read_to_string(self.cluster.dir().join(name).join("log"))?;
                let lines: Vec<&str> = log.lines().collect();
                bail!("{name} has exited:\n{}", lines[lines.len().saturating_sub(10)..].join("\n"));
            }
        }
        Ok(())
    }

    /// A master's peak of anonymous memory since [`Self::take_peaks_mib`].
    pub(super) fn peak_mib(&self, index: usize) -> u64 {
        self.members[index].peak_bytes.get() >> 20
    }

    /// Each master's peak of anonymous memory since the last call.
    pub(super) fn take_peaks_mib(&self) -> Vec<u64> {
        let peak = |master: &Master| {
            master.peak_bytes.take().max(master.cgroup.anonymous_bytes().unwrap_or(0))
        };
        self.members.iter().map(|master| peak(master) >> 20).collect()
    }
}

async fn succeeds(command: &mut Command) -> Result<bool> {
    let output = command.kill_on_drop(true).output().await?;
    if !output.status.success() {
        println!("    {:.300}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(output.status.success())
}
