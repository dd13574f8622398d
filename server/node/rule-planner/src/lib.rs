//! A node's decisions about its network: nftables rules for Services and NetworkPolicies, DNS
//! answers, pods' addresses.
//!
//! Objects of the API go into a [`Dataplane`]; transactions for `nft` come out, with only what has
//! changed. `trireme-node-network` carries them out. `rules/table.nft` shows the path of a packet.

mod attachment;
mod cluster;
mod dataplane;
pub mod dns;
pub mod load_balancer;
mod local_node;
mod objects;
mod problem;
mod rules;

pub use attachment::{Attachment, HostPort, next_address};
pub use cluster::{Cluster, Resource};
pub use dataplane::Dataplane;
pub use local_node::{API_RELAY_PORT, DNS_PORT, LocalNode, POD_LINK_PREFIX, VXLAN_PORT, gateway};
pub use objects::{Name, Node, Protocol, WIREGUARD_KEY};
pub use problem::Problem;
pub use rules::{
    CLUSTER_SCOPE, Translation, UdpFrontend, deletion_script, is_translated, probe_script,
};
