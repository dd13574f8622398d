//! A stock control plane on loopback: kube-apiserver on three etcd members, a controller manager
//! and a scheduler.
//!
//! `TRIREME_PEERS` names the directory with their binaries. Without them the comparison is skipped,
//! and the output says so.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use tests_e2e::Client;
use tests_e2e::etcd::Etcd;
use tests_e2e::kube_apiserver::{KubeApiserver, TOKEN};
use tests_e2e::process::Process;

/// A running control plane. It is killed when dropped.
pub struct Peer {
    managers: Vec<Process>,
    api_server: KubeApiserver,
    etcd: Etcd,
    dir: tempfile::TempDir,
}

/// The directory with the binaries, if there is one.
pub fn binaries() -> Option<PathBuf> {
    let dir = PathBuf::from(std::env::var_os("TRIREME_PEERS")?);
    ["etcd", "kube-apiserver"].iter().all(|name| dir.join(name).exists()).then_some(dir)
}

impl Peer {
    /// Starts three etcd and a kube-apiserver.
    ///
    /// # Errors
    /// When they do not become ready.
    pub async fn start(bin: &Path) -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("trireme-peer-").tempdir()?;
        let etcd = Etcd::start(&bin.join("etcd"))?;
        let flags = ["--max-requests-inflight=4000", "--max-mutating-requests-inflight=2000"];
        let api_server =
            KubeApiserver::start(&bin.join("kube-apiserver"), &etcd.addresses(), &flags).await?;
        Ok(Self { managers: Vec::new(), api_server, etcd, dir })
    }

    /// Starts a controller manager and a scheduler.
    ///
    /// # Errors
    /// When a binary is missing.
    pub fn start_managers(&mut self, bin: &Path) -> Result<()> {
        let server = format!("https://{}", self.api_server.address());
        let config = serde_json::json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "c",
            "clusters": [{"name": "c", "cluster": {"server": server, "insecure-skip-tls-verify": true}}],
            "users": [{"name": "c", "user": {"token": TOKEN}}],
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "c"}}],
        });
        let kubeconfig = self.dir.path().join("kubeconfig");
        std::fs::write(&kubeconfig, config.to_string())?;

        for name in ["kube-controller-manager", "kube-scheduler"] {
            let mut command = Command::new(bin.join(name));
            command.arg("--kubeconfig").arg(&kubeconfig);
            command.args([
                "--kube-api-qps=10000",
                "--kube-api-burst=10000",
                "--leader-elect=false",
                "--secure-port=0",
            ]);
            self.managers
                .push(Process::start(&mut command, &self.dir.path().join(format!("{name}.log")))?);
        }
        Ok(())
    }

    /// Connects as administrator.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn client(&self) -> Result<Client> {
        self.api_server.client().await
    }

    /// All processes.
    pub fn pids(&self) -> Vec<i32> {
        let servers = self.servers().into_iter().map(|(_, pid)| pid);
        servers.chain(self.managers.iter().map(Process::pid)).collect()
    }

    /// The servers' processes: the three etcd and kube-apiserver.
    pub fn servers(&self) -> Vec<(String, i32)> {
        let members = self
            .etcd
            .pids()
            .into_iter()
            .enumerate()
            .map(|(index, pid)| (format!("etcd{index}"), pid));
        members.chain([("kube-apiserver".to_owned(), self.api_server.pid())]).collect()
    }
}
