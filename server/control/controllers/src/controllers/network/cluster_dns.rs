//! Creates the Service `kube-dns` once a node runs containers. It has no endpoints: each node
//! answers its own pods. Warns about k3s' settings for CoreDNS, which the nodes do not read.

use api_kinds::core::config_map::CONFIG_MAP;
use api_kinds::core::service::SERVICE;
use api_kinds::networking::cidr::nth;
use api_kinds::networking::service_cidr::SERVICE_CIDR;
use api_types::core::{Node, Protocol, Service};
use api_types::networking::ServiceCIDR;
use api_types::typed;

use super::node_ipam::runs_containers;
use super::service_cidr::ranges_of;
use crate::view::id_of;
use crate::{Change, Controller, Intent, Key, Now, Plan, View};

pub(crate) static CONTROLLER: Controller =
    Controller::new("cluster-dns-controller", wakes, reconcile).of(&SERVICE);

const NAMESPACE: &str = "kube-system";
const NAME: &str = "kube-dns";
/// The tenth address of the range, as with kubeadm: kubelets' configurations count on it.
const OFFSET: u128 = 10;
/// The ConfigMap that k3s' CoreDNS imports.
const K3S_SETTINGS: &str = "coredns-custom";

fn wakes(_: &View, change: &Change) -> Vec<Key> {
    let of_node = change.differs(runs_containers) && change.both_of().any(runs_containers);
    let matters = of_node
        || change.is(&SERVICE_CIDR)
        || (change.is(&SERVICE) && change.key.name == NAME)
        || (change.is(&CONFIG_MAP) && change.key == Key::new(NAMESPACE, K3S_SETTINGS));
    if matters { vec![Key::new(NAMESPACE, NAME)] } else { Vec::new() }
}

fn reconcile(view: &View, key: &Key, _: &Now) -> Plan {
    if let Some(service) = view.body::<Service>(key) {
        return Plan::of(ignored_settings(view, service));
    }
    if !view.all::<Node>("").any(|(_, node)| runs_containers(node)) {
        return Plan::default();
    }
    let Some(ranges) = view.find_named::<ServiceCIDR>("kubernetes") else { return Plan::default() };

    let usual = ranges_of(&ranges).first().map(|range| nth(*range, OFFSET).to_string());
    let address = usual.filter(|usual| {
        view.all::<Service>("").all(|(_, other)| other.spec().cluster_ip() != usual)
    });
    let service = typed!(Service {
        metadata: {
            namespace: NAMESPACE,
            name: NAME,
            labels: { "k8s-app" => NAME, "kubernetes.io/cluster-service" => "true", "kubernetes.io/name" => "KubeDNS" },
        },
        spec: {
            cluster_ip: address.unwrap_or_default(),
            ports: [
                { name: "dns", port: 53, protocol: Protocol::Udp },
                { name: "dns-tcp", port: 53, protocol: Protocol::Tcp },
            ],
        },
    });
    Plan::of([Intent::create(NAMESPACE, NAME, service)])
}

/// With a selector, the cluster has its own DNS server, which may read the settings.
fn ignored_settings(view: &View, service: &Service) -> Option<Intent> {
    let meta = view.look_up(id_of(&CONFIG_MAP), &Key::new(NAMESPACE, K3S_SETTINGS))?;
    let message = "Nodes answer DNS without CoreDNS, and ignore this ConfigMap. Put stubDomains \
        and upstreamNameservers into the ConfigMap kube-dns, or install CoreDNS and give the \
        Service kube-dns a selector for its pods";
    let is_built_in = service.spec().selector().is_empty();
    is_built_in.then(|| Intent::warning(&CONFIG_MAP, &meta, "DNSSettingsIgnored", message))
}
