//! NetworkPolicy.

use api_json::{Text, Value};
use api_kinds::networking::cidr::{IpNet, parse_all};
use api_kinds::path::{has, items, text};
use api_kinds::selector::Selector;

use super::port::{Protocol, port_number};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    Ingress,
    Egress,
}

#[derive(Debug, PartialEq)]
pub(crate) struct NetworkPolicy {
    pub pods: Selector,
    ingress: Option<Vec<PolicyRule>>,
    egress: Option<Vec<PolicyRule>>,
}

/// Allows each of its ports with each of its peers.
#[derive(Debug, PartialEq)]
pub(crate) struct PolicyRule {
    pub peers: Vec<Peer>,
    pub ports: Vec<PolicyPort>,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Peer {
    Any,
    Block {
        range: IpNet,
        except: Vec<IpNet>,
    },
    /// Without a selector of namespaces, the pods are in the policy's own.
    Pods {
        namespaces: Option<Selector>,
        pods: Selector,
    },
}

#[derive(Debug, PartialEq)]
pub(crate) enum PolicyPort {
    Any,
    Range { protocol: Protocol, first: u16, last: u16 },
    Named { protocol: Protocol, name: Text },
}

impl NetworkPolicy {
    pub fn read(policy: &Value) -> Self {
        let spec = &policy["spec"];
        let rules = |policy_type: &str, list, peers| {
            let applies = items(spec, "policyTypes").iter().any(|listed| *listed == policy_type);
            applies.then(|| items(spec, list).iter().map(|rule| PolicyRule::read(rule, peers)).collect())
        };
        Self {
            pods: selector(spec, "podSelector").unwrap_or_default(),
            ingress: rules("Ingress", "ingress", "from"),
            egress: rules("Egress", "egress", "to"),
        }
    }

    /// Isolates all pods of its namespace.
    pub fn deny_all() -> Self {
        Self { pods: Selector::default(), ingress: Some(Vec::new()), egress: Some(Vec::new()) }
    }

    /// `None` when the policy does not isolate its pods in this direction.
    pub fn rules(&self, direction: Direction) -> Option<&[PolicyRule]> {
        match direction {
            Direction::Ingress => self.ingress.as_deref(),
            Direction::Egress => self.egress.as_deref(),
        }
    }
}

impl PolicyRule {
    fn read(rule: &Value, peers: &str) -> Self {
        let (peers, ports) = (items(rule, peers), items(rule, "ports"));
        Self {
            peers: if peers.is_empty() { vec![Peer::Any] } else { peers.iter().filter_map(Peer::read).collect() },
            ports: if ports.is_empty() { vec![PolicyPort::Any] } else { ports.iter().map(PolicyPort::read).collect() },
        }
    }
}

impl Peer {
    fn read(peer: &Value) -> Option<Self> {
        let block = &peer["ipBlock"];
        if block.is_object() {
            return Some(Self::Block { range: text(block, "cidr").parse().ok()?, except: parse_all(block, "except") });
        }
        let pods = selector(peer, "podSelector").unwrap_or_default();
        Some(Self::Pods { namespaces: selector(peer, "namespaceSelector"), pods })
    }
}

impl PolicyPort {
    fn read(port: &Value) -> Self {
        let protocol = Protocol::named(text(port, "protocol"));
        match (port["port"].as_str(), port_number(&port["port"])) {
            (Some(name), _) => Self::Named { protocol, name: name.into() },
            (_, Some(first)) => Self::Range { protocol, first, last: port_number(&port["endPort"]).unwrap_or(first) },
            _ => Self::Range { protocol, first: 0, last: u16::MAX },
        }
    }
}

fn selector(object: &Value, field: &str) -> Option<Selector> {
    has(object, field).then(|| Selector::from_object(&object[field]))
}
