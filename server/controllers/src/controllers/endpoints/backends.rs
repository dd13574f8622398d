//! The pods behind a Service, with the address and the ports at which each serves it.

use std::collections::BTreeMap;

use api_json::{Value, json};
use api_kinds::core::node::NODE;
use api_kinds::path::{integer, items, remove, text};

use crate::objects::{Object, Pod, node};
use crate::{Key, View};

/// The backends of one address family.
pub(super) struct Family<'a> {
    /// `IPv4` or `IPv6`.
    pub(super) name: &'a str,
    pub(super) backends: Vec<Backend<'a>>,
}

/// One address of a pod.
pub(super) struct Backend<'a> {
    pub(super) pod: &'a Pod,
    pub(super) address: &'a str,
    /// Whether it gets traffic: it is ready, or the Service publishes all addresses.
    pub(super) is_ready: bool,
    /// Its host name, if its subdomain is this Service.
    pub(super) hostname: Option<&'a str>,
    pub(super) zone: Option<&'a str>,
    /// The zone whose clients should prefer it.
    pub(super) for_zone: Option<&'a str>,
    /// The node whose clients should prefer it.
    pub(super) for_node: Option<&'a str>,
}

impl Backend<'_> {
    /// Adds the fields that an EndpointSlice and Endpoints have in common.
    pub(super) fn describe(&self, mut entry: Value) -> Value {
        let meta = &self.pod.meta;
        if let Some(hostname) = self.hostname {
            entry["hostname"] = hostname.into();
        }
        if !self.pod.node.is_empty() {
            entry["nodeName"] = (*self.pod.node).into();
        }
        entry["targetRef"] = json!({"kind": "Pod", "namespace": meta.namespace, "name": meta.name, "uid": meta.uid});
        entry
    }
}

/// The backends for each of the Service's families, the primary one first.
pub(super) fn by_family<'a>(view: &'a View, service: Object<'a>, pods: &[&'a Pod]) -> Vec<Family<'a>> {
    let publishes_all = service.spec()["publishNotReadyAddresses"] == true;
    let backend = |pod: &'a Pod, family: &str| {
        let mut addresses = [&*pod.ip, &*pod.second_ip].into_iter();
        Some(Backend {
            pod,
            address: addresses.find(|ip| !ip.is_empty() && ip.contains(':') == (family == "IPv6"))?,
            is_ready: publishes_all || pod.ready(),
            hostname: pod
                .dns_name
                .as_deref()
                .filter(|(_, domain)| *domain == service.meta.name)
                .map(|(host, _)| &**host),
            zone: view.get(&NODE, &Key::new("", &*pod.node)).and_then(|node| node::label(node, node::ZONE)),
            for_zone: None,
            for_node: None,
        })
    };
    let stated = items(service.spec(), "ipFamilies");
    let names = stated.iter().filter_map(Value::as_str).chain(stated.is_empty().then_some("IPv4"));
    names.map(|name| Family { name, backends: pods.iter().filter_map(|pod| backend(pod, name)).collect() }).collect()
}

/// Groups backends by their ports: a named target port may have another number on each pod, or be missing.
pub(super) fn by_ports<'a, 'b>(
    service: Object<'_>,
    backends: impl IntoIterator<Item = &'a Backend<'b>>,
) -> Vec<(Vec<Value>, Vec<&'a Backend<'b>>)> {
    let ports = items(service.spec(), "ports");
    let mut groups: BTreeMap<Vec<Option<i64>>, Vec<_>> = BTreeMap::new();
    for backend in backends {
        groups.entry(ports.iter().map(|port| target(port, backend.pod)).collect()).or_default().push(backend);
    }
    let describe = |(port, number): (&Value, Option<i64>)| {
        let mut found = json!({"name": text(port, "name"), "port": number?, "protocol": port["protocol"]});
        if let Some(protocol) = port["appProtocol"].as_str() {
            found["appProtocol"] = protocol.into();
        }
        Some(found)
    };
    groups
        .into_iter()
        .map(|(numbers, group)| (ports.iter().zip(numbers).filter_map(describe).collect(), group))
        .collect()
}

fn target(port: &Value, pod: &Pod) -> Option<i64> {
    let Some(name) = port["targetPort"].as_str() else {
        return [integer(port, "targetPort"), integer(port, "port")].into_iter().find(|number| *number != 0);
    };
    let protocol = port["protocol"].as_str().unwrap_or("TCP");
    pod.ports.iter().find(|own| *own.name == *name && *own.protocol == *protocol).map(|own| own.number)
}

/// The labels that slices and Endpoints take from their Service.
pub(super) fn labels(service: Object<'_>) -> Value {
    const HEADLESS: &str = "service.kubernetes.io/headless";
    let mut labels = service.json["metadata"].get("labels").cloned().unwrap_or_else(|| json!({}));
    remove(&mut labels, HEADLESS);
    if service.spec()["clusterIP"] == "None" {
        labels[HEADLESS] = "".into();
    }
    labels
}
