//! Which nodes a DaemonSet's pods go to: all that would have them, whatever room there is.

use api_json::{Text, Value, json};

use crate::model::{Node, PodClass};

/// What the pods of a DaemonSet ask of a node.
#[derive(Debug)]
pub struct Daemon {
    class: PodClass,
    node_name: Option<Text>,
}

/// What a node is to a DaemonSet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fit {
    /// It is to have a pod.
    Wanted,
    /// It gets none, but one that is there stays.
    Kept,
    /// It is to have none.
    Unfit,
}

impl Daemon {
    /// Of a DaemonSet; `None` when it is none.
    pub fn of(set: &Value) -> Option<Self> {
        let mut spec = set["spec"]["template"].get("spec")?.clone();
        spec["tolerations"] = tolerations(&spec).into();
        let node_name = spec["nodeName"].as_str().filter(|name| !name.is_empty()).map(Text::from);
        Some(Self { class: PodClass::of(0, &json!({"spec": spec})), node_name })
    }

    /// What a node is to it.
    pub fn fit(&self, node: &Node) -> Fit {
        let pod = &self.class;
        if self.node_name.as_ref().is_some_and(|name| *name != node.name) || !pod.admits(node) {
            Fit::Unfit
        } else if pod.tolerates_node(node) {
            Fit::Wanted
        } else if node.taints.iter().all(|taint| taint.effect != "NoExecute" || pod.tolerates(taint)) {
            Fit::Kept
        } else {
            Fit::Unfit
        }
    }
}

/// The tolerations of a DaemonSet's pods: those of its template, and those of troubles that its pods are there to live through.
pub fn tolerations(spec: &Value) -> Vec<Value> {
    let mut all = spec["tolerations"].as_array().cloned().unwrap_or_default();
    let troubles = [
        ("not-ready", "NoExecute"),
        ("unreachable", "NoExecute"),
        ("disk-pressure", "NoSchedule"),
        ("memory-pressure", "NoSchedule"),
        ("pid-pressure", "NoSchedule"),
        ("unschedulable", "NoSchedule"),
        ("network-unavailable", "NoSchedule"),
    ];
    let troubles = troubles.into_iter().filter(|(key, _)| *key != "network-unavailable" || spec["hostNetwork"] == true);
    for (key, effect) in troubles {
        let toleration = json!({"key": format!("node.kubernetes.io/{key}"), "operator": "Exists", "effect": effect});
        // For ever, where the template says for how long.
        let is_same =
            |own: &&mut Value| ["key", "operator", "effect"].iter().all(|field| own[*field] == toleration[*field]);
        match all.iter_mut().find(is_same) {
            Some(own) => *own = toleration,
            None => all.push(toleration),
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(spec: &Value) -> Node {
        Node::of(&json!({"metadata": {"name": "n1", "labels": {"disk": "ssd"}}, "spec": spec}))
    }

    #[test]
    fn a_daemon_runs_wherever_it_is_tolerated() {
        let check = |template: Value, taints: &[(&str, &str)], expected: Fit| {
            let daemon = Daemon::of(&json!({"spec": {"template": {"spec": template}}})).unwrap();
            let taints: Vec<Value> = taints.iter().map(|(key, effect)| json!({"key": key, "effect": effect})).collect();
            assert_eq!(daemon.fit(&node(&json!({"taints": taints}))), expected, "{template} {taints:?}");
        };
        check(json!({}), &[], Fit::Wanted);
        check(json!({"nodeSelector": {"disk": "ssd"}}), &[], Fit::Wanted);
        check(json!({"nodeSelector": {"disk": "hdd"}}), &[], Fit::Unfit);
        check(json!({"nodeName": "n2"}), &[], Fit::Unfit);
        check(json!({}), &[("a", "NoSchedule")], Fit::Kept);
        check(json!({}), &[("a", "NoExecute")], Fit::Unfit);
        check(json!({}), &[("a", "PreferNoSchedule")], Fit::Wanted);
        check(json!({"tolerations": [{"key": "a", "operator": "Exists"}]}), &[("a", "NoExecute")], Fit::Wanted);
        // What a node is troubled by is no reason to leave it.
        check(json!({}), &[("node.kubernetes.io/unschedulable", "NoSchedule")], Fit::Wanted);
        check(json!({}), &[("node.kubernetes.io/unreachable", "NoExecute")], Fit::Wanted);
        check(json!({}), &[("node.kubernetes.io/network-unavailable", "NoSchedule")], Fit::Kept);
        check(json!({"hostNetwork": true}), &[("node.kubernetes.io/network-unavailable", "NoSchedule")], Fit::Wanted);
    }

    #[test]
    fn daemons_tolerate_an_unreachable_node_for_ever() {
        let short = json!({"key": "node.kubernetes.io/unreachable", "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": 5});
        let all = tolerations(&json!({"tolerations": [short]}));
        let found: Vec<&Value> = all.iter().filter(|one| one["key"] == short["key"]).collect();
        assert_eq!(found, [&json!({"key": short["key"], "operator": "Exists", "effect": "NoExecute"})]);
        assert_eq!(all.len(), 6);
    }
}
