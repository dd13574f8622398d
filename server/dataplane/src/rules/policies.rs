//! NetworkPolicies as rules: a chain for each isolated pod of this node and direction, and a set for each selection of peers.
//!
//! The addresses of this node's pods come from its attachments, not from their status: rules exist before the pod's link does.

use std::net::IpAddr;

use api_kinds::networking::cidr::{Family, IpNet};
use api_kinds::selector::Selector;
use xxhash_rust::xxh3::xxh3_128;

use super::inputs::Inputs;
use super::ruleset::Entries;
use super::table::{address_type, keyword};
use crate::cluster::in_namespace;
use crate::objects::{Direction, Name, Peer, Pod, PolicyPort, PolicyRule, Port, Protocol};

pub(super) fn entries(inputs: &Inputs<'_>) -> Entries {
    let mut entries = Entries::default();
    for attachment in inputs.attachments {
        for address in attachment.addresses.iter().copied() {
            for direction in [Direction::Ingress, Direction::Egress] {
                let family = Family::of(address);
                PodChain { inputs, entries: &mut entries, pod: &attachment.pod, family, direction }.add(address);
            }
        }
    }
    entries
}

struct PodChain<'a> {
    inputs: &'a Inputs<'a>,
    entries: &'a mut Entries,
    pod: &'a Name,
    family: Family,
    direction: Direction,
}

impl<'a> PodChain<'a> {
    fn add(mut self, address: IpAddr) {
        let Some(allowed) = self.allowed() else { return };
        let mut rules = Vec::new();
        for rule in allowed {
            let peers: Vec<_> = rule.peers.iter().filter_map(|peer| self.match_peer(peer)).collect();
            for port in rule.ports.iter().filter_map(|port| self.match_port(port)) {
                rules.extend(peers.iter().map(|peer| format!("{peer}{port}return")));
            }
        }
        rules.push("counter drop".to_owned());
        let side = if self.direction == Direction::Ingress { "ingress" } else { "egress" };
        let name = format!("{side}-{address}").replace(':', ".");
        self.entries.chain(self.family, &name, &rules);
        self.entries.mapping(self.family, &format!("{side}-pods"), address, format_args!("jump {name}"));
    }

    /// The rules that apply to the pod; `None` when it is not isolated. While its labels are unknown, every policy of its
    /// namespace isolates it and none allows anything.
    fn allowed(&self) -> Option<Vec<&'a PolicyRule>> {
        let cluster = self.inputs.cluster;
        let pod = cluster.pods.get(self.pod);
        let mut isolating = in_namespace(&cluster.policies, &self.pod.namespace)
            .filter(|(_, policy)| pod.is_none_or(|pod| policy.pods.matches_json(&pod.labels)))
            .filter_map(|(_, policy)| policy.rules(self.direction))
            .peekable();
        isolating.peek()?;
        Some(isolating.flatten().filter(|_| pod.is_some()).collect())
    }

    /// The expressions that match a peer, each followed by a space; `None` when no packet can match.
    fn match_peer(&mut self, peer: &Peer) -> Option<String> {
        let end = if self.direction == Direction::Ingress { "saddr" } else { "daddr" };
        let field = format!("{} {end}", keyword(self.family));
        match peer {
            Peer::Any => Some(String::new()),
            Peer::Pods { namespaces, pods } => Some(format!("{field} @{} ", self.peer_set(namespaces.as_ref(), pods))),
            Peer::Block { range, except } => (Family::of(range.addr()) == self.family).then(|| {
                let except = except.iter().filter(|part| range.contains(*part)).map(IpNet::trunc);
                except.fold(format!("{field} {} ", range.trunc()), |all, part| format!("{all}{field} != {part} "))
            }),
        }
    }

    /// As [`Self::match_peer`], for a port.
    fn match_port(&mut self, port: &PolicyPort) -> Option<String> {
        let (protocol, first, last) = match *port {
            PolicyPort::Any => return Some(String::new()),
            PolicyPort::Range { protocol, first, last } => (protocol, first, last),
            PolicyPort::Named { protocol, ref name } if self.direction == Direction::Egress => {
                let set = self.named_port_set(name, protocol);
                return Some(format!("meta l4proto {protocol} {} daddr . th dport @{set} ", keyword(self.family)));
            }
            PolicyPort::Named { protocol, ref name } => {
                let number = Port::find(&self.inputs.cluster.pods.get(self.pod)?.ports, name, protocol)?;
                (protocol, number, number)
            }
        };
        let end = if last > first { format!("-{last}") } else { String::new() };
        Some(format!("meta l4proto {protocol} th dport {first}{end} "))
    }

    /// Adds the set of the pods that selectors choose, and returns its name.
    fn peer_set(&mut self, namespaces: Option<&Selector>, pods: &Selector) -> String {
        let (cluster, own) = (self.inputs.cluster, &self.pod.namespace);
        let set = set_name("peers", (namespaces.ok_or(own), pods));
        if self.entries.has_set(self.family, &set) {
            return set;
        }
        self.entries.set(self.family, &set, address_type(self.family));
        let all = cluster.namespace_labels.iter();
        let namespaces = match namespaces {
            Some(selector) => all.filter(|(_, labels)| selector.matches_json(labels)).map(|(it, _)| &it.name).collect(),
            None => vec![own],
        };
        let candidates = namespaces.into_iter().flat_map(|namespace| in_namespace(&cluster.pods, namespace));
        for (name, pod) in candidates.filter(|(_, pod)| pods.matches_json(&pod.labels)) {
            for address in self.addresses(name, pod) {
                self.entries.member(self.family, &set, address);
            }
        }
        set
    }

    /// Adds the set of all pods' ports with a name, and returns the set's name.
    fn named_port_set(&mut self, port: &str, protocol: Protocol) -> String {
        let set = set_name("ports", (port, protocol));
        if self.entries.has_set(self.family, &set) {
            return set;
        }
        self.entries.set(self.family, &set, &format!("{} . inet_service", address_type(self.family)));
        for (name, pod) in &self.inputs.cluster.pods {
            let Some(number) = Port::find(&pod.ports, port, protocol) else { continue };
            for address in self.addresses(name, pod) {
                self.entries.member(self.family, &set, format_args!("{address} . {number}"));
            }
        }
        set
    }

    fn addresses(&self, name: &Name, pod: &Pod) -> Vec<IpAddr> {
        let attached = self.inputs.attachments.iter().filter(|it| it.pod == *name).flat_map(|it| &it.addresses);
        let mut all =
            if pod.node == self.inputs.node.name { attached.copied().collect() } else { pod.addresses.to_vec() };
        all.retain(|address| Family::of(*address) == self.family);
        all
    }
}

/// A name that equal definitions share.
fn set_name(prefix: &str, definition: impl std::fmt::Debug) -> String {
    format!("{prefix}-{:032x}", xxh3_128(format!("{definition:?}").as_bytes()))
}
