//! The node's cache of the cluster's objects.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use api_json::Value;
use api_kinds::networking::cidr::{IpNet, parse_all};
use api_types::View;
use api_types::core::Namespace;
use api_types::networking::ServiceCIDR;

use crate::objects::{Endpoint, EndpointSlice, Name, NetworkPolicy, Node, Pod, Port, Service};

/// A collection that the network depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Resource {
    Services,
    EndpointSlices,
    ServiceCidrs,
    Nodes,
    NetworkPolicies,
    /// Only policies need namespaces.
    Namespaces,
    /// Pods in the form of `/network/pods`, which only policies need.
    Pods,
}

/// The cached objects.
#[derive(Default)]
pub struct Cluster {
    pub(crate) services: BTreeMap<Name, Box<Service>>,
    slices: BTreeMap<Name, Box<EndpointSlice>>,
    service_cidrs: BTreeMap<Name, Vec<IpNet>>,
    pub(crate) nodes: BTreeMap<Name, Node>,
    pub(crate) policies: BTreeMap<Name, NetworkPolicy>,
    pub(crate) namespace_labels: BTreeMap<Name, Value>,
    pub(crate) pods: BTreeMap<Name, Pod>,
    /// The names of each Service's slices.
    slices_by_service: BTreeSet<(Name, Name)>,
    /// Services by cluster IP, and slices by the addresses of endpoints with a host name.
    by_address: BTreeSet<(IpAddr, Resource, Name)>,
    /// The Services that have a health check, or an announced address.
    pub(crate) balanced: BTreeSet<Name>,
}

/// The rules that are out of date.
#[derive(Default)]
pub(crate) struct Outdated {
    pub services: BTreeSet<Name>,
    pub topology: bool,
    pub policies: bool,
}

impl Cluster {
    /// Stores an object, or removes it.
    pub(crate) fn set(
        &mut self,
        resource: Resource,
        name: Name,
        object: Option<&Value>,
        outdated: &mut Outdated,
    ) {
        match resource {
            Resource::Services => {
                self.set_service(name, object.map(View::of).map(Service::read), outdated)
            }
            Resource::EndpointSlices => {
                self.set_slice(name, object.map(View::of).map(EndpointSlice::read), outdated)
            }
            Resource::ServiceCidrs => {
                let ranges = object.map(|object| parse_all(ServiceCIDR::of(object).spec().cidrs()));
                outdated.topology |= store(&mut self.service_cidrs, name, ranges);
            }
            Resource::Nodes => {
                let node = object.map(View::of).and_then(Node::read);
                outdated.topology |= store(&mut self.nodes, name, node);
            }
            Resource::NetworkPolicies => {
                let policy = object.map(View::of).map(NetworkPolicy::read);
                outdated.policies |= store(&mut self.policies, name, policy);
            }
            Resource::Namespaces => {
                let labels =
                    object.map(|object| Namespace::of(object).metadata().labels().json().clone());
                outdated.policies |= store(&mut self.namespace_labels, name, labels);
            }
            Resource::Pods => {
                outdated.policies |= store(&mut self.pods, name, object.map(Pod::read))
            }
        }
    }

    fn set_service(&mut self, name: Name, new: Option<Service>, outdated: &mut Outdated) {
        let indexed = |address: &IpAddr| (*address, Resource::Services, name.clone());
        if let Some(old) = self.services.remove(&name) {
            for address in &old.cluster_ips {
                self.by_address.remove(&indexed(address));
            }
        }
        self.balanced.remove(&name);

        if let Some(new) = new {
            self.by_address.extend(new.cluster_ips.iter().map(indexed));
            if new.is_announced || new.health_check_port.is_some() {
                self.balanced.insert(name.clone());
            }
            self.services.insert(name.clone(), Box::new(new));
        }
        outdated.services.insert(name);
    }

    fn set_slice(&mut self, name: Name, new: Option<EndpointSlice>, outdated: &mut Outdated) {
        let indexed =
            |endpoint: &Endpoint| (endpoint.address, Resource::EndpointSlices, name.clone());
        if let Some(old) = self.slices.remove(&name) {
            for endpoint in &old.endpoints {
                self.by_address.remove(&indexed(endpoint));
            }
            self.slices_by_service.remove(&(old.service.clone(), name.clone()));
            outdated.topology |= old.service == Name::api_service();
            outdated.services.insert(old.service);
        }

        if let Some(new) = new {
            self.by_address.extend(
                new.endpoints.iter().filter(|endpoint| !endpoint.hostname.is_empty()).map(indexed),
            );
            self.slices_by_service.insert((new.service.clone(), name.clone()));
            outdated.topology |= new.service == Name::api_service();
            outdated.services.insert(new.service.clone());
            self.slices.insert(name, Box::new(new));
        }
    }

    pub(crate) fn names(&self, resource: Resource) -> BTreeSet<Name> {
        match resource {
            Resource::Services => self.services.keys().cloned().collect(),
            Resource::EndpointSlices => self.slices.keys().cloned().collect(),
            Resource::ServiceCidrs => self.service_cidrs.keys().cloned().collect(),
            Resource::Nodes => self.nodes.keys().cloned().collect(),
            Resource::NetworkPolicies => self.policies.keys().cloned().collect(),
            Resource::Namespaces => self.namespace_labels.keys().cloned().collect(),
            Resource::Pods => self.pods.keys().cloned().collect(),
        }
    }

    pub(crate) fn slices_of(&self, service: &Name) -> impl Iterator<Item = &EndpointSlice> {
        let from_first = self.slices_by_service.range((service.clone(), Name::default())..);
        from_first
            .take_while(move |(owner, _)| owner == service)
            .map(|(_, slice)| &*self.slices[slice])
    }

    pub(crate) fn endpoints(&self, service: &Name) -> impl Iterator<Item = &Endpoint> {
        self.slices_of(service).flat_map(|slice| &slice.endpoints)
    }

    /// The endpoints behind one port of a Service, each with the address that connections go to.
    pub(crate) fn targets(
        &self,
        service: &Name,
        port: &Port,
    ) -> impl Iterator<Item = (SocketAddr, &Endpoint)> {
        self.slices_of(service).filter(|slice| !slice.is_headless).flat_map(|slice| {
            let number = Port::find(&slice.ports, &port.name, port.protocol);
            slice.endpoints.iter().filter_map(move |endpoint| {
                Some((SocketAddr::new(endpoint.address, number?), endpoint))
            })
        })
    }

    /// The Services that have an address: as their cluster IP, or at an endpoint with a
    /// host name.
    pub(crate) fn services_at(&self, address: IpAddr) -> impl Iterator<Item = &Name> {
        let from_first = self.by_address.range((address, Resource::Services, Name::default())..);
        from_first.take_while(move |entry| entry.0 == address).map(|(_, resource, name)| {
            match resource {
                Resource::EndpointSlices => &self.slices[name].service,
                _ => name,
            }
        })
    }

    /// The nodes with a subnet, by name.
    pub fn nodes(&self) -> impl Iterator<Item = (&str, &Node)> {
        self.nodes.iter().map(|(name, node)| (&*name.name, node))
    }

    /// A node, if it has a subnet.
    pub fn node(&self, name: &str) -> Option<&Node> {
        self.nodes.get(&Name::new("", name))
    }

    /// The ranges of cluster IPs.
    pub fn service_ranges(&self) -> impl Iterator<Item = IpNet> {
        self.service_cidrs.values().flatten().map(IpNet::trunc)
    }

    pub(crate) fn pod_subnets(&self) -> impl Iterator<Item = IpNet> {
        self.nodes.values().flat_map(|node| node.subnets.iter().copied())
    }

    pub fn has_policies(&self) -> bool {
        !self.policies.is_empty()
    }

    /// The cluster IPs of `kube-dns`.
    pub fn dns_addresses(&self) -> Vec<IpAddr> {
        self.services
            .get(&Name::dns_service())
            .map(|service| service.cluster_ips.to_vec())
            .unwrap_or_default()
    }

    /// The endpoints of the `kubernetes` Service that a pod's packets can be sent to.
    pub fn masters(&self) -> BTreeSet<SocketAddr> {
        let name = Name::api_service();
        let ports = self.services.get(&name).into_iter().flat_map(|service| &service.ports);
        let all = ports.flat_map(|port| self.targets(&name, port)).map(|(target, _)| target);
        all.filter(|target| !target.ip().is_loopback() && !target.ip().is_unspecified()).collect()
    }
}

pub(crate) fn in_namespace<'a, T>(
    all: &'a BTreeMap<Name, T>,
    namespace: &'a str,
) -> impl Iterator<Item = (&'a Name, &'a T)> {
    all.range(Name::new(namespace, "")..).take_while(move |(name, _)| name.namespace == namespace)
}

/// Stores or removes an object. Returns whether it has changed.
fn store<T: PartialEq>(all: &mut BTreeMap<Name, T>, name: Name, new: Option<T>) -> bool {
    let has_changed = all.remove(&name) != new;
    if let Some(new) = new {
        all.insert(name, new);
    }
    has_changed
}
