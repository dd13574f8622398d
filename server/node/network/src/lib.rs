//! A node's network: CNI plugin, routes to other nodes, service proxy, NetworkPolicies, DNS, and
//! load balancers' addresses.
//!
//! `trireme-rule-planner` decides; this crate speaks to the API, the kernel and the sockets. Links,
//! routes and rules outlive the agent, so pods keep their connections while it restarts.

mod clock;
mod cni;
mod dns;
mod encryption;
mod kernel;
mod listen;
mod metrics;
mod options;
mod problems;
mod routes;
mod run_dir;
mod servers;
mod session;
mod state;
pub mod virtual_address;
mod watches;

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::{Context, Result};
use api_kinds::networking::cidr::Family;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub use cni::plugin::run_if_called as run_cni_plugin;
pub use cni::test_pod::TestPod;
use kernel::netlink::Netlink;
use kernel::nft;
pub use options::{Flags, Options};

/// The running network of a node. Dropping it leaves the kernel as it is.
pub struct Network {
    cluster_dns: watch::Receiver<Vec<IpAddr>>,
    dns_sockets: Arc<dns::Sockets>,
    tasks: JoinSet<()>,
}

impl Network {
    /// Checks the machine, and sets the network up as soon as the Node has a subnet.
    ///
    /// # Errors
    /// Without `nft` or the privileges for it, or when the node's address is not this machine's.
    #[inline(never)] // Boxed, to be compiled in this crate alone.
    pub fn start(options: Options) -> BoxFuture<'static, Result<Self>> {
        Box::pin(async move {
            let dns_sockets = Arc::new(dns::Sockets::inherit());
            let hint = "nftables cannot be used: install the package nftables (0.9.8 or newer), and run with CAP_NET_ADMIN";
            nft::check("add table ip trireme").await.context(hint)?;
            Netlink::open()?.uplink(options.address).await?;

            // An earlier agent has saved these addresses, unless this is the first start since the
            // boot.
            let known_dns: Vec<IpAddr> = run_dir::load(run_dir::CLUSTER_DNS)?;
            let is_restart = !known_dns.is_empty();
            if !is_restart || !options.flags.connects_pods() {
                // After a boot, the node must not be ready before its network is.
                cni::install::disable(&options.cni_dirs)?;
            }
            if is_restart {
                session::record_restart_problem("the agent has not loaded its rules yet");
            }

            let (sender, cluster_dns) = watch::channel(known_dns);
            let mut tasks = JoinSet::new();
            tasks.spawn(session::supervise(options, sender, dns_sockets.clone()));
            Ok(Self { cluster_dns, dns_sockets, tasks })
        })
    }

    /// Stops, and leaves the DNS queries that arrive from here on to the next agent.
    pub async fn hand_over(mut self) {
        self.tasks.shutdown().await;
        if let Err(error) = self.dns_sockets.hand_over().await {
            tracing::warn!("cannot keep the DNS socket open, so clients ask again: {error:#}");
        }
    }

    /// A function that returns the current addresses of the cluster's DNS.
    pub fn cluster_dns(&self) -> Box<dyn Fn() -> Vec<IpAddr> + Send + Sync> {
        let addresses = self.cluster_dns.clone();
        Box::new(move || addresses.borrow().clone())
    }
}

/// Why the restarted agent of this machine has not loaded its rules or started its DNS server. Its
/// Node stays Ready meanwhile, because the earlier rules still serve the pods.
///
/// # Errors
/// When the agent's record cannot be read.
pub fn restart_problem() -> Result<Option<String>> {
    run_dir::load(run_dir::RESTART_PROBLEM)
}

/// Removes the tables, links, routes and files of an agent that has stopped, and nothing else.
///
/// # Errors
/// When the kernel refuses.
pub async fn clean_up(cni_dirs: &(PathBuf, PathBuf)) -> Result<()> {
    let netlink = Netlink::open()?;
    cni::install::remove(cni_dirs)?;
    cni::remove_links(&netlink).await?;
    routes::remove_all(&netlink).await?;
    nft::apply(&[Family::V4, Family::V6].map(trireme_rule_planner::deletion_script).concat())
        .await?;

    // Inheriting the DNS sockets ends the processes that hold them.
    drop(dns::Sockets::inherit());
    run_dir::remove()
}
