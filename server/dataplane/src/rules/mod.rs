//! The node's nftables rules: `table.nft`, and the elements, sets and chains that objects add to it.

mod balancer;
mod inputs;
mod policies;
mod ruleset;
mod services;
mod table;
mod topology;

use balancer::Balancer;
pub use balancer::UdpFrontend;
pub(crate) use inputs::Inputs;
use ruleset::{Entries, Ruleset};
pub use table::{deletion_script, probe_script};

use crate::cluster::Outdated;
use crate::local_node::LocalNode;

pub(crate) struct Rules {
    pub ruleset: Ruleset,
    balancer: Balancer,
}

impl Rules {
    pub fn new(node: &LocalNode) -> Self {
        Self { ruleset: Ruleset::new(node.families()), balancer: Balancer::default() }
    }

    /// Generates the outdated rules anew. Their owners are Services, and two names that no Service can have.
    pub fn update(&mut self, inputs: &Inputs<'_>, outdated: &Outdated) {
        for name in &outdated.services {
            let (owner, mut entries) = (name.to_string(), Entries::default());
            self.balancer.replace(&owner, &services::groups(inputs, name), &mut entries);
            self.ruleset.replace(&owner, entries);
        }
        if outdated.topology {
            let mut entries = topology::entries(inputs);
            self.balancer.replace("/topology", &topology::host_ports(inputs), &mut entries);
            self.ruleset.replace("/topology", entries);
        }
        if outdated.policies {
            self.ruleset.replace("/policies", policies::entries(inputs));
        }
    }

    pub fn take_changed_udp(&mut self) -> Vec<UdpFrontend> {
        std::mem::take(&mut self.balancer.changed_udp)
    }
}
