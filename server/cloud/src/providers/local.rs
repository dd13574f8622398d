//! Load balancers without a cloud: an address from a pool that a node announces, or the addresses of the nodes themselves.
//!
//! The Services' statuses are the record of what is taken.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::ops::RangeInclusive;
use std::str::FromStr;

use api_json::Value;
use api_kinds::networking::cidr::{Family, IpNet};
use api_kinds::path::{entries, items, text};
use api_kinds::pod::POD;
use tonic::{Result, Status, async_trait};

use crate::cluster::{BALANCED_SERVICES, Cluster, Selection};
use crate::provider::load_balancer_status::Delivery;
use crate::provider::{LoadBalancer, LoadBalancerStatus, Port, Provider};

/// The ports that no Service may take from the machines: ssh, masters', the tunnel, agents', and node ports.
const RESERVED_PORTS: [RangeInclusive<u32>; 6] =
    [22..=22, 2379..=2380, 6440..=6449, 8472..=8472, 10250..=10256, 30000..=32767];

static HOST_PORT_PODS: Selection = Selection(&POD, &["hostPort"]);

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
        range.map(Self).ok_or("expected IPv4 addresses, as 192.0.2.200-192.0.2.250 or 192.0.2.192/26")
    }
}

pub struct Local {
    pub cluster: Cluster,
    pub pool: Vec<AddressRange>,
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
        let services = self.cluster.list(BALANCED_SERVICES, "").into_iter();
        let (own, others): (Vec<_>, Vec<_>) = services.partition(|service| service["metadata"]["uid"] == *balancer.uid);
        let (ips, delivery) = match self.pool.is_empty() {
            true => {
                (node_addresses(&balancer, &own, &others, &self.cluster.list(HOST_PORT_PODS, ""))?, Delivery::Routed)
            }
            false => (vec![self.pool_address(&balancer, &own, &others)?.to_string()], Delivery::Announced),
        };
        Ok(LoadBalancerStatus { ips, hostnames: Vec::new(), delivery: delivery.into() })
    }
}

impl Local {
    fn pool_address(&self, balancer: &LoadBalancer, own: &[Value], others: &[Value]) -> Result<Ipv4Addr> {
        if !has_family(balancer, Family::V4) {
            return Err(Status::failed_precondition("--load-balancer-pool has IPv4 addresses only"));
        }
        let held = |services: &[Value]| -> BTreeSet<Ipv4Addr> {
            services.iter().flat_map(ingress).filter_map(|point| text(point, "ip").parse().ok()).collect()
        };
        let (taken, requested) = (held(others), &balancer.requested_ip);
        let is_free = |ip: &Ipv4Addr| !taken.contains(ip) && self.pool.iter().any(|range| range.0.contains(ip));
        if !requested.is_empty() {
            let refusal =
                || Status::failed_precondition(format!("{requested} is not a free address of --load-balancer-pool"));
            return requested.parse().ok().filter(is_free).ok_or_else(refusal);
        }
        let mut candidates = held(own).into_iter().chain(self.pool.iter().flat_map(|range| range.0.clone()));
        candidates.find(is_free).ok_or_else(|| Status::resource_exhausted("--load-balancer-pool has no free address"))
    }
}

/// The addresses of the nodes on which no other Service, and no pod but the Service's own, has one of its ports.
fn node_addresses(balancer: &LoadBalancer, own: &[Value], others: &[Value], pods: &[Value]) -> Result<Vec<String>> {
    for port in &balancer.ports {
        if let Some(holder) = holder(port, others) {
            let Port { port, protocol, .. } = port;
            let message = format!("port {port}/{protocol} of the nodes belongs to {holder}: see --load-balancer-pool");
            return Err(Status::failed_precondition(message));
        }
    }
    let rivals = pods.iter().filter(|pod| has_host_port(pod, balancer) && !own.iter().any(|it| selects(it, pod)));
    let taken: BTreeSet<_> = rivals.map(|pod| text(&pod["spec"], "nodeName")).collect();
    let free: Vec<_> = balancer.nodes.iter().filter(|node| !taken.contains(&*node.name)).collect();
    if free.is_empty() {
        return Err(Status::failed_precondition(
            "on each node a pod has a port of it as a hostPort: see --load-balancer-pool",
        ));
    }
    let internal = free.iter().flat_map(|node| &node.addresses).filter(|it| it.r#type == "InternalIP");
    let fitting = internal.filter(|it| it.address.parse().is_ok_and(|ip| has_family(balancer, Family::of(ip))));
    Ok(fitting.map(|it| it.address.clone()).collect())
}

fn has_host_port(pod: &Value, balancer: &LoadBalancer) -> bool {
    let containers = ["initContainers", "containers"].into_iter().flat_map(|list| items(&pod["spec"], list));
    let is_balanced =
        |own: &Value| balancer.ports.iter().any(|it| own["hostPort"] == it.port && own["protocol"] == *it.protocol);
    !matches!(text(&pod["status"], "phase"), "Succeeded" | "Failed")
        && containers.flat_map(|container| items(container, "ports")).any(is_balanced)
}

fn selects(service: &Value, pod: &Value) -> bool {
    let mut selector = entries(&service["spec"], "selector").peekable();
    service["metadata"]["namespace"] == pod["metadata"]["namespace"]
        && selector.peek().is_some()
        && selector.all(|(key, value)| pod["metadata"]["labels"][key] == *value)
}

fn holder(port: &Port, services: &[Value]) -> Option<String> {
    if RESERVED_PORTS.iter().any(|reserved| reserved.contains(&port.port)) {
        return Some("the machines".to_owned());
    }
    let is_same = |other: &Value| other["port"] == port.port && other["protocol"] == *port.protocol;
    let mut served = services.iter().filter(|it| !ingress(it).is_empty() && it["spec"]["loadBalancerClass"].is_null());
    let metadata = &served.find(|service| items(&service["spec"], "ports").iter().any(is_same))?["metadata"];
    Some(format!("the Service {}/{}", text(metadata, "namespace"), text(metadata, "name")))
}

fn has_family(balancer: &LoadBalancer, family: Family) -> bool {
    balancer.ip_families.iter().any(|name| name == family.name())
}

fn ingress(service: &Value) -> &[Value] {
    items(&service["status"]["loadBalancer"], "ingress")
}
