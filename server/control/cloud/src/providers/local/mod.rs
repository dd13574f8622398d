//! Load balancers without a cloud: an address from a pool that a node announces, or the addresses
//! of the nodes themselves.
//!
//! The Services' statuses are the record of what is taken.

mod pool;
mod requests;
mod service;
mod sharing;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::net::{IpAddr, Ipv4Addr};

use api_kinds::core::service::SERVICE;
use api_kinds::networking::cidr::{ANNOUNCED_CONDITION, Family};
use api_kinds::networking::{CLUSTER_PORTS, SSH_PORT};
use api_kinds::pod::POD;
use api_types::View;
use api_types::core::{
    ContainerPort, LoadBalancerIngress, Node, Pod, Protocol, Service, ServiceSpec,
};
use tonic::{Result, Status, async_trait};

pub use self::pool::{AddressRange, Pool};
use self::service::{ingress, name_of};
use self::sharing::Neighbors;
use crate::cluster::{BALANCED_SERVICES, Cluster, MACHINES, Selection};
use crate::provider::load_balancer_status::Delivery;
use crate::provider::{IgnoredSettings, LoadBalancer, LoadBalancerStatus, Port, Provider};

/// Annotation of a Service: with `true`, it serves on the masters' virtual address too.
const VIRTUAL_ADDRESS: &str = "trireme.io/virtual-address";
/// Annotation of a Node with `--node-external-ip`. An external address from another source opens no
/// port.
const SERVES_EXTERNAL_IPS: &str = "trireme.io/serves-external-ips";

static HOST_PORT_PODS: Selection = Selection { kind: &POD, words: &["hostPort"] };
static NODE_PORT_SERVICES: Selection =
    Selection { kind: &SERVICE, words: &["nodePort", "healthCheckNodePort"] };

pub struct Local {
    pub cluster: Cluster,
    pub pool: Pool,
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
        let mut others = self.cluster.list::<Service>(BALANCED_SERVICES, "");
        let position = others.iter().position(|other| other.metadata().uid() == balancer.uid);
        let service =
            others.remove(position.ok_or_else(|| Status::aborted("the Service is gone"))?);

        let mut ips = Vec::new();
        let wants_virtual =
            balancer.annotations.get(VIRTUAL_ADDRESS).is_some_and(|value| value == "true");
        if wants_virtual && has_family(&balancer, Family::V4) {
            ips.extend(self.virtual_address.map(|address| address.to_string()));
        }
        let delivery = if ips.is_empty() && self.uses_pool(&service, &others) {
            if !has_family(&balancer, Family::V4) {
                let message = "--load-balancer-pool has IPv4 addresses only";
                return Err(Status::failed_precondition(message));
            }
            let address = self.pool.choose(&service, &others).map_err(|error| {
                // It must not stay on the nodes, where its ports are not checked any more.
                if is_on_nodes(&service) {
                    Status::failed_precondition(error.message())
                } else {
                    error
                }
            })?;
            ips.push(address.to_string());
            Delivery::Announced
        } else {
            self.check_ports(&balancer, &others)?;
            let free = free_nodes(&balancer, &service, &self.cluster.list(HOST_PORT_PODS, ""))?;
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

    fn ignored_settings<'a>(&'a self, all: &'a [Service]) -> IgnoredSettings<'a> {
        let neighbors = Neighbors::new(&self.pool, all);
        Box::new(move |service| {
            let mut messages = requests::ignored(service, &self.pool);
            messages.extend(neighbors.warning(service));
            messages
        })
    }
}

impl Local {
    /// A Service on the nodes' addresses stays there when a pool is set, because its clients know
    /// these. It moves when it can have its `loadBalancerIP`, or gives up the virtual address.
    fn uses_pool(&self, service: &Service, others: &[Service]) -> bool {
        let is_virtual = |point: &LoadBalancerIngress| {
            self.virtual_address.is_some_and(|address| point.ip().parse() == Ok(address))
        };
        let stays = is_on_nodes(service)
            && self.pool.held_by(service).next().is_none()
            && !ingress(service).iter().any(is_virtual)
            && self.pool.grant(service.spec().load_balancer_ip(), service, others).is_err();
        !self.pool.is_empty() && !stays
    }

    /// Refuses a load balancer if one of its ports is in use on all nodes.
    fn check_ports(&self, balancer: &LoadBalancer, others: &[Service]) -> Result<()> {
        let with_node_ports = self.cluster.list::<Service>(NODE_PORT_SERVICES, "");
        let (balanced, node_ports) = (balanced_ports(others), node_ports(&with_node_ports));
        for port in &balancer.ports {
            let key = key_of(port);
            // A port can be its own node port.
            let as_node_port = node_ports.get(&key).filter(|_| port.node_port != port.port);
            let holder = reserved(port)
                .or_else(|| balanced.get(&key).copied().map(name_of))
                .or_else(|| as_node_port.map(|it| format!("{} as a node port", name_of(it))));
            if let Some(holder) = holder {
                let Port { port, protocol, .. } = port;
                return Err(Status::failed_precondition(format!(
                    "port {port}/{protocol} of the nodes belongs to {holder}: \
                     use another port, or an address of --load-balancer-pool"
                )));
            }
        }
        Ok(())
    }
}

/// The nodes on which no pod but the Service's own has one of its ports.
fn free_nodes<'a>(
    balancer: &'a LoadBalancer,
    service: &Service,
    pods: &[Pod],
) -> Result<BTreeSet<&'a str>> {
    let ports = balancer.ports.iter().map(key_of).collect();
    let rivals = pods.iter().filter(|pod| has_host_port(pod, &ports) && !selects(service, pod));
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

/// A port's number and protocol. A Service can have thousands of ports, so they are looked up.
type PortKey<'a> = (i64, &'a str);

fn key_of(port: &Port) -> PortKey<'_> {
    (port.port.into(), &port.protocol)
}

fn key(number: Option<i64>, protocol: Option<Protocol>) -> Option<PortKey<'static>> {
    Some((number?, protocol?.as_str()))
}

fn has_host_port(pod: &Pod, ports: &HashSet<PortKey<'_>>) -> bool {
    let containers = pod.spec().init_containers().iter().chain(pod.spec().containers());
    let is_balanced = |own: &ContainerPort| {
        key(own.host_port(), own.protocol()).is_some_and(|own| ports.contains(&own))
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

/// The holder of a port that no Service gets on the nodes' addresses.
fn reserved(port: &Port) -> Option<String> {
    let number = u16::try_from(port.port).ok()?;
    let is_reserved = number == SSH_PORT || CLUSTER_PORTS.iter().any(|it| it.contains(&number));
    is_reserved.then(|| "the machines".to_owned())
}

/// The ports that load balancers have on the nodes' addresses, each with its Service.
fn balanced_ports(services: &[Service]) -> HashMap<PortKey<'_>, &Service> {
    let served = services.iter().filter(|service| is_on_nodes(service));
    let ports = served.flat_map(|service| {
        let ports = service.spec().ports().iter();
        ports.filter_map(move |port| Some((key(port.port(), port.protocol())?, service)))
    });
    ports.collect()
}

/// The node ports, each with its Service.
fn node_ports(services: &[Service]) -> HashMap<PortKey<'_>, &Service> {
    let ports = services.iter().flat_map(|service| {
        let spec = service.spec();
        let served = spec.ports().iter().map(|port| key(port.node_port(), port.protocol()));
        let health_check = key(spec.health_check_node_port(), Some(Protocol::Tcp));
        served.chain([health_check]).filter_map(move |port| Some((port?, service)))
    });
    ports.collect()
}

fn is_on_nodes(service: &Service) -> bool {
    !ingress(service).is_empty()
        && !service.spec().has(ServiceSpec::LOAD_BALANCER_CLASS)
        && !service.status().conditions().is_true(ANNOUNCED_CONDITION)
}

fn has_family(balancer: &LoadBalancer, family: Family) -> bool {
    balancer.ip_families.iter().any(|name| name == family.name())
}
