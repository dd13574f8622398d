//! The cluster's DNS records, as Kubernetes' specification of DNS-based service discovery defines
//! them, and the nodes' names, as k3s serves them.
//!
//! Names are in lower case, and relative to the cluster's domain: `web.default.svc`.

use std::collections::BTreeSet;
use std::net::IpAddr;

use crate::cluster::{Cluster, in_namespace};
use crate::objects::{Endpoint, Name, Port, Service};

/// The version of the specification.
const SCHEMA_VERSION: &str = "1.1.0";

/// The most SRV records of one name. A Service has one for each port and endpoint, and no DNS
/// message has room for more.
const SRV_RECORDS_MAX: usize = 4096;

/// The data of a record.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Record {
    /// A or AAAA.
    Address(IpAddr),
    /// SRV: a port at a name.
    Service(u16, String),
    /// PTR.
    Pointer(String),
    /// PTR, with a node's name, which is absolute.
    NodePointer(String),
    /// CNAME, with a name that is absolute.
    Alias(String),
    /// TXT.
    Text(&'static str),
}

/// The records of a name, of all types; `None` when the name does not exist.
pub fn lookup(cluster: &Cluster, name: &str) -> Option<BTreeSet<Record>> {
    match name.split('.').collect::<Vec<_>>()[..] {
        ["" | "svc" | "pod"] | [_, "pod"] => Some(BTreeSet::new()),
        ["dns-version"] => Some([Record::Text(SCHEMA_VERSION)].into()),
        [dashed, _, "pod"] => {
            let address = [".", ":"]
                .iter()
                .find_map(|separator| dashed.replace('-', separator).parse().ok())?;
            Some([Record::Address(address)].into())
        }
        // A namespace's name has no records, and exists while the namespace has a Service.
        [namespace, "svc"] => {
            in_namespace(&cluster.services, namespace).next().map(|_| BTreeSet::new())
        }
        [ref below @ .., service, namespace, "svc"] => {
            let name = Name::new(namespace, service);
            let records = service_records(cluster, &name, cluster.services.get(&name)?, below);
            (!records.is_empty()).then_some(records)
        }
        _ => None,
    }
}

/// The records of a Service's name, or of the name that has the labels `below` in front of it.
fn service_records(
    cluster: &Cluster,
    name: &Name,
    service: &Service,
    below: &[&str],
) -> BTreeSet<Record> {
    let ready = cluster.endpoints(name).filter(|endpoint| endpoint.is_ready);
    let address = |endpoint: &Endpoint| Record::Address(endpoint.address);
    let all_ports = || srv_records(cluster, name, service, |_| true);
    match (below, &service.external_name) {
        ([], Some(target)) => [Record::Alias(target.trim_end_matches('.').to_owned())].into(),
        ([], None) if service.cluster_ips.is_empty() => {
            ready.map(address).chain(all_ports()).collect()
        }
        ([], None) => {
            service.cluster_ips.iter().copied().map(Record::Address).chain(all_ports()).collect()
        }
        ([host], None) => {
            ready.filter(|endpoint| host_label(endpoint) == *host).map(address).collect()
        }
        ([port_name, protocol], None) => srv_records(cluster, name, service, |port| {
            format!("_{}", port.name) == *port_name && format!("_{}", port.protocol) == *protocol
        }),
        _ => BTreeSet::new(),
    }
}

/// The SRV records of some ports. A headless Service takes its ports from its slices, whether or
/// not the Service lists them.
fn srv_records(
    cluster: &Cluster,
    name: &Name,
    service: &Service,
    is_asked: impl Fn(&Port) -> bool,
) -> BTreeSet<Record> {
    if !service.cluster_ips.is_empty() {
        let ports = service.ports.iter().filter(|port| is_asked(port));
        return ports
            .map(|port| Record::Service(port.number, service_name(name)))
            .take(SRV_RECORDS_MAX)
            .collect();
    }

    let ports =
        cluster.slices_of(name).flat_map(|slice| slice.ports.iter().map(move |port| (slice, port)));
    let records = ports.filter(|(_, port)| is_asked(port)).flat_map(|(slice, port)| {
        let ready = slice.endpoints.iter().filter(|endpoint| endpoint.is_ready);
        ready.map(|endpoint| Record::Service(port.number, endpoint_name(name, endpoint)))
    });
    records.take(SRV_RECORDS_MAX).collect()
}

/// The internal addresses of the node with an absolute name; `None` when no node has it. The host
/// name in a Node's status does not count: the node could put any name there.
pub fn node_addresses(cluster: &Cluster, name: &str) -> Option<BTreeSet<Record>> {
    let addresses = &cluster.node(name)?.addresses;
    (!addresses.is_empty()).then(|| addresses.iter().copied().map(Record::Address).collect())
}

/// The PTR records of an address; `None` when it is not the cluster's.
pub fn reverse(cluster: &Cluster, address: IpAddr) -> Option<BTreeSet<Record>> {
    let mut records = BTreeSet::new();
    for name in cluster.services_at(address) {
        if cluster.services.get(name).is_some_and(|service| service.cluster_ips.contains(&address))
        {
            return Some([Record::Pointer(service_name(name))].into());
        }
        let ready = cluster
            .endpoints(name)
            .filter(|endpoint| endpoint.is_ready && endpoint.address == address);
        records.extend(ready.map(|endpoint| Record::Pointer(endpoint_name(name, endpoint))));
    }

    if records.is_empty() {
        let owners = cluster.nodes().filter(|(_, node)| node.addresses.contains(&address));
        records.extend(owners.map(|(name, _)| Record::NodePointer(name.to_owned())));
    }

    let mut ranges = cluster.service_ranges().chain(cluster.pod_subnets());
    (!records.is_empty() || ranges.any(|range| range.contains(&address))).then_some(records)
}

fn service_name(service: &Name) -> String {
    format!("{}.{}.svc", service.name, service.namespace)
}

fn endpoint_name(service: &Name, endpoint: &Endpoint) -> String {
    format!("{}.{}", host_label(endpoint), service_name(service))
}

fn host_label(endpoint: &Endpoint) -> String {
    match &*endpoint.hostname {
        "" => endpoint.address.to_string().replace(['.', ':'], "-"),
        hostname => hostname.to_owned(),
    }
}
