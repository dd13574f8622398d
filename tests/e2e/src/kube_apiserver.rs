//! A stock kube-apiserver on loopback, with RBAC and an administrator's token.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use crate::client::{Client, Credentials};
use crate::ports::Ports;
use crate::process::Process;

/// The bearer token of the administrator.
pub const TOKEN: &str = "test-administrator";
/// It becomes ready within some 20 s, and needs over a minute on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(300);

/// A running kube-apiserver. It is killed when dropped.
pub struct KubeApiserver {
    process: Process,
    ports: Ports,
    dir: tempfile::TempDir,
}

impl KubeApiserver {
    /// Starts it on a store that speaks plain HTTP, and waits until it is ready. `flags` come last,
    /// so they override the others.
    ///
    /// # Errors
    /// When it exits or does not become ready.
    pub async fn start(binary: &Path, store: &[SocketAddr], flags: &[&str]) -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("trireme-kube-apiserver-").tempdir()?;
        let key =
            Command::new("openssl").args(["genrsa", "2048"]).output().context("running openssl")?;
        ensure!(key.status.success(), "openssl: {}", String::from_utf8_lossy(&key.stderr));
        std::fs::write(dir.path().join("sa.key"), key.stdout)?;
        std::fs::write(dir.path().join("tokens"), format!("{TOKEN},admin,admin,system:masters\n"))?;

        let ports = Ports::claim();
        let urls: Vec<String> = store.iter().map(|address| format!("http://{address}")).collect();
        let mut command = Command::new(std::path::absolute(binary)?);
        command
            .current_dir(dir.path())
            .arg(format!("--etcd-servers={}", urls.join(",")))
            .arg(format!("--secure-port={}", ports.base()))
            .args([
                "--bind-address=127.0.0.1",
                "--advertise-address=127.0.0.1",
                "--endpoint-reconciler-type=none",
            ])
            .arg("--service-cluster-ip-range=10.96.0.0/16")
            .arg("--service-account-issuer=https://kubernetes.default.svc.cluster.local")
            .args([
                "--service-account-key-file=sa.key",
                "--service-account-signing-key-file=sa.key",
            ])
            .args(["--authorization-mode=RBAC", "--token-auth-file=tokens", "--cert-dir=certs"])
            .args(flags);
        let process = Process::start(&mut command, &dir.path().join("log"))?;

        let mut server = Self { process, ports, dir };
        server.wait_until_ready().await?;
        Ok(server)
    }

    async fn wait_until_ready(&mut self) -> Result<()> {
        let begun = Instant::now();
        loop {
            if let Ok(client) = self.client().await
                && client.get("/readyz").await.is_ok_and(|reply| reply.status.is_success())
            {
                return Ok(());
            }
            ensure!(
                self.process.is_running() && begun.elapsed() < TIMEOUT,
                "kube-apiserver is not ready:\n{}",
                std::fs::read_to_string(self.dir.path().join("log"))?
            );
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// The address of its API.
    pub fn address(&self) -> SocketAddr {
        ([127, 0, 0, 1], self.ports.base()).into()
    }

    /// Connects as the administrator.
    ///
    /// # Errors
    /// When it does not answer.
    pub async fn client(&self) -> Result<Client> {
        Ok(Client::connect(self.address(), &Credentials::insecure()).await?.with_bearer(TOKEN))
    }

    /// Its process id.
    pub fn pid(&self) -> i32 {
        self.process.pid()
    }
}
