//! The rules that follow from nodes, address ranges and this node's sandboxes.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use api_kinds::networking::CLUSTER_PORTS;
use api_kinds::networking::cidr::{Family, IpNet};

use super::balancer::{Frontend, Group};
use super::inputs::Inputs;
use super::ruleset::Entries;
use super::table::port_range;
use crate::attachment::HostPort;
use crate::local_node::{API_RELAY_PORT, DNS_PORT};
use crate::objects::Name;

/// This many addresses of the node's subnet are in `hairpin` from the start: all of the usual
/// subnet. Then most pods start without a transaction, and those of another network plugin reach
/// themselves too.
const PREPARED_ADDRESSES: usize = 256;

pub(super) fn entries(inputs: &Inputs<'_>) -> Entries {
    let Inputs { node, cluster, .. } = inputs;
    let mut entries = Entries::default();

    add_ranges(&mut entries, "local-pods", node.subnets.iter().copied());
    if node.proxies_services {
        add_ranges(&mut entries, "service-ranges", cluster.service_ranges());
    }
    if node.connects_pods {
        add_ranges(&mut entries, "pods", cluster.pod_subnets());
        add_ranges(&mut entries, "masqueraded", node.subnets.iter().copied());
        entries.chain(Family::of(node.address), "from-stranger", &["drop".to_owned()]);
        for address in cluster.nodes().flat_map(|(_, node)| &node.addresses) {
            entries.member(Family::of(*address), "tunnel-ends", address);
        }
    }

    for address in node.server_addresses() {
        for port in [DNS_PORT, API_RELAY_PORT] {
            entries.member(Family::of(address), "agent-ports", format_args!("{address} . {port}"));
        }
    }

    add_machines(&mut entries, inputs);

    let attached = inputs.attachments.iter().flat_map(|attachment| &attachment.addresses).copied();
    let prepared = node.subnets.iter().flat_map(|subnet| subnet.hosts().take(PREPARED_ADDRESSES));
    for address in attached.chain(prepared) {
        entries.member(Family::of(address), "hairpin", format_args!("{address} . {address}"));
    }
    entries
}

/// Keeps Services away from the cluster's own ports at the addresses of its machines.
fn add_machines(entries: &mut Entries, inputs: &Inputs<'_>) {
    for family in inputs.node.families() {
        for ports in CLUSTER_PORTS {
            entries.member(family, "cluster-ports", port_range(*ports.start(), *ports.end()));
        }
    }

    let cluster = inputs.cluster;
    let api_service = Name::api_service();
    let nodes =
        cluster.nodes().flat_map(|(_, node)| node.addresses.iter().chain(&node.external_addresses));
    let serving = cluster.endpoints(&api_service).map(|endpoint| &endpoint.address);
    for address in nodes.chain(serving).chain(inputs.master_addresses) {
        entries.member(Family::of(*address), "machines", address);
    }
}

fn add_ranges(entries: &mut Entries, set: &str, ranges: impl Iterator<Item = IpNet>) {
    for range in outermost(ranges.collect()) {
        entries.member(Family::of(range.addr()), set, range);
    }
}

/// Ranges without those that lie in another: the kernel refuses intervals that overlap.
pub(super) fn outermost(mut ranges: Vec<IpNet>) -> Vec<IpNet> {
    ranges.sort();
    ranges.dedup_by(|later, earlier| earlier.contains(&*later));
    ranges
}

pub(super) fn host_ports(inputs: &Inputs<'_>) -> Vec<Group> {
    let mut groups = Vec::new();
    for attachment in inputs.attachments {
        for port in &attachment.host_ports {
            groups.extend(attachment.addresses.iter().filter_map(|pod| host_port(port, *pod)));
        }
    }
    groups
}

fn host_port(port: &HostPort, pod: IpAddr) -> Option<Group> {
    let frontend = match port.address {
        Some(address) if Family::of(address) != Family::of(pod) => return None,
        Some(address) if !address.is_unspecified() => {
            Frontend::new("host-ips", Some(address), port.port)
        }
        _ => Frontend::new("host-ports", None, port.port),
    };
    let endpoints = BTreeSet::from([SocketAddr::new(pod, port.container_port)]);
    Some(Group {
        family: Family::of(pod),
        protocol: port.protocol,
        port: port.port,
        is_local: true,
        affinity_s: None,
        frontends: vec![frontend],
        serving: endpoints.clone(),
        endpoints,
    })
}
