//! A node's part in load balancers: answers to their health checks, and the election of the node
//! that announces an address.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use api_kinds::networking::cidr::Family;
use xxhash_rust::xxh3::xxh3_64;

use crate::cluster::Cluster;
use crate::objects::Name;

/// The Services that have a `healthCheckNodePort`, by that port.
pub fn health_checks(cluster: &Cluster) -> BTreeMap<u16, Name> {
    cluster
        .balanced
        .iter()
        .filter_map(|name| Some((cluster.services[name].health_check_port?, name.clone())))
        .collect()
}

/// How many ready endpoints a Service has on a node.
pub fn local_endpoints(cluster: &Cluster, service: &Name, node: &str) -> usize {
    let local =
        cluster.endpoints(service).filter(|endpoint| endpoint.is_ready && endpoint.node == node);
    local.map(|endpoint| endpoint.address).collect::<BTreeSet<_>>().len()
}

/// The addresses that a node may announce, each with the nodes that come before it, best first. It
/// announces an address while none of these answers. All nodes compute the same order (rendezvous
/// hashing), so the election needs no master.
pub fn candidacies(cluster: &Cluster, own_name: &str) -> BTreeMap<Ipv4Addr, Vec<IpAddr>> {
    // The Services that need an endpoint on the announcing node. Several may share an address.
    let mut local_services = BTreeMap::<_, Vec<_>>::new();
    for name in &cluster.balanced {
        let service = &cluster.services[name];
        if service.is_announced
            && let Some(IpAddr::V4(address)) = service.balancer_ips.first()
        {
            local_services
                .entry(address)
                .or_default()
                .extend(service.external_local.then_some(name));
        }
    }

    let mut all = BTreeMap::new();
    for (address, services) in local_services {
        let mut nodes: Vec<_> =
            cluster.nodes().filter(|(_, node)| node.takes_external_traffic).collect();
        nodes.sort_by_cached_key(|(node, _)| {
            let unserved = services.iter().filter(|name| local_endpoints(cluster, name, node) == 0);
            (unserved.count(), xxh3_64(format!("{address} {node}").as_bytes()))
        });

        if let Some(rank) = nodes.iter().position(|(node, _)| *node == own_name) {
            let better = nodes[..rank].iter().filter_map(|(_, node)| node.address(Family::V4));
            all.insert(*address, better.collect());
        }
    }
    all
}
