//! The DNS server's UDP sockets, which outlive a restart of the agent. Queries wait in them for the
//! next agent.
//!
//! An agent that stops leaves each socket to a holder: a `sleep` that has it as standard input. The
//! next agent copies it from there. systemd's descriptor store has no time limit, so it would
//! keep the port forever from a program that does not take the socket. Where the hand-over fails,
//! `dns_refusals.nft` makes resolvers ask again.

use std::collections::BTreeMap;
use std::fs;
use std::net::{SocketAddr, UdpSocket};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use parking_lot::Mutex;
use rustix::process::{
    Pid, PidfdFlags, PidfdGetfdFlags, Signal, kill_process, pidfd_getfd, pidfd_open,
};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::run_dir;

/// How long a holder lives. After this time resolvers ask again anyway.
const HOLD_S: &str = "5";
/// How long a stopping agent waits for forwarded queries. New queries wait meanwhile.
const DRAIN_LIMIT: Duration = Duration::from_millis(500);

/// Delays the hand-over until it is dropped.
pub type InUse = watch::Receiver<()>;

/// The open sockets, by their addresses.
#[derive(Default)]
pub struct Sockets {
    open: Mutex<BTreeMap<SocketAddr, UdpSocket>>,
    users: watch::Sender<()>,
}

impl Sockets {
    /// Takes the sockets that the previous agent has left, and ends their holders.
    pub fn inherit() -> Self {
        let sockets = Self::default();
        let holders: Vec<Holder> = run_dir::load(run_dir::DNS_HOLDERS).unwrap_or_default();
        for holder in holders.into_iter().filter(Holder::is_alive) {
            match holder.take() {
                Ok(socket) => {
                    sockets.open.lock().insert(holder.address, socket);
                }
                Err(error) => {
                    tracing::warn!(
                        "cannot take over the DNS socket, so waiting clients ask again: {error:#}"
                    )
                }
            }
        }
        sockets
    }

    /// The socket at an address. It stays open between sessions.
    pub fn bind(&self, address: SocketAddr) -> Result<(tokio::net::UdpSocket, InUse)> {
        let mut open = self.open.lock();
        let socket = match open.remove(&address) {
            Some(socket) => socket,
            None => UdpSocket::bind(address)?,
        };
        socket.set_nonblocking(true)?;
        open.insert(address, socket.try_clone()?);
        Ok((socket.try_into()?, self.users.subscribe()))
    }

    /// Closes the sockets at all other addresses.
    pub fn retain(&self, addresses: &[SocketAddr]) {
        self.open.lock().retain(|address, _| addresses.contains(address));
    }

    /// Waits for the responses to the queries that were read, and leaves the sockets to holders.
    pub async fn hand_over(&self) -> Result<()> {
        let _ = tokio::time::timeout(DRAIN_LIMIT, self.users.closed()).await;
        let open = std::mem::take(&mut *self.open.lock());
        if open.is_empty() {
            return Ok(());
        }
        let holders = open.into_values().map(Holder::spawn).collect::<Result<Vec<_>>>()?;
        run_dir::save(run_dir::DNS_HOLDERS, &holders)
    }
}

/// A process that keeps a socket open.
#[derive(Serialize, Deserialize)]
struct Holder {
    pid: i32,
    address: SocketAddr,
    /// The socket's inode, which tells the holder from a later process with the same pid.
    inode: u64,
}

impl Holder {
    fn spawn(socket: UdpSocket) -> Result<Self> {
        let address = socket.local_addr()?;
        let inode = rustix::fs::fstat(&socket)?.st_ino;
        let mut sleep = Command::new("sleep");
        sleep.arg(HOLD_S).stdin(OwnedFd::from(socket)).stdout(Stdio::null()).stderr(Stdio::null());
        let pid = sleep.spawn().context("starting sleep")?.id().try_into()?;
        Ok(Self { pid, address, inode })
    }

    fn is_alive(&self) -> bool {
        let input = fs::metadata(format!("/proc/{}/fd/0", self.pid));
        input.is_ok_and(|input| input.file_type().is_socket() && input.ino() == self.inode)
    }

    /// Copies the socket, which needs Linux 5.6. The holder ends in any case, so that the port is
    /// free.
    fn take(&self) -> Result<UdpSocket> {
        let pid = Pid::from_raw(self.pid).context("invalid process id")?;
        let socket = pidfd_open(pid, PidfdFlags::empty())
            .and_then(|process| pidfd_getfd(process, 0, PidfdGetfdFlags::empty()));
        let _ = kill_process(pid, Signal::KILL);
        Ok(socket?.into())
    }
}
