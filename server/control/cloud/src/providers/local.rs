//! Load balancers without a cloud: an address from a pool that a node announces, or the addresses
//! of the nodes themselves.
//!
//! The Services' statuses are the record of what is taken.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::RangeInclusive;
use std::str::FromStr;

use api_kinds::networking::CLUSTER_PORTS;
use api_kinds::networking::cidr::{ANNOUNCED_CONDITION, Family, IpNet};
use api_kinds::pod::POD;
use api_types::View;
use api_types::core::{
    ContainerPort, LoadBalancerIngress, Node, Pod, Protocol, Service, ServicePort, ServiceSpec,
};
use tonic::{Result, Status, async_trait};

use crate::cluster::{BALANCED_SERVICES, Cluster, MACHINES, Selection};
use crate::provider::load_balancer_status::Delivery;
use crate::provider::{LoadBalancer, LoadBalancerStatus, Port, Provider};

/// The ports that no load balancer may take from the machines, beside [`CLUSTER_PORTS`]: ssh and
/// node ports.
const RESERVED_PORTS: [RangeInclusive<u16>; 2] = [22..=22, 30000..=32767];

/// Annotation of a Service: with `true`, it serves on the masters' virtual address too.
const VIRTUAL_ADDRESS: &str = "trireme.io/virtual-address";
/// Annotation of a Node with `--node-external-ip`. An external address from another source opens no
/// port.
const SERVES_EXTERNAL_IPS: &str = "trireme.io/serves-external-ips";

static HOST_PORT_PODS: Selection = Selection { kind: &POD, words: &["hostPort"] };

/// A part of the pool: an IPv4 address, `FIRST-LAST`, or the hosts of a CIDR.
#[derive(Clone, Debug)]
pub struct AddressRange(RangeInclusive<Ipv4Addr>);

impl FromStr for AddressRange {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        let ends = match text.parse() {
            Ok(IpNet::V4(range)) => range.hosts().next().zip(range.hosts().next_back()),
            _ => first.parse().ok().zip(last.parse().ok()),
        };
        let range = ends.map(|(first, last)| first..=last).filter(|range| !range.is_empty());
        range
            .map(Self)
            .ok_or("expected IPv4 addresses, as 192.0.2.200-192.0.2.250 or 192.0.2.192/26")
    }
}

pub struct Local {
    pub cluster: Cluster,
    pub pool: Vec<AddressRange>,
    pub virtual_address: Option<Ipv4Addr>,
}

#[async_trait]
impl Provider for Local {
    fn has_resources(&self) -> bool {
        false
    }

    async fn ensure_load_balancer(&self, balancer: LoadBalancer) -> Result<LoadBalancerStatus> {
        if balancer.nodes.is_empty() {
            return Err(Status::unimplemented("no node runs containers"));
        }
        let services = self.cluster.list::<Service>(BALANCED_SERVICES, "").into_iter();
        let (own, others): (Vec<_>, Vec<_>) =
            services.partition(|service| service.metadata().uid() == balancer.uid);

        let mut ips = Vec::new();
        let wants_virtual =
            balancer.annotations.get(VIRTUAL_ADDRESS).is_some_and(|value| value == "true");
        if wants_virtual && has_family(&balancer, Family::V4) {
            ips.extend(self.virtual_address.map(|address| address.to_string()));
        }
        let delivery = if ips.is_empty() && !self.pool.is_empty() {
            ips.push(self.pool_address(&balancer, &own, &others)?.to_string());
            Delivery::Announced
        } else {
            let free =
                free_nodes(&balancer, &own, &others, &self.cluster.list(HOST_PORT_PODS, ""))?;
            let mut nodes = self.cluster.list::<Node>(MACHINES, "");
            nodes.retain(|node| free.contains(node.metadata().name()));
            ips.extend(nodes.iter().flat_map(|node| published_addresses(&balancer, node)));
            Delivery::Routed
        };

        // Nodes behind one router share their external address.
        let mut seen = BTreeSet::new();
        ips.retain(|ip| seen.insert(ip.clone()));
        Ok(LoadBalancerStatus { ips, hostnames: Vec::new(), delivery: delivery.into() })
    }
}

impl Local {
    /// The requested address, else the one that the Service has, else the first free one.
    fn pool_address(
        &self,
        balancer: &LoadBalancer,
        own: &[Service],
        others: &[Service],
    ) -> Result<Ipv4Addr> {
        if !has_family(balancer, Family::V4) {
            return Err(Status::failed_precondition(
                "--load-balancer-pool has IPv4 addresses only",
            ));
        }

        let held = |services: &[Service]| -> BTreeSet<Ipv4Addr> {
            services.iter().flat_map(ingress).filter_map(|point| point.ip().parse().ok()).collect()
        };
        let taken = held(others);
        let is_free = |ip: &Ipv4Addr| {
            !taken.contains(ip) && self.pool.iter().any(|range| range.0.contains(ip))
        };

        let requested = &balancer.requested_ip;
        if !requested.is_empty() {
            let refusal = || {
                Status::failed_precondition(format!(
                    "{requested} is not a free address of --load-balancer-pool"
                ))
            };
            return requested.parse().ok().filter(is_free).ok_or_else(refusal);
        }
        let mut candidates =
            held(own).into_iter().chain(self.pool.iter().flat_map(|range| range.0.clone()));
        candidates
            .find(is_free)
            .ok_or_else(|| Status::resource_exhausted("--load-balancer-pool has no free address"))
    }
}

/// The nodes on which no other Service, and no pod but the Service's own, has one of its ports.
fn free_nodes<'a>(
    balancer: &'a LoadBalancer,
    own: &[Service],
    others: &[Service],
    pods: &[Pod],
) -> Result<BTreeSet<&'a str>> {
    for port in &balancer.ports {
        if let Some(holder) = holder(port, others) {
            let Port { port, protocol, .. } = port;
            let message = format!(
                "port {port}/{protocol} of the nodes belongs to {holder}: see --load-balancer-pool"
            );
            return Err(Status::failed_precondition(message));
        }
    }

    let rivals = pods.iter().filter(|pod| {
        has_host_port(pod, balancer) && !own.iter().any(|service| selects(service, pod))
    });
    let taken: BTreeSet<_> = rivals.map(|pod| pod.spec().node_name()).collect();
    let free: BTreeSet<_> = balancer
        .nodes
        .iter()
        .map(|node| &*node.name)
        .filter(|name| !taken.contains(*name))
        .collect();
    if free.is_empty() {
        return Err(Status::failed_precondition(
            "on every node, a pod uses one of its ports as a hostPort: see --load-balancer-pool",
        ));
    }
    Ok(free)
}

/// An external address hides the internal one of its family, which must not reach the public DNS.
/// The node serves on both.
fn published_addresses(balancer: &LoadBalancer, node: &Node) -> Vec<String> {
    let of_type = |kind: &str| -> Vec<IpAddr> {
        let addresses = node.status().addresses().iter().filter(|entry| entry.type_() == kind);
        addresses.filter_map(|entry| entry.address().parse().ok()).collect()
    };
    let mut ips = of_type("InternalIP");
    if node.metadata().annotations().contains_key(SERVES_EXTERNAL_IPS) {
        let external = of_type("ExternalIP");
        ips.retain(|internal| external.iter().all(|ip| ip.is_ipv4() != internal.is_ipv4()));
        ips.extend(external);
    }
    ips.iter()
        .filter(|ip| has_family(balancer, Family::of(**ip)))
        .map(ToString::to_string)
        .collect()
}

fn is_same_port(port: &Port, number: Option<i64>, protocol: Option<Protocol>) -> bool {
    number == Some(port.port.into())
        && protocol.is_some_and(|protocol| protocol.as_str() == port.protocol)
}

fn has_host_port(pod: &Pod, balancer: &LoadBalancer) -> bool {
    let containers = pod.spec().init_containers().iter().chain(pod.spec().containers());
    let is_balanced = |own: &ContainerPort| {
        balancer.ports.iter().any(|port| is_same_port(port, own.host_port(), own.protocol()))
    };
    !pod.status().is_finished()
        && containers.flat_map(|container| container.ports()).any(is_balanced)
}

fn selects(service: &Service, pod: &Pod) -> bool {
    let selector = service.spec().selector();
    service.metadata().namespace() == pod.metadata().namespace()
        && !selector.is_empty()
        && selector.iter().all(|(key, value)| pod.metadata().labels().get(key) == Some(value))
}

/// Who holds a port on the nodes' addresses, in words for a message.
fn holder(port: &Port, services: &[Service]) -> Option<String> {
    let mut reserved = RESERVED_PORTS.iter().chain(&CLUSTER_PORTS);
    if u16::try_from(port.port).is_ok_and(|port| reserved.any(|range| range.contains(&port))) {
        return Some("the machines".to_owned());
    }
    let is_same = |other: &ServicePort| is_same_port(port, other.port(), other.protocol());
    let mut served = services.iter().filter(|service| {
        !ingress(service).is_empty()
            && !service.spec().has(ServiceSpec::LOAD_BALANCER_CLASS)
            && !service.status().conditions().is_true(ANNOUNCED_CONDITION)
    });
    let metadata = served.find(|service| service.spec().ports().iter().any(is_same))?.metadata();
    Some(format!("the Service {}/{}", metadata.namespace(), metadata.name()))
}

fn has_family(balancer: &LoadBalancer, family: Family) -> bool {
    balancer.ip_families.iter().any(|name| name == family.name())
}

fn ingress(service: &Service) -> &[LoadBalancerIngress] {
    service.status().load_balancer().ingress()
}
