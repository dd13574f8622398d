//! Masters in network namespaces, connected by a relay that injects faults.
//!
//! The network is isolated: each namespace has a loopback and a tun device whose other end is the
//! relay, a thread of this process. Packets go nowhere else.

mod namespace;
mod relay;
mod tun;

use std::io;
use std::net::SocketAddr;
use std::process::{Child, Command};
use std::sync::Arc;

use anyhow::{Context, Result};
use rustix::thread::UnshareFlags;

use super::links::{Link, Links};
use super::site::Site;
use namespace::Namespace;
use relay::Relay;

/// The last byte of the clients' address: those of masters are lower.
const CLIENTS: u8 = 100;
const API_PORT: u16 = 6443;
const PEER_PORT: u16 = 2380;

/// The address of master `index`.
fn address(index: usize) -> [u8; 4] {
    [10, 77, 0, u8::try_from(index + 1).expect("a handful of masters")]
}

/// A namespace for each master, and one for a master that joins.
pub struct Network {
    namespaces: Vec<Namespace>,
    links: Arc<Links>,
    _relay: Relay,
}

/// Moves this thread, and all that it starts from now on, into an isolated network namespace, and
/// into a mount namespace, whose mounts end with the last process in it.
///
/// # Errors
/// When the operating system refuses: not root, no namespaces, or a tool is missing. Then the
/// thread stays where it was.
pub fn enter() -> Result<()> {
    let home = Namespace::current()?;
    namespace::unshare(UnshareFlags::NEWNET | UnshareFlags::NEWNS).context("making namespaces")?;
    let made = namespace::run("mount", &["--make-rprivate", "/"])
        .and_then(|()| namespace::run("ip", &["link", "set", "lo", "up"]));
    if made.is_err() {
        // Without loopback the new namespace is of no use.
        home.enter()?;
    }
    made
}

impl Network {
    /// Creates a namespace for each master and one more, and connects them and the clients'
    /// namespace by a relay. Links between masters have the usual conditions unless a fault changes
    /// them.
    ///
    /// # Errors
    /// When the kernel has no tun devices, or `ip` is missing.
    pub fn new(masters: usize, seed: u64, usual: Link) -> Result<Self> {
        let mut namespaces = Vec::new();
        let mut ends = Vec::new();
        for index in 0..=masters {
            let namespace = Namespace::new()?;
            ends.push((address(index), namespace.within(|| tun::open(address(index)))?));
            namespaces.push(namespace);
        }
        let clients = [10, 77, 0, CLIENTS];
        ends.push((clients, tun::open(clients)?));
        let links = Arc::new(Links::new(masters + 1, usual));
        let relay = Relay::start(ends, links.clone(), seed)?;
        Ok(Self { namespaces, links, _relay: relay })
    }
}

impl Site for Network {
    fn api(&self, index: usize) -> SocketAddr {
        (address(index), API_PORT).into()
    }

    fn peer(&self, index: usize) -> SocketAddr {
        (address(index), PEER_PORT).into()
    }

    fn etcd(&self, index: usize) -> SocketAddr {
        (address(index), 2379).into()
    }

    fn spawn(&self, index: Option<usize>, command: &mut Command) -> io::Result<Child> {
        match index {
            Some(index) => {
                self.namespaces[index].within(|| Ok(command.spawn()?)).map_err(io::Error::other)
            }
            None => command.spawn(),
        }
    }

    fn links(&self) -> Option<Arc<Links>> {
        Some(self.links.clone())
    }
}
