//! The ports of load balancers that lie in the range of node ports. Without a cloud or a pool, a
//! load balancer serves at the nodes' addresses, where it would hide a node port of its number.

use api_json::Value;
use api_kinds::core::node::NODE;
use api_kinds::core::service::SERVICE;
use api_types::View;
use api_types::core::{Node, Service, ServiceType};
use memchr::memmem::Finder;
use raft_state::Snapshot;

use crate::storage::codec::decode;

/// Whether a load balancer has this port, or waits for it. `service` is the one being written.
pub(super) fn is_wanted(snapshot: &Snapshot, service: &Value, number: u64) -> bool {
    has_port(Service::of(service), number) || balancers(snapshot, number).next().is_some()
}

/// The name of another Service whose load balancer has this port at a node's address.
pub(super) fn holder(snapshot: &Snapshot, service: &Value, number: u64) -> Option<String> {
    let name_of = |it: &Service| format!("{}/{}", it.metadata().namespace(), it.metadata().name());
    let own = name_of(Service::of(service));
    balancers(snapshot, number)
        .find(|other| name_of(other) != own && is_on_nodes(snapshot, other))
        .map(|other| name_of(&other))
}

/// The load balancers with a port. Only Services whose bytes have the number are decoded.
fn balancers(snapshot: &Snapshot, number: u64) -> impl Iterator<Item = Service> {
    let field = Finder::new(&format!(r#""port":{number}"#)).into_owned();
    let found: Vec<_> = snapshot
        .range(SERVICE.key_prefix().as_bytes(), None)
        .filter(|entry| field.find(&entry.value()).is_some())
        .filter_map(|entry| decode(&SERVICE, entry).ok())
        .collect();
    found.into_iter().map(Service::from_json).filter(move |service| has_port(service, number))
}

fn has_port(service: &Service, number: u64) -> bool {
    let spec = service.spec();
    spec.type_() == Some(ServiceType::LoadBalancer)
        && spec.ports().iter().any(|port| port.port() == i64::try_from(number).ok())
}

fn is_on_nodes(snapshot: &Snapshot, service: &Service) -> bool {
    let ingress = service.status().load_balancer().ingress();
    let serves_at = |node: Value| {
        let mut addresses = Node::of(&node).status().addresses().iter();
        addresses.any(|entry| ingress.iter().any(|point| point.ip() == entry.address()))
    };
    !ingress.is_empty()
        && snapshot
            .range(NODE.key_prefix().as_bytes(), None)
            .filter_map(|entry| decode(&NODE, entry).ok())
            .any(serves_at)
}
