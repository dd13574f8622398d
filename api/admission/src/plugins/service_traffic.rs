//! ServiceTraffic: a Service or an Ingress that would get other namespaces' traffic needs the right
//! to write its kind in all namespaces. Who has that can redirect their traffic anyway.
//!
//! What an object already has stays, so that it can still be updated.

use std::collections::BTreeSet;

use api_json::Value;
use api_kinds::core::node::NODE;
use api_kinds::core::service::SERVICE;
use api_kinds::networking::SSH_PORT;
use api_kinds::networking::ingress::INGRESS;
use api_types::View;
use api_types::core::{Node, Service, ServicePort};
use api_types::networking::Ingress;

use crate::review::{Permission, Plugin, Refusal, Review};

/// The plugin's name. kube-apiserver has none like it.
pub const SERVICE_TRAFFIC: &str = "ServiceTraffic";

pub(super) const PLUGIN: Plugin =
    Plugin { validate, ..Plugin::new(SERVICE_TRAFFIC, &["Service", "Ingress"]) };

fn validate(review: &mut Review<'_>, object: &Value) -> Result<(), Refusal> {
    if !review.writes() {
        return Ok(());
    }

    let reason = if review.kind.is(&SERVICE) {
        let service = Service::of(object);
        let old = Service::of(review.old);
        api_service(review)
            .or_else(|| added_external_ip(service, old))
            .or_else(|| taken_balancer_port(review, service, old))
    } else {
        taken_host(review, Ingress::of(object))
    };
    let plural = review.kind.plural;
    let permission = |reason| Permission {
        verbs: vec!["create", "update", "patch"],
        resource: plural.to_owned(),
        namespace: String::new(),
        names: vec![String::new()],
        refusal: format!(
            "{reason}. Only a user who may write {plural} in all namespaces can do that"
        ),
    };
    review.outcome.permissions.extend(reason.map(permission));
    Ok(())
}

/// With a selector it would lead to the user's pods, until the leader restores it.
fn api_service(review: &Review<'_>) -> Option<String> {
    (review.namespace == "default" && review.name == "kubernetes")
        .then(|| "this would change how all pods reach the API".to_owned())
}

fn added_external_ip(service: &Service, old: &Service) -> Option<String> {
    let known = old.spec().external_ips();
    let address = service.spec().external_ips().iter().find(|address| !known.contains(address))?;
    Some(format!(
        "spec.externalIPs: unlike a load balancer, this would take all namespaces' traffic to \
         {address}"
    ))
}

/// A load balancer serves a new port at once, at the addresses that it has, before its controller
/// can see that the port is another's. The nodes' addresses count as one, as in that controller.
fn taken_balancer_port(review: &Review<'_>, service: &Service, old: &Service) -> Option<String> {
    let mut shared: BTreeSet<String> = balancer_ips(service).map(str::to_owned).collect();
    let added: Vec<_> = service.spec().ports().iter().filter(|port| !has_port(old, port)).collect();
    if shared.is_empty() || added.is_empty() {
        return None;
    }

    let mut of_nodes = BTreeSet::new();
    for node in review.list::<Node>(&NODE) {
        of_nodes.extend(node.status().addresses().iter().map(|entry| entry.address().to_owned()));
    }
    let is_on_nodes = !shared.is_disjoint(&of_nodes);
    if is_on_nodes {
        if added.iter().any(|port| port.port() == Some(SSH_PORT.into())) {
            return Some(format!("spec.ports: this would take port {SSH_PORT} from the nodes"));
        }
        shared.append(&mut of_nodes);
    }

    let services = review.cluster.list(&SERVICE, "", usize::MAX).map(Service::from_json);
    let mut others = services.filter(|other| other.metadata().namespace() != review.namespace);
    let holder = |other: &Service, port: &ServicePort| {
        if balancer_ips(other).any(|ip| shared.contains(ip)) && has_port(other, port) {
            return Some("a load balancer");
        }
        (is_on_nodes && has_node_port(other, port)).then_some("a node port")
    };
    let (port, holder) = others
        .find_map(|other| added.iter().find_map(|port| Some((port, holder(&other, port)?))))?;
    let port = port.port().unwrap_or_default();
    Some(format!("spec.ports: this would take port {port} from {holder} of another namespace"))
}

/// Whether a Service has the number of a load balancer's port as a node port.
fn has_node_port(service: &Service, port: &ServicePort) -> bool {
    let is_same =
        |own: &ServicePort| own.node_port() == port.port() && own.protocol() == port.protocol();
    let spec = service.spec();
    spec.ports().iter().any(is_same) || spec.health_check_node_port() == port.port()
}

fn balancer_ips(service: &Service) -> impl Iterator<Item = &str> {
    let ingress = service.status().load_balancer().ingress();
    ingress.iter().map(|point| point.ip()).filter(|ip| !ip.is_empty())
}

fn has_port(service: &Service, port: &ServicePort) -> bool {
    let is_same =
        |own: &ServicePort| own.port() == port.port() && own.protocol() == port.protocol();
    service.spec().ports().iter().any(is_same)
}

/// Ingress controllers merge the rules of all namespaces, and a longer path or an annotation wins.
/// A host that the namespace already uses is its own. Classes do not count, because a controller
/// may serve several.
fn taken_host(review: &Review<'_>, ingress: &Ingress) -> Option<String> {
    let mut added = &hosts(ingress) - &hosts(Ingress::of(review.old));
    if added.is_empty() {
        return None;
    }
    for own in review.list::<Ingress>(&INGRESS) {
        added.retain(|host| !hosts(&own).contains(host));
    }

    let ingresses = review.cluster.list(&INGRESS, "", usize::MAX).map(Ingress::from_json);
    let mut others = ingresses.filter(|other| other.metadata().namespace() != review.namespace);
    let takes = |host: &str, other: &Ingress| hosts(other).iter().any(|named| covers(host, named));
    let rule = match *others.find_map(|other| added.iter().find(|host| takes(host, &other)))? {
        "" => "a rule without a host".to_owned(),
        host => format!("the host {host}"),
    };
    Some(format!("spec.rules: {rule} would take requests from an Ingress of another namespace"))
}

/// The host of a rule for all hosts is empty. A certificate's hosts count too, because controllers
/// choose among the certificates of all namespaces.
fn hosts(ingress: &Ingress) -> BTreeSet<&str> {
    let spec = ingress.spec();
    let certified = spec.tls().iter().flat_map(|tls| tls.hosts().iter());
    spec.rules().iter().map(|rule| rule.host()).chain(certified).collect()
}

/// Whether a rule matches all requests for a named host. A narrower rule beside a wildcard, or
/// beside a rule for all hosts, is what these are for.
fn covers(host: &str, named: &str) -> bool {
    let parent = named.split_once('.').map(|(_, parent)| parent);
    let is_wildcard_of = host.strip_prefix("*.").is_some_and(|domain| parent == Some(domain));
    !named.is_empty() && (host.is_empty() || host == named || is_wildcard_of)
}
