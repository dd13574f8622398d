//! The Service `kube-dns`, from the first node on that runs containers. It has no endpoints: each node answers its own pods.

use api_json::json;
use api_kinds::core::node::NODE;
use api_kinds::core::service::SERVICE;
use api_kinds::networking::cidr::{nth, parse_all};
use api_kinds::networking::service_cidr::SERVICE_CIDR;

use super::node_ipam::runs_containers;
use crate::{Change, Controller, Intent, Key, Now, Plan, Target, View};

pub(crate) static CONTROLLER: Controller = Controller::new("cluster-dns-controller", wakes, reconcile).of(&SERVICE);

const NAMESPACE: &str = "kube-system";
const NAME: &str = "kube-dns";
/// The tenth address of the range, as with kubeadm: kubelets' configurations count on it.
const OFFSET: u128 = 10;

fn wakes(_: &View, change: &Change) -> Vec<Key> {
    let of_node = change.is(&NODE) && change.alters(runs_containers) && change.both_objects().any(runs_containers);
    let matters = of_node || change.is(&SERVICE_CIDR) || (change.is(&SERVICE) && change.key.name == NAME);
    Vec::from_iter(matters.then(|| Key::new(NAMESPACE, NAME)))
}

fn reconcile(view: &View, key: &Key, _: &Now) -> Plan {
    let is_missing = view.get(&SERVICE, key).is_none() && view.list(&NODE, "").any(|(_, node)| runs_containers(node));
    let Some(ranges) = view.named(&SERVICE_CIDR, "kubernetes").filter(|_| is_missing) else { return Plan::default() };
    let usual = parse_all(ranges.spec(), "cidrs").first().map(|range| nth(*range, OFFSET).to_string());
    let address = usual.filter(|usual| view.list(&SERVICE, "").all(|(_, other)| other["spec"]["clusterIP"] != **usual));
    let labels = json!({"k8s-app": NAME, "kubernetes.io/cluster-service": "true", "kubernetes.io/name": "KubeDNS"});
    let ports =
        json!([{"name": "dns", "port": 53, "protocol": "UDP"}, {"name": "dns-tcp", "port": 53, "protocol": "TCP"}]);
    let object = json!({
        "metadata": {"namespace": NAMESPACE, "name": NAME, "labels": labels},
        "spec": {"clusterIP": address.unwrap_or_default(), "ports": ports},
    });
    Plan::of([Intent::Create { target: Target::of(&SERVICE, NAMESPACE, NAME), object }])
}
