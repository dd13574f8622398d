//! An etcd cluster of three members on loopback; they are killed when it is dropped.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::ports::Ports;
use crate::process::Process;

const MEMBERS: u16 = 3;
/// Three members elect a leader within some 5 s, and 30 s on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A running etcd cluster, its members named m1, m2, m3.
pub struct Etcd {
    children: Vec<Process>,
    dir: tempfile::TempDir,
    ports: Ports,
}

impl Etcd {
    /// Starts it in plain text.
    ///
    /// # Errors
    /// When it does not run.
    pub fn start(binary: &Path) -> Result<Self> {
        let dir = tempfile::Builder::new().prefix("trireme-etcd-").tempdir()?;
        let ports = Ports::claim();
        let mut etcd = Self { dir, ports, children: Vec::new() };
        let peers: Vec<String> =
            (0..MEMBERS).map(|i| format!("m{}=http://{}", i + 1, etcd.address(i, 30))).collect();
        for index in 0..MEMBERS {
            let (client, peer) = (etcd.address(index, 20), etcd.address(index, 30));
            let name = format!("m{}", index + 1);
            let mut command = Command::new(binary);
            command
                .arg(format!("--name={name}"))
                .arg(format!("--data-dir={}", etcd.dir.path().join(&name).display()))
                .arg(format!("--listen-client-urls=http://{client}"))
                .arg(format!("--advertise-client-urls=http://{client}"))
                .arg(format!("--listen-peer-urls=http://{peer}"))
                .arg(format!("--initial-advertise-peer-urls=http://{peer}"))
                .arg(format!("--initial-cluster={}", peers.join(",")))
                .arg("--log-level=error");
            etcd.children
                .push(Process::start(&mut command, &etcd.dir.path().join(format!("{name}.log")))?);
        }
        Ok(etcd)
    }

    fn address(&self, index: u16, purpose: u16) -> SocketAddr {
        ([127, 0, 0, 1], self.ports.base() + purpose + index).into()
    }

    /// Waits until it has a leader.
    ///
    /// # Errors
    /// When it has none after a minute.
    pub async fn wait_until_healthy(&self) -> Result<()> {
        let begun = Instant::now();
        while begun.elapsed() < TIMEOUT {
            let mut healthy = 0;
            for index in 0..MEMBERS {
                healthy += u16::from(is_healthy(self.address(index, 20)).await.unwrap_or(false));
            }
            if healthy == MEMBERS {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        let log = std::fs::read_to_string(self.dir.path().join("m1.log")).unwrap_or_default();
        bail!("etcd is not healthy after a minute: {}", log.lines().last().unwrap_or_default())
    }

    /// The clients' addresses.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        (0..MEMBERS).map(|index| self.address(index, 20)).collect()
    }

    /// The members' processes.
    pub fn pids(&self) -> Vec<i32> {
        self.children.iter().map(Process::pid).collect()
    }
}

async fn is_healthy(address: SocketAddr) -> Result<bool> {
    let mut stream = tokio::net::TcpStream::connect(address).await?;
    stream.write_all(b"GET /health HTTP/1.1\r\nhost: etcd\r\nconnection: close\r\n\r\n").await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    Ok(answer.contains("\"health\":\"true\""))
}
