//! The dataplane of one node. It takes changes of objects, and returns nftables transactions.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use api_json::{Text, Value};
use panic_boundary::{Part, contain};

use crate::attachment::Attachment;
use crate::cluster::{Cluster, Outdated, Resource};
use crate::local_node::LocalNode;
use crate::objects::{Name, NetworkPolicy};
use crate::problem::Problem;
use crate::rules::{Inputs, Rules, Translation, UdpFrontend};

/// The cluster as one node knows it, and the rules that the node has.
pub struct Dataplane {
    node: LocalNode,
    cluster: Cluster,
    attachments: Vec<Attachment>,
    master_addresses: Vec<IpAddr>,
    unreachable_masters: BTreeSet<SocketAddr>,
    /// The node's zone at the last transaction.
    zone: Text,
    outdated: Outdated,
    rules: Rules,
}

impl Dataplane {
    /// A dataplane without objects.
    pub fn new(node: LocalNode) -> Self {
        Self {
            rules: Rules::new(&node),
            node,
            cluster: Cluster::default(),
            attachments: Vec::new(),
            master_addresses: Vec::new(),
            unreachable_masters: BTreeSet::new(),
            zone: Text::default(),
            outdated: Outdated { topology: true, ..Outdated::default() },
        }
    }

    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Stores an object that was added or modified.
    pub fn apply(&mut self, resource: Resource, object: &Value) {
        let name = Name::of(object);
        // An object is read before anything is stored, so after a panic its last version stays.
        let stored = contain(Part::Network, || {
            self.cluster.set(resource, name.clone(), Some(object), &mut self.outdated)
        });
        if let Err(panic) = stored {
            self.rules.problems.push(Problem::panic(resource, &name, &panic));
            if resource == Resource::NetworkPolicies {
                // Fail closed: the policy may be all that protects some pods.
                self.cluster.policies.insert(name, NetworkPolicy::deny_all());
                self.outdated.policies = true;
            }
        }
    }

    pub fn delete(&mut self, resource: Resource, name: Name) {
        self.cluster.set(resource, name, None, &mut self.outdated);
    }

    /// Replaces all objects of a resource.
    pub fn replace(&mut self, resource: Resource, objects: &[Value]) {
        let mut gone = self.cluster.names(resource);
        for object in objects {
            gone.remove(&Name::of(object));
            self.apply(resource, object);
        }
        for name in gone {
            self.delete(resource, name);
        }
    }

    /// Replaces the node's sandboxes.
    pub fn set_attachments(&mut self, attachments: Vec<Attachment>) {
        self.attachments = attachments;
        self.outdated.topology = true;
        self.outdated.policies = true;
    }

    /// Sets the addresses of all masters, also of those that are down, and the virtual address.
    pub fn set_master_addresses(&mut self, addresses: Vec<IpAddr>) {
        self.outdated.topology |= addresses != self.master_addresses;
        self.master_addresses = addresses;
    }

    /// Sets which of [`Cluster::masters`] do not answer. They get no connections.
    pub fn set_unreachable_masters(&mut self, masters: BTreeSet<SocketAddr>) {
        self.unreachable_masters = masters;
        self.outdated.services.insert(Name::api_service());
    }

    /// The script for `nft -f` that leads from the last transaction to the present state; empty
    /// when they are equal.
    pub fn increment(&mut self) -> String {
        self.update_rules();
        self.rules.ruleset.increment()
    }

    /// The script for `nft -f` that replaces the tables, whatever they hold.
    pub fn reload(&mut self) -> String {
        self.update_rules();
        self.rules.touch_udp();
        self.rules.ruleset.reload()
    }

    /// The UDP frontends whose endpoints have changed since the last call; after a reload, all.
    pub fn take_changed_udp(&mut self) -> Vec<UdpFrontend> {
        self.rules.take_changed_udp()
    }

    /// The translations that have been removed since the last call.
    pub fn take_retired(&mut self) -> BTreeSet<Translation> {
        self.rules.take_retired()
    }

    /// The objects that were set aside since the last call.
    pub fn take_problems(&mut self) -> Vec<Problem> {
        std::mem::take(&mut self.rules.problems)
    }

    fn update_rules(&mut self) {
        let mut outdated = std::mem::take(&mut self.outdated);
        // Topology hints make the endpoints of any Service depend on the node's zone.
        if let Some(node) = self.cluster.node(&self.node.name)
            && node.zone != self.zone
        {
            self.zone = node.zone.clone();
            outdated.services.extend(self.cluster.names(Resource::Services));
        }

        let inputs = Inputs {
            node: &self.node,
            zone: &self.zone,
            cluster: &self.cluster,
            attachments: &self.attachments,
            master_addresses: &self.master_addresses,
            unreachable_masters: &self.unreachable_masters,
        };
        self.rules.update(&inputs, &outdated);
    }
}
