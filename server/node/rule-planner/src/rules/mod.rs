//! The node's nftables rules: `table.nft`, and the elements, sets and chains that objects add to
//! it.

mod balancer;
mod inputs;
mod policies;
mod ruleset;
mod services;
mod table;
mod topology;

use std::collections::BTreeSet;

use balancer::Balancer;
pub use balancer::{Translation, UdpFrontend};
pub(crate) use inputs::Inputs;
use panic_boundary::{Part, contain};
use ruleset::{Entries, Ruleset};
pub use table::{CLUSTER_SCOPE, deletion_script, is_translated, probe_script};

use crate::Resource;
use crate::cluster::Outdated;
use crate::local_node::LocalNode;
use crate::objects::Name;
use crate::problem::Problem;

/// The most rules and set elements for one Service, and for the policies of one namespace: some
/// 100 MB in the agent. A Service with 10,000 endpoints and 20 ports has less than half as many.
const ENTRIES_MAX: usize = 500_000;

pub(crate) struct Rules {
    pub ruleset: Ruleset,
    balancer: Balancer,
    pub problems: Vec<Problem>,
}

impl Rules {
    pub fn new(node: &LocalNode) -> Self {
        Self {
            ruleset: Ruleset::new(node.families()),
            balancer: Balancer::default(),
            problems: Vec::new(),
        }
    }

    /// Generates the outdated rules again. Their owners are Services, and two names that no Service
    /// can have.
    pub fn update(&mut self, inputs: &Inputs<'_>, outdated: &Outdated) {
        for name in &outdated.services {
            self.update_service(inputs, name);
        }
        if outdated.topology {
            let mut entries = topology::entries(inputs);
            self.balancer.replace("/topology", &topology::host_ports(inputs), &mut entries);
            self.ruleset.replace("/topology", entries);
        }
        if outdated.policies {
            self.ruleset.replace("/policies", policies::entries(inputs, &mut self.problems));
        }
    }

    /// A Service that is too large, or that causes a panic, loses its rules and is reported.
    fn update_service(&mut self, inputs: &Inputs<'_>, name: &Name) {
        let owner = name.to_string();
        let generate = || {
            let mut entries = Entries::default();
            self.balancer.replace(&owner, &services::groups(inputs, name)?, &mut entries);
            services::add_hairpins(inputs, name, &mut entries);
            Ok(entries)
        };
        let outcome = contain(Part::Network, generate)
            .unwrap_or_else(|panic| Err(Problem::panic(Resource::Services, name, &panic)));

        let entries = match outcome {
            Ok(entries) => entries,
            Err(problem) => {
                self.problems.push(problem);
                self.balancer.replace(&owner, &[], &mut Entries::default());
                Entries::default()
            }
        };
        self.ruleset.replace(&owner, entries);
    }

    /// Counts all UDP frontends as changed: packets may have passed while the kernel had other
    /// rules.
    pub fn touch_udp(&mut self) {
        self.balancer.touch_udp();
    }

    pub fn take_retired(&mut self) -> BTreeSet<Translation> {
        std::mem::take(&mut self.balancer.retired)
    }

    pub fn take_changed_udp(&mut self) -> Vec<UdpFrontend> {
        std::mem::take(&mut self.balancer.changed_udp)
    }
}
