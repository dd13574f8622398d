//! Routes to the pods of other nodes, and the VXLAN tunnel.
//!
//! Nothing is learned or flooded: the MAC address of a tunnel's end follows from its node's address, so the Node objects say all.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use anyhow::{Context, Result};
use api_kinds::networking::cidr::{Family, IpNet, overlap};
use rtnetlink::LinkVxlan;
use server_dataplane::{Node, VXLAN_PORT, gateway};

use crate::kernel::netlink::{Netlink, Route, Uplink, mac_of};
use crate::options::{Flags, PodNetwork};
use crate::state::State;

/// The tunnel's link. It also holds the node's address in its pods' subnet.
const TUNNEL: &str = "trireme0";
/// Not 1, which flannel uses on the same port.
const VNI: u32 = 84;
/// Jumbo frames. A node on the loopback has more than a tunnel can.
const MTU_MAX: u32 = 9000;

/// The way to a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hop {
    /// To a node on the same link.
    Direct(IpAddr),
    /// Through the tunnel to a node.
    Tunnel(IpAddr),
    /// Cluster IPs. Rules translate them, but the node's programs need some route first.
    Translated,
}

pub struct Routes {
    state: Arc<State>,
    netlink: Netlink,
    uplink: Uplink,
    mode: PodNetwork,
    tunnel: u32,
    installed: BTreeMap<IpNet, Hop>,
}

impl Routes {
    pub async fn new(state: Arc<State>, netlink: Netlink, uplink: Uplink, flags: &Flags) -> Result<Self> {
        let tunnel = ensure_tunnel(&netlink, state.node.address).await?;
        netlink.set_up(tunnel, Some(tunnel_mtu(&uplink).min(pod_mtu(flags, &uplink)))).await?;
        for subnet in &state.node.subnets {
            netlink.add_address(tunnel, gateway(*subnet)).await?;
        }
        Ok(Self { state, netlink, uplink, mode: flags.pod_network, tunnel, installed: BTreeMap::new() })
    }

    /// Compares with the kernel: removes routes that an earlier agent has left, and forgets those that are gone.
    pub async fn check(&mut self) -> Result<()> {
        self.netlink.set_up(self.tunnel, None).await.context(TUNNEL)?;
        let (present, wanted) = (self.netlink.cluster_routes().await?, self.wanted());
        self.installed.retain(|range, _| present.contains(range));
        for range in present.into_iter().filter(|range| !wanted.contains_key(range)) {
            self.netlink.delete_cluster_route(range).await?;
        }
        Ok(())
    }

    /// A route that the kernel refuses keeps no other one out, and is tried again the next time.
    pub async fn update(&mut self) {
        let wanted = self.wanted();
        let outdated: Vec<_> = self.installed.extract_if(.., |range, hop| wanted.get(range) != Some(hop)).collect();
        for (range, hop) in outdated {
            if let Err(error) = self.remove(range, hop).await {
                tracing::debug!(%range, "a route cannot be removed: {error:#}");
            }
        }
        for (range, hop) in wanted {
            if self.installed.insert(range, hop).is_none()
                && let Err(error) = self.add(range, hop).await
            {
                tracing::warn!(%range, ?hop, "a route cannot be added: {error:#}");
                self.installed.remove(&range);
            }
        }
    }

    fn wanted(&self) -> BTreeMap<IpNet, Hop> {
        let (own, dataplane) = (&self.state.node, self.state.dataplane.read());
        let mut wanted: BTreeMap<_, _> = dataplane.cluster().service_ranges().map(|it| (it, Hop::Translated)).collect();
        for (_, node) in dataplane.cluster().nodes() {
            wanted.extend(node.subnets.iter().filter_map(|subnet| Some((*subnet, self.hop(node, *subnet)?))));
        }
        let families = own.families();
        // No object may cut the node off from its pods or its link.
        let is_own = |range| own.subnets.iter().chain([&self.uplink.network]).any(|own| overlap(*own, range));
        wanted.retain(|range, _| families.contains(&Family::of(range.addr())) && !is_own(*range));
        wanted
    }

    fn hop(&self, node: &Node, subnet: IpNet) -> Option<Hop> {
        let family = Family::of(self.state.node.address);
        let address = node.address(family)?;
        let is_neighbour = self.uplink.network.contains(&address) && Family::of(subnet.addr()) == family;
        match self.mode {
            PodNetwork::HostGw if is_neighbour => Some(Hop::Direct(address)),
            PodNetwork::HostGw | PodNetwork::Vxlan => Some(Hop::Tunnel(address)),
            PodNetwork::Routed | PodNetwork::None => None,
        }
    }

    async fn add(&self, to: IpNet, hop: Hop) -> Result<()> {
        let route = match hop {
            Hop::Direct(node) => Route { to, link: self.uplink.index, via: Some(node) },
            Hop::Translated => Route { to, link: self.tunnel, via: None },
            Hop::Tunnel(node) => {
                self.netlink.neighbour(self.tunnel, gateway(to), mac_of(node)).execute().await?;
                self.netlink.tunnel_end(self.tunnel, node).execute().await?;
                Route { to, link: self.tunnel, via: Some(gateway(to)) }
            }
        };
        self.netlink.add_cluster_route(route).await
    }

    async fn remove(&self, range: IpNet, hop: Hop) -> Result<()> {
        self.netlink.delete_cluster_route(range).await?;
        let Hop::Tunnel(node) = hop else { return Ok(()) };
        self.netlink.delete_neighbour(self.netlink.neighbour(self.tunnel, gateway(range), mac_of(node))).await?;
        if !self.installed.values().any(|other| *other == hop) {
            self.netlink.delete_neighbour(self.netlink.tunnel_end(self.tunnel, node)).await?;
        }
        Ok(())
    }
}

/// The index of the tunnel's link. It is made when it is missing, or was made for another address.
async fn ensure_tunnel(netlink: &Netlink, address: IpAddr) -> Result<u32> {
    if let Some(link) = netlink.link(TUNNEL).await?.filter(|link| link.mac == mac_of(address)) {
        return Ok(link.index);
    }
    netlink.delete_link(TUNNEL).await?;
    let link = LinkVxlan::new(TUNNEL, VNI).port(VXLAN_PORT).learning(false).address(mac_of(address).to_vec());
    let link = match address {
        IpAddr::V4(address) => link.local(address),
        IpAddr::V6(address) => link.local6(address),
    };
    netlink.add_link(link.build()).await.context("making a VXLAN link, which needs the kernel module vxlan")?;
    netlink.index(TUNNEL).await
}

fn tunnel_mtu(uplink: &Uplink) -> u32 {
    // IP, UDP, VXLAN, and the inner Ethernet header.
    let headers = if uplink.network.addr().is_ipv4() { 50 } else { 70 };
    uplink.mtu.min(MTU_MAX).saturating_sub(headers)
}

pub fn pod_mtu(flags: &Flags, uplink: &Uplink) -> u32 {
    flags.pod_mtu.unwrap_or(if flags.pod_network == PodNetwork::Vxlan {
        tunnel_mtu(uplink)
    } else {
        uplink.mtu.min(MTU_MAX)
    })
}

pub async fn remove_all(netlink: &Netlink) -> Result<()> {
    for range in netlink.cluster_routes().await? {
        netlink.delete_cluster_route(range).await?;
    }
    netlink.delete_link(TUNNEL).await
}
