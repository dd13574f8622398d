//! Node.

use std::collections::BTreeSet;

use api_json::Value;
use api_types::core::{Node, NodeAddress, NodeCondition, NodeSpec, NodeStatus, Taint};
use api_types::{Amount, ConditionStatus, Field, ListOf, MapOf, View};

use crate::defaults::canonicalize_list;
use crate::findings::{Findings, NEGATIVE};
use crate::kind::{Subresource, age, column, keep_all_but_status, keep_status, status, wide};
use crate::path::Path;
use crate::pod::TAINT_EFFECTS;
use crate::validation::{Cursor, findings_of};
use crate::warnings::Warnings;
use crate::{Causes, Cell, Kind, Scope, Strategy, names};

/// Node.
pub static NODE: Kind = Kind {
    kind: "Node",
    plural: "nodes",
    singular: "node",
    short_names: &["no"],
    scope: Scope::Cluster,
    schema: "io.k8s.api.core.v1.Node",
    subresources: &[
        Subresource {
            name: "proxy",
            kind: "NodeProxyOptions",
            group_version: None,
            verbs: &["create", "delete", "get", "patch", "update"],
        },
        status("Node"),
    ],
    strategy: Strategy {
        default: set_defaults,
        // The status of a new node counts: kubelets register with it.
        prepare_update: keep_status,
        prepare_status: keep_all_but_status,
        validate,
        validate_update,
        validate_status: |new, old| {
            let mut causes = validate(new);
            causes.extend(validate_update(new, old));
            causes
        },
        warnings: |node, _| warnings(Cursor::<Node>::root(node).field(Node::SPEC)),
        ..Strategy::PLAIN
    },
    columns: &[
        column("Status"),
        column("Roles"),
        column("Age"),
        column("Version"),
        wide("Internal-IP"),
        wide("External-IP"),
        wide("OS-Image"),
        wide("Kernel-Version"),
        wide("Container-Runtime"),
    ],
    cells,
    selectable: &[("spec.unschedulable", |node| (Node::of(node).spec().unschedulable() == Some(true)).to_string())],
    ..Kind::BASE
};

const RESOURCES: [Field<NodeStatus, MapOf<Amount>>; 2] = [NodeStatus::CAPACITY, NodeStatus::ALLOCATABLE];

fn warnings(spec: Cursor<'_, NodeSpec>) -> Vec<String> {
    let mut warnings = Warnings::default();
    if let Some(source) = spec.find(NodeSpec::CONFIG_SOURCE) {
        warnings.at(source.at, "the feature is removed");
    }
    if !spec.external_id().is_empty() {
        warnings.at(spec.at.child(NodeSpec::EXTERNAL_ID), "this field is deprecated, and is unused by Kubernetes");
    }
    for range in spec.field(NodeSpec::POD_CIDRS).items() {
        warnings.cidr(range.text(), range.at);
    }
    warnings.done()
}

fn set_defaults(node: &mut Value) {
    let node = Node::of_mut(node);
    node.get_mut(Node::SPEC).into_iter().for_each(pod_networks);
    let Some(status) = node.get_mut(Node::STATUS) else { return };
    if let Some(capacity) = status.capacity().present().cloned() {
        status.set_default(NodeStatus::ALLOCATABLE, capacity);
    }
    for list in RESOURCES {
        canonicalize_list(status.get_mut(list));
    }
}

/// `podCIDR` is the first of `podCIDRs`.
fn pod_networks(spec: &mut NodeSpec) {
    match (spec.pod_cidr(), spec.pod_cidrs().first().unwrap_or_default()) {
        (one, first) if one == first => {}
        ("", first) => spec.set_pod_cidr(api_json::Text::new(first)),
        (one, _) => spec.set_pod_cidrs([one.to_owned()]),
    }
}

fn validate(node: &Value) -> Causes {
    findings_of::<Node>(node, |node, findings| {
        let (spec, status) = (node.field(Node::SPEC), node.field(Node::STATUS));
        // Kubernetes, too, says `metadata.taints` here.
        taints(spec.field(NodeSpec::TAINTS).shown_at(Path::root("metadata.taints")), findings);
        for list in RESOURCES.map(|list| status.field(list)) {
            for (name, amount) in list.iter() {
                if amount.quantity().is_some_and(|amount| amount.sign().is_lt()) {
                    findings.invalid(list.at.field(name), amount.json(), NEGATIVE);
                }
            }
        }
        let networks = spec.field(NodeSpec::POD_CIDRS);
        networks.items().for_each(|network| network.name(names::legacy_cidr, findings));
        let families = |v6: bool| networks.iter().filter(|network| network.contains(':') == v6).count();
        if families(true) > 1 || families(false) > 1 {
            networks.invalid("may specify no more than one CIDR for each IP family", findings);
        }
    })
}

fn taints(taints: Cursor<'_, ListOf<Taint>>, findings: &mut Findings) {
    let mut seen = BTreeSet::new();
    for taint in taints.items() {
        taint.field(Taint::KEY).name(names::qualified_name, findings);
        let messages = names::label_value(taint.value());
        if !messages.is_empty() {
            taint.field(Taint::VALUE).invalid(&messages.join(";"), findings);
        }
        taint.field(Taint::EFFECT).required_one_of(TAINT_EFFECTS, findings);
        if !seen.insert((taint.read().key(), taint.read().text(Taint::EFFECT).unwrap_or_default())) {
            findings.duplicate_because(taint.at, taint.value, "taints must be unique by key and effect pair");
        }
    }
}

fn validate_update(new: &Value, old: &Value) -> Causes {
    findings_of::<Node>(new, |node, findings| {
        let (spec, status, old) = (node.field(Node::SPEC), node.field(Node::STATUS), Node::of(old).spec());
        let addresses = status.field(NodeStatus::ADDRESSES);
        let mut seen = BTreeSet::new();
        for address in addresses.items() {
            if !seen.insert((address.read().type_(), address.read().address())) {
                findings.duplicate(address.at, address.value);
            }
        }
        if !old.pod_cidrs().is_empty() && spec.pod_cidrs() != old.pod_cidrs() {
            let message = "node updates may not change podCIDR except from \"\" to valid";
            findings.forbidden(spec.at.child(NodeSpec::POD_CIDRS), message);
        }
        let (id, before) = (spec.provider_id(), old.provider_id());
        if !before.is_empty() && id != before {
            let message =
                if id.is_empty() { "field cannot be cleared once set" } else { "field cannot be modified once set" };
            findings.invalid(spec.at.child(NodeSpec::PROVIDER_ID), &Value::Null, message);
        }
    })
}

fn cells(object: &Value, now_us: i64) -> Vec<Cell> {
    let node = Node::of(object);
    let status = node.status();
    let mut state = match status.conditions().condition("Ready").map(NodeCondition::status) {
        None => "Unknown",
        Some(Some(ConditionStatus::True)) => "Ready",
        Some(_) => "NotReady",
    }
    .to_owned();
    if node.spec().unschedulable() == Some(true) {
        state.push_str(",SchedulingDisabled");
    }
    let mut roles: Vec<&str> = node
        .metadata()
        .labels()
        .iter()
        .filter_map(|(key, value)| match key {
            "kubernetes.io/role" => Some(value),
            key => key.strip_prefix("node-role.kubernetes.io/"),
        })
        .filter(|role| !role.is_empty())
        .collect();
    roles.sort_unstable();
    roles.dedup();
    let roles = if roles.is_empty() { "<none>".to_owned() } else { roles.join(",") };
    let address = |kind: &str| {
        status.addresses().iter().find(|address| address.type_() == kind).map_or("<none>", NodeAddress::address)
    };
    let info = status.node_info();
    let known = |text| if str::is_empty(text) { "<unknown>" } else { text };
    let kernel = match info.architecture() {
        "" => known(info.kernel_version()).to_owned(),
        architecture => format!("{} ({architecture})", known(info.kernel_version())),
    };
    vec![
        state.into(),
        roles.into(),
        age(object, now_us),
        info.kubelet_version().into(),
        address("InternalIP").into(),
        address("ExternalIP").into(),
        known(info.os_image()).into(),
        kernel.into(),
        known(info.container_runtime_version()).into(),
    ]
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn nodes_are_judged_as_kubernetes_judges_them() {
        let check = |node: Value, expected: &[&str]| {
            let found: Vec<String> = validate(&node).iter().map(ToString::to_string).collect();
            assert_eq!(found, expected);
        };
        check(json!({"spec": {"podCIDRs": ["10.0.0.0/24"], "taints": [{"key": "a", "effect": "NoSchedule"}]}}), &[]);
        check(json!({"spec": {"taints": [{"key": "a"}]}}), &["metadata.taints[0].effect: Required value"]);
        check(
            json!({"spec": {"taints": [{"key": "a", "effect": "NoSchedule"}, {"key": "a", "value": "b", "effect": "NoSchedule"}]}}),
            &[
                "metadata.taints[1]: Duplicate value: {\"key\":\"a\",\"value\":\"b\",\"effect\":\"NoSchedule\"}: taints must be unique by key and effect pair",
            ],
        );
        check(
            json!({"spec": {"podCIDRs": ["x"]}}),
            &[
                "spec.podCIDRs[0]: Invalid value: \"x\": must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)",
            ],
        );
    }

    #[test]
    fn what_a_node_was_given_stays() {
        let old = json!({"spec": {"podCIDRs": ["10.0.0.0/24"], "providerID": "a"}});
        let new = json!({"spec": {"podCIDRs": ["10.0.1.0/24"], "providerID": "b"}});
        let found: Vec<String> = validate_update(&new, &old).iter().map(ToString::to_string).collect();
        assert_eq!(
            found,
            [
                "spec.podCIDRs: Forbidden: node updates may not change podCIDR except from \"\" to valid",
                "spec.providerID: Invalid value: null: field cannot be modified once set",
            ]
        );
    }

    #[test]
    fn a_row_shows_state_and_roles() {
        let node = json!({
            "metadata": {"labels": {"node-role.kubernetes.io/worker": "", "node-role.kubernetes.io/control-plane": ""}},
            "spec": {"unschedulable": true},
            "status": {"conditions": [{"type": "Ready", "status": "True"}], "addresses": [{"type": "InternalIP", "address": "10.0.0.1"}],
                       "nodeInfo": {"kubeletVersion": "v1", "kernelVersion": "6.1", "architecture": "amd64"}},
        });
        let row = cells(&node, 0);
        let shown: Vec<&str> = row.iter().filter_map(Value::as_str).collect();
        assert_eq!(
            shown,
            [
                "Ready,SchedulingDisabled",
                "control-plane,worker",
                "<unknown>",
                "v1",
                "10.0.0.1",
                "<none>",
                "<unknown>",
                "6.1 (amd64)",
                "<unknown>"
            ]
        );
    }
}
