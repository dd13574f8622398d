//! The main loop of a node's network. A session begins when the Node has its subnets. It ends when
//! they change or the kernel refuses something, and then a new one begins.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use api_kinds::networking::cidr::IpNet;
use api_kube::{Change, Reflector};
use api_types::View;
use panic_boundary::{Part, contain_future};
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, sleep};
use trireme_rule_planner::{LocalNode, Node, Resource};

use crate::cni::{self, Sandboxes};
use crate::kernel::netlink::{Netlink, Uplink};
use crate::kernel::route_monitor::RouteMonitor;
use crate::kernel::sysctl;
use crate::options::Options;
use crate::problems::Reporter;
use crate::routes::{Routes, pod_mtu};
use crate::state::State;
use crate::watches::Watches;
use crate::{dns, metrics, run_dir, servers};

/// The pause after an error.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// Rules, routes and addresses that another program has changed are back within this.
const REPAIR_PERIOD: Duration = Duration::from_secs(10);

/// Runs one session after the other.
pub async fn supervise(
    options: Options,
    cluster_dns: watch::Sender<Vec<IpAddr>>,
    dns_sockets: Arc<dns::Sockets>,
) {
    loop {
        let session =
            async { Session::open(&options, &cluster_dns).await?.run(&dns_sockets).await };
        let outcome = contain_future(Part::Network, Box::pin(session)).await;
        if let Err(error) = outcome.unwrap_or_else(|panic| Err(panic.into())) {
            tracing::error!("restarting the node's network: {error:#}");
            update_restart_problem(&error);
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// A full `/run` must not stop the node, so a failure is only logged.
pub fn record_restart_problem(problem: &str) {
    if let Err(error) = run_dir::save(run_dir::RESTART_PROBLEM, &problem) {
        tracing::warn!("{error:#}");
    }
}

fn update_restart_problem(error: &anyhow::Error) {
    if run_dir::path(run_dir::RESTART_PROBLEM).exists() {
        record_restart_problem(&format!("{error:#}"));
    }
}

struct Session<'a> {
    options: &'a Options,
    cluster_dns: &'a watch::Sender<Vec<IpAddr>>,
    state: Arc<State>,
    uplink: Uplink,
    /// `None` if another network plugin connects the pods.
    pod_network: Option<(Routes, Arc<Sandboxes>)>,
    monitor: RouteMonitor,
    is_installed: bool,
}

impl<'a> Session<'a> {
    async fn open(
        options: &'a Options,
        cluster_dns: &'a watch::Sender<Vec<IpAddr>>,
    ) -> Result<Self> {
        let flags = &options.flags;
        let state = Arc::new(State::new(LocalNode {
            name: options.node.as_str().into(),
            address: options.address,
            external_addresses: options.external_addresses.clone(),
            subnets: own_subnets(options).await,
            connects_pods: flags.connects_pods(),
            proxies_services: !flags.no_service_proxy,
        }));

        let netlink = Netlink::open()?;
        let uplink = netlink.uplink(options.address).await?;
        let monitor = RouteMonitor::open(uplink.index)?;
        run_dir::make()?;
        sysctl::enable_forwarding(&state.node.families(), &uplink.name)?;

        let mut pod_network = None;
        if state.node.connects_pods {
            let sandboxes =
                Sandboxes::load(state.clone(), netlink.clone(), pod_mtu(flags, &uplink))?;
            let routes = Routes::new(state.clone(), netlink, uplink.clone(), flags).await?;
            pod_network = Some((routes, Arc::new(sandboxes)));
        }
        Ok(Self { options, cluster_dns, state, uplink, pod_network, monitor, is_installed: false })
    }

    async fn run(mut self, dns_sockets: &dns::Sockets) -> Result<()> {
        let mut watches = Watches::new(&self.options.client, self.state.node.connects_pods);
        self.wait_until_listed(&mut watches).await;
        self.update_master_addresses();
        let _servers = self.start_servers(dns_sockets).await?;

        let mut reporter = Reporter::default();
        let mut repairs = interval(REPAIR_PERIOD);
        repairs.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let needs_routes = tokio::select! {
                biased;
                _ = repairs.tick() => {
                    self.repair().await?;
                    true
                }
                changed = watches.feed(&self.state) => {
                    changed.contains(&Resource::Nodes) || changed.contains(&Resource::ServiceCidrs)
                }
            };

            let has_waited = self.wait_until_listed(&mut watches).await;
            let committed = self.state.commit().await;
            if committed.is_ok()
                && let Some(since) = watches.endpoints_changed_at.take()
            {
                for family in self.state.node.families() {
                    metrics::DELAYS.observe([metrics::label(family)], since.elapsed());
                }
            }

            let problems = self.state.dataplane.write().take_problems();
            for problem in problems {
                reporter.report(&self.options.client, &self.options.node, problem);
            }

            if needs_routes || has_waited {
                self.update_routes().await?;
            }
            if let Err(error) = committed.and_then(|()| self.publish()) {
                // The rules in force stay, and so does the DNS.
                tracing::error!("the node's network is out of date: {error:#}");
                update_restart_problem(&error);
                sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Waits until all watched resources are listed. The kernel keeps its rules meanwhile. Returns
    /// whether it had to wait.
    async fn wait_until_listed(&self, watches: &mut Watches) -> bool {
        let was_listed = *self.state.is_listed.borrow();
        while !*self.state.is_listed.borrow() {
            watches.feed(&self.state).await;
        }
        !was_listed
    }

    async fn start_servers(&self, dns_sockets: &dns::Sockets) -> Result<JoinSet<()>> {
        let mut tasks = JoinSet::new();
        dns::start(&self.state, self.options, dns_sockets, &mut tasks).await?;
        if self.state.node.proxies_services {
            servers::start(&self.state, self.options, &self.uplink, &mut tasks).await?;
        }
        tasks.spawn(self.state.clone().delete_unanswered());
        if let Some((_, sandboxes)) = &self.pod_network {
            tasks.spawn(cni::server::listen(sandboxes.clone())?);
        }
        Ok(tasks)
    }

    async fn repair(&mut self) -> Result<()> {
        sysctl::enable_forwarding(&self.state.node.families(), &self.uplink.name)?;
        self.state.check_tables().await;
        self.update_master_addresses();
        if let Some((routes, sandboxes)) = &mut self.pod_network {
            if self.monitor.take_changes() {
                routes.check().await?;
                sandboxes.forget_vanished().await?;
                sandboxes.repair().await?;
            }
            routes.refresh().await;
        }
        Ok(())
    }

    /// The agent learns these addresses from the masters, and saves them for its next start.
    fn update_master_addresses(&self) {
        let known = self.options.client.fallbacks().borrow().clone();
        let addresses = known.iter().filter_map(|master| master.parse::<SocketAddr>().ok());
        let addresses = addresses.map(|address| address.ip()).collect();
        self.state.dataplane.write().set_master_addresses(addresses);
    }

    async fn update_routes(&mut self) -> Result<()> {
        let own = self.state.dataplane.read().cluster().node(&self.options.node).cloned();
        ensure!(
            own.as_ref().is_none_or(|own| own.subnets == self.state.node.subnets),
            "the Node's podCIDRs have changed"
        );

        if let Some((routes, _)) = &mut self.pod_network {
            routes.update().await?;
            if let (Some(encryption), Some(own)) = (&routes.encryption, own) {
                encryption
                    .publish(&self.options.client, &self.options.node, &own.wireguard_key)
                    .await;
            }
        }
        Ok(())
    }

    /// Tells the kubelet where the DNS is, and then the runtime that the network is ready.
    fn publish(&mut self) -> Result<()> {
        let addresses = self.state.dataplane.read().cluster().dns_addresses();
        if addresses.is_empty() {
            return Ok(());
        }

        if *self.cluster_dns.borrow() != addresses {
            run_dir::save(run_dir::CLUSTER_DNS, &addresses)?;
            self.cluster_dns.send_replace(addresses);
        }

        if self.is_installed {
            return Ok(());
        }
        // The first rules have loaded the kernel's module.
        if let Err(error) = sysctl::size_conntrack() {
            tracing::debug!("{error:#}");
        }
        if self.pod_network.is_some() {
            cni::install::install(&self.options.cni_dirs)?;
            tracing::info!(subnets = ?self.state.node.subnets, "the pod network is ready");
        }
        self.is_installed = true;
        Ok(run_dir::unless_missing(std::fs::remove_file(run_dir::path(run_dir::RESTART_PROBLEM)))?)
    }
}

/// Waits until this node's Node has subnets.
async fn own_subnets(options: &Options) -> Vec<IpNet> {
    let path = format!("/api/v1/nodes?fieldSelector=metadata.name%3D{}", options.node);
    let mut node = Reflector::new(&options.client, path);
    loop {
        let found = match node.next().await {
            Change::Replaced(nodes) => nodes.first().map(View::of).and_then(Node::read),
            Change::Applied(node) => Node::read(View::of(&node)),
            Change::Deleted(_) => None,
        };
        if let Some(node) = found {
            return node.subnets;
        }
    }
}
