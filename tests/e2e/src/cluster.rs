//! A cluster of processes in a temporary directory, on ports of its own; they are killed when it is
//! dropped.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::client::{Client, Credentials};
use crate::ports::Ports;

/// A running cluster.
pub struct Cluster {
    dir: tempfile::TempDir,
    ports: Ports,
    masters: usize,
    credentials: Credentials,
    /// Added to the environment of its processes.
    variables: Vec<(String, String)>,
}

/// The binary and environment that a cluster is started with.
#[derive(Clone, Copy, Default)]
struct Start<'a> {
    /// Instead of the binary under test.
    binary: Option<&'a Path>,
    /// Added to the environment of its processes.
    variables: &'a [(&'a str, &'a str)],
}

/// The binary under test: `TRIREME_BIN`, or the release build. Under plain `cargo test`, the first
/// call brings that up to date.
pub fn binary() -> PathBuf {
    static BUILT: OnceLock<PathBuf> = OnceLock::new();
    if let Ok(path) = std::env::var("TRIREME_BIN") {
        return path.into();
    }
    let root = Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .expect("tests/e2e lies two directories down");
    if let Some(cargo) = std::env::var_os("CARGO") {
        return BUILT.get_or_init(|| build_release(Command::new(cargo).current_dir(root))).clone();
    }
    let target =
        std::env::var("CARGO_TARGET_DIR").map_or_else(|_| root.join("target"), PathBuf::from);
    target.join("release/trireme")
}

fn build_release(cargo: &mut Command) -> PathBuf {
    // Cargo sets these for a test. Build scripts that watch them would run again, and all crates
    // above would be compiled.
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"]
            .iter()
            .any(|prefix| name.to_string_lossy().starts_with(prefix))
        {
            cargo.env_remove(name);
        }
    }
    cargo.args([
        "build",
        "--locked",
        "--release",
        "-p",
        "trireme",
        "--message-format=json-render-diagnostics",
    ]);
    let output = cargo.stderr(Stdio::inherit()).output().expect("cargo runs");
    assert!(output.status.success(), "the binary under test does not compile");

    let mut messages = serde_json::Deserializer::from_slice(&output.stdout)
        .into_iter::<Value>()
        .map_while(Result::ok);
    messages
        .find_map(|message| message["executable"].as_str().map(PathBuf::from))
        .expect("cargo names the binary")
}

/// `trireme local`, without the caller's settings that lead out of the cluster's directory.
fn local_command(binary: &Path, dir: &Path) -> Command {
    let mut command = Command::new(binary);
    command
        .args(["local", "--dir"])
        .arg(dir)
        .env_remove("TRIREME_BACKUP_TO")
        .env_remove("TRIREME_CONFIG");
    command
}

fn admin_credentials(dir: &Path) -> Result<Credentials> {
    Credentials::read(&dir.join("ca.crt"), &dir.join("admin.crt"), &dir.join("admin.key"))
}

impl Cluster {
    /// Starts a cluster and waits until it serves.
    ///
    /// # Errors
    /// When it does not, with its error output.
    pub fn up(masters: usize, nodes: usize) -> Result<Self> {
        Self::with(masters, &[&format!("--nodes={nodes}")], Start::default(), |_, _| Ok(()))
    }

    /// As [`Cluster::up`], with settings in the environment of its processes, whenever they are
    /// started.
    ///
    /// # Errors
    /// As [`Cluster::up`].
    pub fn with_variables(
        masters: usize,
        nodes: usize,
        variables: &[(&str, &str)],
    ) -> Result<Self> {
        Self::started_by(&binary(), masters, nodes, variables)
    }

    /// As [`Cluster::with_variables`], of another binary.
    ///
    /// # Errors
    /// As [`Cluster::up`].
    pub fn started_by(
        binary: &Path,
        masters: usize,
        nodes: usize,
        variables: &[(&str, &str)],
    ) -> Result<Self> {
        let start = Start { binary: Some(binary), variables };
        Self::with(masters, &[&format!("--nodes={nodes}")], start, |_, _| Ok(()))
    }

    /// As [`Cluster::up`], in a directory that `prepare` makes, given its path and the base port.
    ///
    /// # Errors
    /// As [`Cluster::up`], and those of `prepare`.
    pub fn from(
        masters: usize,
        nodes: usize,
        prepare: impl FnOnce(&Path, u16) -> Result<()>,
    ) -> Result<Self> {
        Self::with(masters, &[&format!("--nodes={nodes}")], Start::default(), prepare)
    }

    /// A cluster in a directory that `prepare` makes, with its certificates. No process runs.
    ///
    /// # Errors
    /// Those of `prepare`, and when the certificates cannot be issued.
    pub fn stopped(masters: usize, prepare: impl FnOnce(&Path, u16) -> Result<()>) -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("trireme-e2e-").tempdir()?;
        let ports = Ports::claim();
        std::fs::remove_dir(dir.path())?;
        prepare(dir.path(), ports.base())?;

        let output = local_command(&binary(), dir.path()).arg("renew").output()?;
        if !output.status.success() {
            bail!("no certificates: {}", String::from_utf8_lossy(&output.stderr));
        }
        let credentials = admin_credentials(dir.path())?;
        Ok(Self { dir, ports, masters, credentials, variables: Vec::new() })
    }

    /// Starts masters that serve the store alone, `http` or `https`, and waits until they do.
    ///
    /// # Errors
    /// As [`Cluster::up`].
    pub fn store(masters: usize, scheme: &str) -> Result<Self> {
        Self::store_with_variables(masters, scheme, &[])
    }

    /// As [`Cluster::store`], with settings in the environment of its processes.
    ///
    /// # Errors
    /// As [`Cluster::up`].
    pub fn store_with_variables(
        masters: usize,
        scheme: &str,
        variables: &[(&str, &str)],
    ) -> Result<Self> {
        Self::store_started_by(&binary(), masters, scheme, variables)
    }

    /// As [`Cluster::store_with_variables`], of another binary.
    ///
    /// # Errors
    /// As [`Cluster::up`].
    pub fn store_started_by(
        binary: &Path,
        masters: usize,
        scheme: &str,
        variables: &[(&str, &str)],
    ) -> Result<Self> {
        let start = Start { binary: Some(binary), variables };
        Self::with(masters, &[&format!("--store-only={scheme}")], start, |_, _| Ok(()))
    }

    fn with(
        masters: usize,
        options: &[&str],
        start: Start<'_>,
        prepare: impl FnOnce(&Path, u16) -> Result<()>,
    ) -> Result<Self> {
        let Start { binary: by, variables } = start;
        let by = by.map_or_else(binary, Path::to_owned);
        let dir = tempfile::Builder::new().prefix("trireme-e2e-").tempdir()?;
        let ports = Ports::claim();
        let base_port = ports.base();
        std::fs::remove_dir(dir.path())?;
        prepare(dir.path(), base_port)?;
        let output = local_command(&by, dir.path())
            .args(["up", &format!("--masters={masters}")])
            .args(options)
            .arg(format!("--base-port={base_port}"))
            .envs(variables.iter().copied())
            .output()
            .with_context(|| format!("running {}; ./x test builds it", by.display()))?;
        if !output.status.success() {
            // Its processes may run all the same.
            local_command(&by, dir.path()).arg("down").output()?;
            bail!("the cluster does not start: {}", String::from_utf8_lossy(&output.stderr));
        }
        let credentials = admin_credentials(dir.path())?;
        let variables = variables
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        Ok(Self { dir, ports, masters, credentials, variables })
    }

    /// How many masters it has.
    pub fn masters(&self) -> usize {
        self.masters
    }

    /// Its directory.
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// The API address of master `index`, counted from 0.
    ///
    /// # Panics
    /// Never: there are a handful of masters.
    pub fn api(&self, index: usize) -> SocketAddr {
        ([127, 0, 0, 1], self.ports.base() + 3 + u16::try_from(index).expect("a handful")).into()
    }

    /// The address of etcd's API on master `index`, counted from 0.
    ///
    /// # Panics
    /// Never: there are a handful of masters.
    pub fn etcd(&self, index: usize) -> SocketAddr {
        ([127, 0, 0, 1], self.ports.base() + 20 + u16::try_from(index).expect("a handful")).into()
    }

    /// The front door.
    pub fn front(&self) -> SocketAddr {
        ([127, 0, 0, 1], self.ports.base()).into()
    }

    /// The administrator's credentials.
    pub fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// A connection to master `index` as administrator.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn client(&self, index: usize) -> Result<Client> {
        Client::connect(self.api(index), &self.credentials).await
    }

    /// A master's own status, from `/trireme/standing`.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn standing(&self, index: usize) -> Result<Value> {
        self.client(index).await?.get("/trireme/standing").await?.success()
    }

    /// The index of the master that leads, as soon as one does.
    ///
    /// # Errors
    /// When none does within two minutes.
    pub async fn leader(&self) -> Result<usize> {
        let begun = Instant::now();
        while begun.elapsed() < Duration::from_secs(120) {
            for index in 0..self.masters {
                if self.standing(index).await.is_ok_and(|s| s["leads"] == true) {
                    return Ok(index);
                }
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        bail!("no master leads after two minutes")
    }

    /// Every process with a directory here, also those that joined later.
    fn names(&self) -> Vec<String> {
        let entries = std::fs::read_dir(self.dir()).into_iter().flatten().flatten();
        let with_pid = entries.filter(|entry| entry.path().join("pid").exists());
        with_pid.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
    }

    /// Runs `trireme cluster <args>` as this cluster's administrator, through the front door.
    ///
    /// # Errors
    /// When it fails, with its error output.
    pub fn ctl(&self, args: &[&str]) -> Result<String> {
        let kubeconfig = self.dir().join("kubeconfig");
        let output = Command::new(binary())
            .arg("cluster")
            .args(args)
            .arg("--kubeconfig")
            .arg(kubeconfig)
            .output()?;
        if !output.status.success() {
            bail!("trireme cluster {args:?}: {}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Process id of `m1`, `front`, `nodes`.
    ///
    /// # Errors
    /// When it has no pid file.
    pub fn pid(&self, name: &str) -> Result<i32> {
        let path = self.dir().join(name).join("pid");
        let text = std::fs::read_to_string(&path)
            .with_context(|| format!("reading {}", path.display()))?;
        Ok(text.trim().parse()?)
    }

    /// Sends a signal.
    ///
    /// # Errors
    /// When there is no such process.
    pub fn signal(&self, name: &str, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_raw(self.pid(name)?).context("pid 0")?, signal)?)
    }

    /// SIGKILL.
    ///
    /// # Errors
    /// When there is no such process.
    pub fn kill(&self, name: &str) -> Result<()> {
        self.signal(name, Signal::KILL)
    }

    /// Runs `trireme local <args>` on this cluster.
    ///
    /// # Errors
    /// When it fails, with its error output.
    pub fn local(&self, args: &[&str]) -> Result<String> {
        let variables: Vec<_> =
            self.variables.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        self.local_by(&binary(), &variables, args)
    }

    /// As [`Cluster::local`], by another binary, which is also what it starts, and with other
    /// settings in the environment.
    ///
    /// # Errors
    /// As [`Cluster::local`].
    pub fn local_by(
        &self,
        binary: &Path,
        variables: &[(&str, &str)],
        args: &[&str],
    ) -> Result<String> {
        let output = local_command(binary, self.dir())
            .args(args)
            .envs(variables.iter().copied())
            .output()?;
        if !output.status.success() {
            bail!("trireme local {args:?}: {}", String::from_utf8_lossy(&output.stderr));
        }
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }

    /// Starts a process again and waits until it serves.
    ///
    /// # Errors
    /// When it does not.
    pub fn start(&self, name: &str) -> Result<()> {
        self.local(&["start", name]).map(drop)
    }

    /// Runs kubectl against the front door.
    ///
    /// # Errors
    /// When there is no kubectl.
    pub fn kubectl(&self, args: &[&str]) -> Result<Output> {
        Command::new("kubectl")
            .arg("--kubeconfig")
            .arg(self.dir().join("kubeconfig"))
            // Discovery is cached by host and port, and another test's cluster may have had ours.
            .arg("--cache-dir")
            .arg(self.dir().join("kube-cache"))
            .args(args)
            .output()
            .context("running kubectl")
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            // The temporary directory is deleted, so a failed test prints the ends of the logs.
            for name in self.names() {
                let log =
                    std::fs::read_to_string(self.dir().join(&name).join("log")).unwrap_or_default();
                let tail: Vec<&str> = log.lines().rev().take(40).collect();
                eprintln!("--- {name}");
                tail.iter().rev().for_each(|line| eprintln!("{line}"));
            }
        }
        if std::env::var_os("LLVM_PROFILE_FILE").is_some() {
            // A binary that records a profile writes it when it exits.
            let _ = self.local(&["down"]);
        }
        for name in self.names() {
            let _ = self.kill(&name);
        }
    }
}
