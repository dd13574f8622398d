//! The parts of a Node that routes, rules and load balancers need.

use std::net::IpAddr;

use api_json::Text;
use api_kinds::networking::cidr::{Family, IpNet, parse_all};
use api_types::{View, core};

/// The annotation with a node's public key for WireGuard, in base64.
pub const WIREGUARD_KEY: &str = "trireme.io/wireguard-public-key";

/// A node that has a subnet for its pods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    /// Its `podCIDRs`.
    pub subnets: Vec<IpNet>,
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) external_addresses: Vec<IpAddr>,
    pub(crate) zone: Text,
    /// Its annotation [`WIREGUARD_KEY`]; empty without one.
    pub wireguard_key: Text,
    /// Whether it is ready, and not excluded from load balancers.
    pub(crate) takes_external_traffic: bool,
    /// Whether it is being deleted, or the cluster autoscaler is about to: load balancers then
    /// drain it.
    pub is_leaving: bool,
}

impl Node {
    /// `None` for a node without a subnet, such as a simulated one.
    pub fn read(node: &core::Node) -> Option<Self> {
        let subnets: Vec<_> = parse_all(node.spec().pod_cidrs()).iter().map(IpNet::trunc).collect();
        if subnets.is_empty() {
            return None;
        }

        let labels = node.metadata().labels();
        let status = node.status();
        let addresses = |type_: &str| {
            let of_type = status.addresses().iter().filter(|address| address.type_() == type_);
            of_type.filter_map(|address| address.address().parse().ok()).collect()
        };
        let is_deleted = node.metadata().deletion_timestamp().is_present();
        let is_scaled_down = node
            .spec()
            .taints()
            .iter()
            .any(|taint| taint.key() == "ToBeDeletedByClusterAutoscaler");
        let is_excluded =
            labels.contains_key("node.kubernetes.io/exclude-from-external-load-balancers");
        Some(Self {
            subnets,
            addresses: addresses("InternalIP"),
            external_addresses: addresses("ExternalIP"),
            zone: labels.at("topology.kubernetes.io/zone").into(),
            wireguard_key: node.metadata().annotations().at(WIREGUARD_KEY).into(),
            is_leaving: is_deleted || is_scaled_down,
            takes_external_traffic: status.conditions().is_true("Ready") && !is_excluded,
        })
    }

    /// Its internal address of a family.
    pub fn address(&self, family: Family) -> Option<IpAddr> {
        self.addresses.iter().copied().find(|address| Family::of(*address) == family)
    }
}
