//! Administrative commands: what an operator does with the binary's command line.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tests_e2e::build::Build;

use super::Cluster;
use super::binary;
use super::site::name;

/// How often a condition is polled.
const POLL: Duration = Duration::from_millis(50);
/// How often a condition is polled when each poll starts a docker process.
const DOCKER_POLL: Duration = Duration::from_millis(500);

impl Cluster {
    /// Runs `trireme cluster …` against all founding masters, and returns what it prints as JSON.
    ///
    /// # Errors
    /// When the cluster refuses, or takes longer than `limit`.
    pub async fn run_command(&self, command: &[&str], limit: Duration) -> Result<Value> {
        let kubeconfig = self.directory().join("admin/kubeconfig");
        let servers = (0..self.masters).map(|index| format!("--server={}", self.site.api(index)));
        let mut arguments = vec!["cluster".to_owned()];
        arguments.extend(command.iter().map(|word| (*word).to_owned()));
        arguments.push(format!("--kubeconfig={}", kubeconfig.display()));
        arguments.push(format!("--timeout-s={}", limit.as_secs().max(1)));
        arguments.push("--output=json".to_owned());
        arguments.extend(servers);

        let printed = self.trireme(&arguments, limit + Duration::from_secs(1)).await?;
        serde_json::from_str(&printed).with_context(|| format!("it printed {printed:?}"))
    }

    /// Runs `trireme snapshot save` against any master.
    ///
    /// # Errors
    /// When no backup was made.
    pub async fn save(&self, file: &Path, limit: Duration) -> Result<()> {
        let admin = self.directory().join("admin");
        let masters = (0..self.masters).map(|index| format!("--server={}", self.site.api(index)));
        let mut arguments =
            vec!["snapshot".to_owned(), "save".to_owned(), file.display().to_string()];
        arguments.push(format!("--ca={}", admin.join("ca.crt").display()));
        arguments.push(format!("--identity={}", admin.join("admin").display()));
        arguments.extend(masters);
        self.trireme(&arguments, limit).await.map(drop)
    }

    /// Runs `trireme snapshot inspect`, which reads a backup.
    ///
    /// # Errors
    /// When it is damaged.
    pub async fn inspect(&self, file: &Path, limit: Duration) -> Result<Value> {
        let file = file.display().to_string();
        let arguments = ["snapshot", "inspect", &file, "--output=json"].map(str::to_owned);
        let printed = self.trireme(&arguments, limit).await?;
        serde_json::from_str(&printed).with_context(|| format!("it printed {printed:?}"))
    }

    /// Runs `trireme undo` against one master, for the change at a revision.
    ///
    /// # Errors
    /// When a step fails, or it takes longer than `limit`.
    pub async fn undo(
        &self,
        master: usize,
        namespace: &str,
        revision: &str,
        limit: Duration,
    ) -> Result<()> {
        let kubeconfig =
            format!("--kubeconfig={}", self.directory().join("admin/kubeconfig").display());
        let api = format!("--api={}", self.site.api(master));
        let arguments =
            ["undo", "--yes", "--namespace", namespace, "--revision", revision, &kubeconfig, &api];
        self.trireme(&arguments.map(str::to_owned), limit).await.map(drop)
    }

    /// A command that runs the binary with the masters' planted bug.
    pub(crate) fn client_command(&self) -> std::process::Command {
        let mut command = binary::command();
        command.envs(
            self.environment.iter().filter(|(name, _)| name == planted_bugs::VARIABLE).cloned(),
        );
        command
    }

    /// Runs the binary in the clients' network, and returns what it prints.
    async fn trireme(&self, arguments: &[String], limit: Duration) -> Result<String> {
        let mut command = tokio::process::Command::from(self.client_command());
        command.args(arguments).stdin(Stdio::null()).kill_on_drop(true);
        let output = tokio::time::timeout(limit, command.output()).await;
        let output = output.with_context(|| {
            format!("{} takes longer than {limit:?}", arguments[..2].join(" "))
        })??;
        let stderr = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{}: {stderr}", arguments[..3].join(" "));
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// The index of the spare master, which is not a founder and can join later.
    pub fn spare_master(&self) -> usize {
        self.masters
    }

    /// Starts the spare master, which joins the cluster with a token. A container keeps its
    /// certificate.
    ///
    /// # Errors
    /// When no token is issued, or the master does not start.
    pub async fn join(&self, limit: Duration) -> Result<()> {
        let index = self.spare_master();
        let added = self.run_command(&["add", &format!("--name={}", name(index))], limit).await?;
        let token = added["token"].as_str().context("an answer without a token")?;
        if let Some(containers) = self.site().containers() {
            return containers.join(index, token);
        }

        self.wipe(index, &["data", "tls"])?;
        let mut command = self.server(index, &Build::current());
        command.args((0..self.masters).map(|other| format!("--join={}", self.site.api(other))));
        command.env("TRIREME_TOKEN", token);
        *self.processes[index].lock() = Some(self.spawn_master(index, &mut command)?);
        Ok(())
    }

    /// Waits until a master has exited by itself; false when it does not within `limit`.
    pub async fn wait_exited(&self, index: usize, limit: Duration) -> bool {
        let has_ended = || match self.site().containers() {
            // Docker may not answer for a while.
            Some(containers) => containers.has_ended(index).unwrap_or(false),
            None => {
                let mut process = self.processes[index].lock();
                process.take_if(|process| !process.runs());
                process.is_none()
            }
        };
        let every = if self.site().containers().is_some() { DOCKER_POLL } else { POLL };

        let begun = Instant::now();
        let mut tick = tokio::time::interval(every);
        while begun.elapsed() < limit {
            tick.tick().await;
            if has_ended() {
                return true;
            }
        }
        false
    }

    /// Deletes these directories (`data`, `tls`) of a master that does not run.
    ///
    /// # Errors
    /// When the operating system refuses.
    pub fn wipe(&self, index: usize, directories: &[&str]) -> Result<()> {
        if let Some(containers) = self.site().containers() {
            return containers.wipe(index);
        }
        for directory in directories {
            let path: PathBuf = if *directory == "data" {
                self.data(index)
            } else {
                self.directory().join(name(index)).join(directory)
            };
            if path.exists() {
                std::fs::remove_dir_all(&path)
                    .with_context(|| format!("deleting {}", path.display()))?;
            }
        }
        Ok(())
    }

    /// Waits until all founding masters serve as voters; false when they do not within `limit`.
    pub async fn wait_all_voters(&self, limit: Duration) -> bool {
        self.wait_voters(&(0..self.masters).collect(), limit).await
    }

    /// Waits until these masters serve as voters; false when they do not within `limit`.
    pub async fn wait_voters(&self, masters: &BTreeSet<usize>, limit: Duration) -> bool {
        let waits = masters.iter().map(|index| self.wait_voter(*index, limit));
        futures::future::join_all(waits).await.into_iter().all(|is_voter| is_voter)
    }

    /// Waits until a master serves as a voter; false when it does not within `limit`.
    pub async fn wait_voter(&self, index: usize, limit: Duration) -> bool {
        let begun = Instant::now();
        let mut tick = tokio::time::interval(POLL);
        while begun.elapsed() < limit {
            tick.tick().await;
            let status = self.status(index).await.unwrap_or_default();
            if status["ready"] == true && status["role"] != "learner" {
                return true;
            }
        }
        false
    }
}
