//! The ports of load balancers that lie in the range of node ports. Without a cloud or a pool, a
//! load balancer serves at the nodes' addresses, where it would hide a node port of its number.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use api_kinds::core::node::NODE;
use api_kinds::core::service::SERVICE;
use api_types::View;
use api_types::core::{Node, Service, ServiceType};
use memchr::memmem::Finder;
use raft_state::Snapshot;

use crate::storage::codec::decode;

/// Those ports, as the write of one Service finds them.
#[derive(Default)]
pub(super) struct BalancerPorts {
    /// Of the Service that is written.
    own: BTreeSet<u64>,
    /// Of other Services at the nodes' addresses, each with that Service's name.
    on_nodes: BTreeMap<u64, String>,
    /// Of all other Services. They may get the nodes' addresses later.
    wanted: BTreeSet<u64>,
}

impl BalancerPorts {
    pub(super) fn read(
        snapshot: &Snapshot,
        service: &Service,
        range: &RangeInclusive<u64>,
    ) -> Self {
        let mut ports = Self { own: numbers(service, range), ..Self::default() };
        let own_name = name_of(service);
        let word = Finder::new(ServiceType::LoadBalancer.as_str());
        let prefix = SERVICE.key_prefix();
        let balancers = snapshot
            .range(prefix.as_bytes(), None)
            .filter(|entry| word.find(&entry.value()).is_some())
            .filter_map(|entry| decode(&SERVICE, entry).ok().map(Service::from_json));

        let mut of_nodes = None;
        for other in balancers {
            let numbers = numbers(&other, range);
            let name = name_of(&other);
            if numbers.is_empty() || name == own_name {
                continue;
            }
            let is_on_nodes = other.status().load_balancer().ingress().iter().any(|point| {
                of_nodes.get_or_insert_with(|| node_addresses(snapshot)).contains(point.ip())
            });
            if is_on_nodes {
                ports.on_nodes.extend(numbers.iter().map(|number| (*number, name.clone())));
            }
            ports.wanted.extend(numbers);
        }
        ports
    }

    /// The name of another Service whose load balancer has this port at a node's address.
    pub(super) fn holder(&self, number: u64) -> Option<&str> {
        self.on_nodes.get(&number).map(String::as_str)
    }

    /// Orders the numbers that may be drawn. Those that a load balancer merely wants come last: a
    /// pending one must not keep node ports from others.
    pub(super) fn candidates(
        &self,
        numbers: impl Iterator<Item = u64> + Clone,
    ) -> impl Iterator<Item = u64> {
        let free = numbers.filter(|it| !self.own.contains(it) && !self.on_nodes.contains_key(it));
        let unwanted = free.clone().filter(|number| !self.wanted.contains(number));
        unwanted.chain(free.filter(|number| self.wanted.contains(number)))
    }
}

/// The ports of a Service's load balancer within a range.
fn numbers(service: &Service, range: &RangeInclusive<u64>) -> BTreeSet<u64> {
    let spec = service.spec();
    let ports = spec.ports().iter().filter(|_| spec.type_() == Some(ServiceType::LoadBalancer));
    ports.filter_map(|port| port.port()?.try_into().ok()).filter(|it| range.contains(it)).collect()
}

fn name_of(service: &Service) -> String {
    format!("{}/{}", service.metadata().namespace(), service.metadata().name())
}

fn node_addresses(snapshot: &Snapshot) -> BTreeSet<String> {
    let mut addresses = BTreeSet::new();
    for entry in snapshot.range(NODE.key_prefix().as_bytes(), None) {
        let node = Node::from_json(decode(&NODE, entry).unwrap_or_default());
        addresses.extend(node.status().addresses().iter().map(|it| it.address().to_owned()));
    }
    addresses
}
