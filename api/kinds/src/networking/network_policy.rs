//! NetworkPolicy (networking.k8s.io/v1).

use api_json::Value;
use api_types::core::Protocol;
use api_types::networking::{
    IPBlock, NetworkPolicy, NetworkPolicyEgressRule as EgressRule,
    NetworkPolicyIngressRule as IngressRule, NetworkPolicyPeer as Peer, NetworkPolicyPort as Port,
    NetworkPolicySpec as Spec, PolicyType,
};
use api_types::{ListOf, View};
use ipnet::IpNet;

use crate::defaults::Defaults;
use crate::findings::Findings;
use crate::kind::{age, bump_generation, column, set_generation};
use crate::validation::{Cursor, findings_at};
use crate::warnings::Warnings;
use crate::{Causes, Kind, Strategy, names, selector};

pub static NETWORK_POLICY: Kind = Kind {
    group: "networking.k8s.io",
    kind: "NetworkPolicy",
    plural: "networkpolicies",
    singular: "networkpolicy",
    short_names: &["netpol"],
    schema: "io.k8s.api.networking.v1.NetworkPolicy",
    strategy: Strategy {
        default: set_defaults,
        prepare_create: |object| set_generation(object, 1),
        prepare_update: bump_generation,
        validate,
        warnings: |policy, _| warnings(Cursor::top(policy, NetworkPolicy::SPEC)),
        ..Strategy::PLAIN
    },
    columns: &[column("Pod-Selector"), column("Age")],
    cells: |object, now_us| {
        vec![
            selector::format(NetworkPolicy::of(object).spec().pod_selector().json()).into(),
            age(object, now_us),
        ]
    },
    ..Kind::BASE
};

fn warnings(spec: Cursor<'_, Spec>) -> Vec<String> {
    let mut warnings = Warnings::default();
    each_rule(spec, |_, peers| {
        for peer in peers.items() {
            let block = peer.field(Peer::IP_BLOCK);
            warnings.cidr(block.cidr(), block.at.child(IPBlock::CIDR));
            for except in block.field(IPBlock::EXCEPT).items() {
                warnings.cidr(except.text(), except.at);
            }
        }
    });
    warnings.done()
}

/// Visits the ports and the peers of each rule, ingress first.
fn each_rule(
    spec: Cursor<'_, Spec>,
    mut visit: impl FnMut(Cursor<'_, ListOf<Port>>, Cursor<'_, ListOf<Peer>>),
) {
    for rule in spec.field(Spec::INGRESS).items() {
        visit(rule.field(IngressRule::PORTS), rule.field(IngressRule::FROM));
    }
    for rule in spec.field(Spec::EGRESS).items() {
        visit(rule.field(EgressRule::PORTS), rule.field(EgressRule::TO));
    }
}

fn set_defaults(object: &mut Value) {
    let Some(spec) = NetworkPolicy::of_mut(object).get_mut(NetworkPolicy::SPEC) else { return };
    let default_protocol = |port: &mut Port| port.set_default(Port::PROTOCOL, Protocol::Tcp);
    spec.each_mut(Spec::INGRESS)
        .flat_map(|rule| rule.each_mut(IngressRule::PORTS))
        .for_each(default_protocol);
    spec.each_mut(Spec::EGRESS)
        .flat_map(|rule| rule.each_mut(EgressRule::PORTS))
        .for_each(default_protocol);

    if spec.policy_types().is_empty() {
        spec.set_policy_types([PolicyType::Ingress]);
        if !spec.egress().is_empty() {
            spec.policy_types_mut().push(PolicyType::Egress);
        }
    }
}

fn validate(object: &Value) -> Causes {
    findings_at(object, NetworkPolicy::SPEC, |spec, findings| {
        selector::validate_label_selector(spec.field(Spec::POD_SELECTOR), findings);
        each_rule(spec, |ports, peers| {
            ports.items().for_each(|port| validate_port(port, findings));
            peers.items().for_each(|peer| validate_peer(peer, findings));
        });

        let types = spec.field(Spec::POLICY_TYPES);
        if types.len() > 2 {
            types.invalid("may not specify more than two policyTypes", findings);
        } else {
            types.items().for_each(|kind| kind.one_of(&["Ingress", "Egress"], findings));
        }
    })
}

fn validate_port(port: Cursor<'_, Port>, findings: &mut Findings) {
    port.field(Port::PROTOCOL).supported(&["TCP", "UDP", "SCTP"], findings);
    let first = port.field(Port::PORT);
    let end = port.find(Port::END_PORT);
    if let Some(name) = first.as_str() {
        if let Some(end) = end {
            end.invalid("may not be specified when `port` is non-numeric", findings);
        }
        findings.names(first.at, name, names::port_name(name));
    } else if first.is_set() {
        let number = first.as_int().unwrap_or(0);
        crate::pod::check_port_number(first.cast(), findings);
        if let Some(end) = end {
            end.within(number.., "must be greater than or equal to `port`", findings);
            crate::pod::check_port_number(end, findings);
        }
    } else if let Some(end) = end {
        end.invalid("may not be specified when `port` is not specified", findings);
    }
}

fn validate_peer(peer: Cursor<'_, Peer>, findings: &mut Findings) {
    selector::validate_label_selector(peer.field(Peer::POD_SELECTOR), findings);
    selector::validate_label_selector(peer.field(Peer::NAMESPACE_SELECTOR), findings);
    let has_selector = peer.has(Peer::POD_SELECTOR) || peer.has(Peer::NAMESPACE_SELECTOR);
    if let Some(block) = peer.find(Peer::IP_BLOCK) {
        validate_ip_block(block, findings);
        if has_selector {
            findings.forbidden(peer.at, "may not specify both ipBlock and another peer");
        }
    } else if !has_selector {
        findings.required(peer.at, "must specify a peer");
    }
}

fn validate_ip_block(block: Cursor<'_, IPBlock>, findings: &mut Findings) {
    let network = block.field(IPBlock::CIDR);
    if !network.require("", findings) {
        return;
    }
    network.name(names::legacy_cidr, findings);
    let Ok(outer) = network.text().parse::<IpNet>() else { return };
    for except in block.field(IPBlock::EXCEPT).items() {
        except.name(names::legacy_cidr, findings);
        let Ok(inner) = except.text().parse::<IpNet>() else { continue };
        if inner.prefix_len() <= outer.prefix_len() || !outer.contains(&inner) {
            except.invalid("must be a strict subset of `cidr`", findings);
        }
    }
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn policies_are_judged_as_kubernetes_judges_them() {
        let check = |spec: Value, expected: &[&str]| {
            let mut object = json!({"spec": spec});
            set_defaults(&mut object);
            let found: Vec<String> = validate(&object).iter().map(ToString::to_string).collect();
            assert_eq!(found, expected);
        };
        check(json!({"podSelector": {}}), &[]);
        check(
            json!({"podSelector": {}, "ingress": [{"from": [{}]}]}),
            &["spec.ingress[0].from[0]: Required value: must specify a peer"],
        );
        check(
            json!({"podSelector": {}, "egress": [{"to": [{"ipBlock": {"cidr": "10.0.0.0/8", "except": ["11.0.0.0/16"]}}]}]}),
            &[
                "spec.egress[0].to[0].ipBlock.except[0]: Invalid value: \"11.0.0.0/16\": must be a strict subset of `cidr`",
            ],
        );
        check(
            json!({"podSelector": {}, "egress": [{"to": [{"ipBlock": {"cidr": "0.0.0.0/0", "except": ["10.0.0.0/8"]}}]}]}),
            &[],
        );
        check(
            json!({"podSelector": {}, "ingress": [{"ports": [{"port": 80, "endPort": 79}]}]}),
            &[
                "spec.ingress[0].ports[0].endPort: Invalid value: 79: must be greater than or equal to `port`",
            ],
        );
    }

    #[test]
    fn egress_rules_make_an_egress_policy() {
        let mut object = json!({"spec": {"podSelector": {}, "egress": [{}]}});
        set_defaults(&mut object);
        assert_eq!(object["spec"]["policyTypes"], json!(["Ingress", "Egress"]));
    }
}
