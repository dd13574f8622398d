//! NetworkPolicies as rules: a chain for each direction and combination of policies that isolates a
//! pod of this node, with one rule for each peer and protocol. Selected peers and lists of ports
//! are sets, so a policy costs its peers plus its ports.
//!
//! The addresses of this node's pods come from its attachments, not from their status: rules exist
//! before the pod's link does.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{Debug, Display};
use std::net::IpAddr;

use api_kinds::networking::cidr::{Family, IpNet};
use api_kinds::selector::Selector;
use panic_boundary::{Part, contain};
use xxhash_rust::xxh3::xxh3_128;

use super::ENTRIES_MAX;
use super::inputs::Inputs;
use super::ruleset::Entries;
use super::table::{address_type, keyword};
use super::topology::outermost;
use crate::Resource;
use crate::cluster::in_namespace;
use crate::objects::{Direction, Name, Peer, Pod, PolicyPort, PolicyRule, Port, Protocol};
use crate::problem::Problem;

/// Examining this many pods for a set counts as one entry towards [`ENTRIES_MAX`].
const PODS_PER_ENTRY: usize = 64;

/// The policies of a namespace need more than [`ENTRIES_MAX`] entries.
struct TooManyEntries;

pub(super) fn entries(inputs: &Inputs<'_>, problems: &mut Vec<Problem>) -> Entries {
    let mut entries = Entries::default();
    let mut namespace_sizes = BTreeMap::new();
    for attachment in inputs.attachments {
        let pod = &attachment.pod;
        let size = namespace_sizes.entry(&pod.namespace).or_insert(0);
        for address in attachment.addresses.iter().copied() {
            for direction in [Direction::Ingress, Direction::Egress] {
                let family = Family::of(address);
                PodChain { inputs, entries: &mut entries, size, pod, family, direction }
                    .add(address, problems);
            }
        }
    }
    entries
}

/// Builds the chain of one pod, for one family and direction.
struct PodChain<'a> {
    inputs: &'a Inputs<'a>,
    entries: &'a mut Entries,
    /// The rules and set elements of the pod's namespace so far.
    size: &'a mut usize,
    pod: &'a Name,
    family: Family,
    direction: Direction,
}

impl<'a> PodChain<'a> {
    fn add(mut self, address: IpAddr, problems: &mut Vec<Problem>) {
        let Some(policies) = self.isolating() else { return };

        // Pods with the same policies share a chain. For ingress, named ports are the pod's own, so
        // the pods' ports must be equal too.
        let (side, own_ports) = match self.direction {
            Direction::Ingress => {
                ("ingress", self.inputs.cluster.pods.get(self.pod).map(|pod| &pod.ports))
            }
            Direction::Egress => ("egress", None),
        };
        let policy_names: Vec<_> = policies.iter().map(|(name, _)| name).collect();
        let name = shared_name(side, (policy_names, own_ports));

        if !self.entries.has_chain(self.family, &name) {
            let rules = self.chain_rules(&policies, problems);
            self.entries.chain(self.family, &name, &rules);
        }
        self.entries.mapping(
            self.family,
            &format!("{side}-pods"),
            address,
            format_args!("jump {name}"),
        );
    }

    /// The chain's rules: a `return` for all that the policies allow, and then `drop`. Policies
    /// only allow, so one that is cut short leaves its pods isolated.
    fn chain_rules(
        &mut self,
        policies: &[(&Name, &[PolicyRule])],
        problems: &mut Vec<Problem>,
    ) -> Vec<String> {
        let mut rules = Vec::new();
        for (policy, allowed) in policies {
            let added = contain(Part::Network, || {
                allowed.iter().try_for_each(|rule| self.allow(rule, &mut rules))
            });
            match added {
                Ok(Ok(())) => {}
                Ok(Err(TooManyEntries)) => {
                    let message = format!(
                        "The policy allows less than it says: those of its namespace need more than {ENTRIES_MAX} rules and addresses on this node"
                    );
                    problems.push(Problem::too_large(Resource::NetworkPolicies, policy, message));
                }
                Err(panic) => {
                    problems.push(Problem::panic(Resource::NetworkPolicies, policy, &panic))
                }
            }
        }
        rules.push("counter drop".to_owned());
        rules
    }

    /// The policies that apply to the pod, with their rules; `None` when it is not isolated. While
    /// its labels are unknown, every policy of its namespace isolates it and none allows anything.
    fn isolating(&self) -> Option<Vec<(&'a Name, &'a [PolicyRule])>> {
        let cluster = self.inputs.cluster;
        let pod = cluster.pods.get(self.pod);
        let mut isolating = in_namespace(&cluster.policies, &self.pod.namespace)
            .filter(|(_, policy)| pod.is_none_or(|pod| policy.pods.matches_json(&pod.labels)))
            .filter_map(|(name, policy)| Some((name, policy.rules(self.direction)?)))
            .peekable();
        isolating.peek()?;
        Some(if pod.is_some() { isolating.collect() } else { Vec::new() })
    }

    /// Adds the nftables rules for one rule of a policy.
    fn allow(&mut self, rule: &PolicyRule, rules: &mut Vec<String>) -> Result<(), TooManyEntries> {
        self.check_size()?;
        let ports = self.match_ports(&rule.ports);
        for peer in &rule.peers {
            self.check_size()?;
            let Some(peer) = self.match_peer(peer) else { continue };
            rules.extend(ports.iter().map(|port| format!("{peer}{port}return")));
            *self.size += ports.len();
        }
        Ok(())
    }

    fn check_size(&self) -> Result<(), TooManyEntries> {
        if *self.size <= ENTRIES_MAX { Ok(()) } else { Err(TooManyEntries) }
    }

    /// The expressions that match a peer, each followed by a space; `None` when no packet can
    /// match.
    fn match_peer(&mut self, peer: &Peer) -> Option<String> {
        let end = if self.direction == Direction::Ingress { "saddr" } else { "daddr" };
        let field = format!("{} {end}", keyword(self.family));
        match peer {
            Peer::Any => Some(String::new()),
            Peer::Pods { namespaces, pods } => {
                Some(format!("{field} @{} ", self.peer_set(namespaces.as_ref(), pods)))
            }
            Peer::Block { range, except } => {
                if Family::of(range.addr()) != self.family {
                    return None;
                }
                let except = except.iter().filter(|part| range.contains(*part)).map(IpNet::trunc);
                let except = match outermost(except.collect())[..] {
                    [] => String::new(),
                    [part] => format!("{field} != {part} "),
                    // A rule has room for only 128 expressions, so several ranges need a set.
                    ref parts => {
                        let set = self.interval_set("except", address_type(self.family), parts);
                        format!("{field} != @{set} ")
                    }
                };
                Some(format!("{field} {} {except}", range.trunc()))
            }
        }
    }

    /// The alternative expressions that match the ports, each followed by a space. A protocol has
    /// at most two.
    fn match_ports(&mut self, ports: &[PolicyPort]) -> Vec<String> {
        let mut ranges = BTreeMap::<_, Vec<_>>::new();
        let mut names = BTreeMap::<_, BTreeSet<_>>::new();
        for port in ports {
            match port {
                PolicyPort::Any => return vec![String::new()],
                PolicyPort::Range { protocol, first, last } => {
                    ranges.entry(*protocol).or_default().push((*first, *last.max(first)))
                }
                PolicyPort::Named { protocol, name } => {
                    names.entry(*protocol).or_default().insert(name.as_str());
                }
            }
        }

        // A name refers to a port of the destination: any pod for egress, this one for ingress.
        let mut matches = Vec::new();
        for (protocol, names) in names {
            if self.direction == Direction::Egress {
                let set = self.named_port_set(&names, protocol);
                matches.push(format!(
                    "meta l4proto {protocol} {} daddr . th dport @{set} ",
                    keyword(self.family)
                ));
            } else if let Some(pod) = self.inputs.cluster.pods.get(self.pod) {
                for number in named_ports(pod, &names, protocol) {
                    ranges.entry(protocol).or_default().push((number, number));
                }
            }
        }

        for (protocol, ranges) in ranges {
            let ports = match &merged(ranges)[..] {
                [range] => range.clone(),
                ranges => format!("@{}", self.interval_set("ranges", "inet_service", ranges)),
            };
            matches.push(format!("meta l4proto {protocol} th dport {ports} "));
        }
        matches
    }

    /// Adds a set of intervals that do not overlap, and returns its name.
    fn interval_set(
        &mut self,
        prefix: &str,
        key_type: &str,
        intervals: &[impl Debug + Display],
    ) -> String {
        let set = shared_name(prefix, intervals);
        if !self.entries.has_set(self.family, &set) {
            self.entries.set(self.family, &set, &format!("{key_type}; flags interval"));
            for interval in intervals {
                self.add_member(&set, interval);
            }
        }
        set
    }

    fn add_member(&mut self, set: &str, key: impl Display) {
        self.entries.member(self.family, set, key);
        *self.size += 1;
    }

    /// Adds the set of the pods that selectors choose, and returns its name.
    fn peer_set(&mut self, namespaces: Option<&Selector>, pods: &Selector) -> String {
        let cluster = self.inputs.cluster;
        let own_namespace = &self.pod.namespace;
        // Without a selector of namespaces, the set depends on the pod's namespace.
        let set = shared_name("peers", (namespaces.ok_or(own_namespace), pods));
        if self.entries.has_set(self.family, &set) {
            return set;
        }

        self.entries.set(self.family, &set, address_type(self.family));
        let all = cluster.namespace_labels.iter();
        let namespaces = match namespaces {
            Some(selector) => all
                .filter(|(_, labels)| selector.matches_json(labels))
                .map(|(namespace, _)| &namespace.name)
                .collect(),
            None => vec![own_namespace],
        };

        let mut examined = 0;
        for namespace in namespaces {
            for (name, pod) in in_namespace(&cluster.pods, namespace) {
                examined += 1;
                if pods.matches_json(&pod.labels) {
                    for address in self.addresses(name, pod) {
                        self.add_member(&set, address);
                    }
                }
            }
        }
        *self.size += examined / PODS_PER_ENTRY;
        set
    }

    /// Adds the set of all pods' ports that have one of these names, and returns the set's name.
    fn named_port_set(&mut self, names: &BTreeSet<&str>, protocol: Protocol) -> String {
        let set = shared_name("ports", (names, protocol));
        if self.entries.has_set(self.family, &set) {
            return set;
        }

        self.entries.set(
            self.family,
            &set,
            &format!("{} . inet_service", address_type(self.family)),
        );
        *self.size += self.inputs.cluster.pods.len() / PODS_PER_ENTRY;
        for (name, pod) in &self.inputs.cluster.pods {
            for number in named_ports(pod, names, protocol) {
                for address in self.addresses(name, pod) {
                    self.add_member(&set, format_args!("{address} . {number}"));
                }
            }
        }
        set
    }

    fn addresses(&self, name: &Name, pod: &Pod) -> Vec<IpAddr> {
        let mut all = if pod.node == self.inputs.node.name {
            let attachments =
                self.inputs.attachments.iter().filter(|attachment| attachment.pod == *name);
            attachments.flat_map(|attachment| &attachment.addresses).copied().collect()
        } else {
            pod.addresses.to_vec()
        };
        all.retain(|address| Family::of(*address) == self.family);
        all
    }
}

/// The numbers of a pod's ports that have these names. If several have one name, the first counts.
fn named_ports(pod: &Pod, names: &BTreeSet<&str>, protocol: Protocol) -> impl Iterator<Item = u16> {
    let mut seen = BTreeSet::new();
    let is_wanted = move |port: &&Port| {
        port.protocol == protocol && names.contains(&*port.name) && seen.insert(port.name.clone())
    };
    pod.ports.iter().filter(is_wanted).map(|port| port.number)
}

/// Ranges of ports as `nft` reads them. Ranges that overlap or touch are joined.
fn merged(mut ranges: Vec<(u16, u16)>) -> Vec<String> {
    ranges.sort_unstable();
    ranges.dedup_by(|(first, last), (_, previous_last)| {
        let touches = *first <= previous_last.saturating_add(1);
        if touches {
            *previous_last = *last.max(previous_last);
        }
        touches
    });

    ranges.into_iter().map(|(first, last)| super::table::port_range(first, last)).collect()
}

/// The name of a set or chain. It is a hash of the definition's `Debug` output, so equal
/// definitions share it.
fn shared_name(prefix: &str, definition: impl Debug) -> String {
    format!("{prefix}-{:032x}", xxh3_128(format!("{definition:?}").as_bytes()))
}
