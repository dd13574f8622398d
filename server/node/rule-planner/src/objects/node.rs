//! Node.

use std::net::IpAddr;

use api_json::{Text, Value};
use api_kinds::networking::cidr::{Family, IpNet, parse_all};
use api_kinds::path::{has, items, text};

/// A node that has a subnet for its pods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Its `podCIDRs`.
    pub subnets: Vec<IpNet>,
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) zone: Text,
    /// Whether it is ready, and not excluded from load balancers.
    pub(crate) takes_external_traffic: bool,
}

impl Node {
    /// `None` for a node without a subnet, as a simulated one.
    pub fn read(node: &Value) -> Option<Self> {
        let (labels, status) = (&node["metadata"]["labels"], &node["status"]);
        let internal = items(status, "addresses").iter().filter(|address| address["type"] == "InternalIP");
        let is_ready = items(status, "conditions").iter().any(|it| it["type"] == "Ready" && it["status"] == "True");
        let subnets: Vec<_> = parse_all(&node["spec"], "podCIDRs").iter().map(IpNet::trunc).collect();
        (!subnets.is_empty()).then(|| Self {
            subnets,
            addresses: internal.filter_map(|address| text(address, "address").parse().ok()).collect(),
            zone: text(labels, "topology.kubernetes.io/zone").into(),
            takes_external_traffic: is_ready && !has(labels, "node.kubernetes.io/exclude-from-external-load-balancers"),
        })
    }

    /// Its internal address of a family.
    pub fn address(&self, family: Family) -> Option<IpAddr> {
        self.addresses.iter().copied().find(|address| Family::of(*address) == family)
    }
}
