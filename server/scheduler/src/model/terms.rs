//! The terms by which a pod selects nodes and other pods.

use std::collections::BTreeSet;

use api_json::{Text, Value};
use api_kinds::path::{has, integer, items, text};
use api_kinds::selector::{Operator, Requirement, Selector};

use super::{Node, Taint, strings};

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// A toleration of a pod or of a request for devices.
#[derive(Clone, Debug)]
pub struct Toleration {
    /// An empty key or effect matches every one.
    pattern: Taint,
    operator: Text,
}

impl Toleration {
    pub fn of(json: &Value) -> Self {
        Self { pattern: Taint::of(json), operator: text(json, "operator").into() }
    }

    pub fn tolerates(&self, taint: &Taint) -> bool {
        let Taint { key, value, effect } = &self.pattern;
        let numbers = || taint.value.parse::<i64>().ok().zip(value.parse::<i64>().ok());
        (effect.is_empty() || *effect == taint.effect)
            && (key.is_empty() || *key == taint.key)
            && match &*self.operator {
                "Exists" => true,
                "Gt" => numbers().is_some_and(|(taint, own)| taint > own),
                "Lt" => numbers().is_some_and(|(taint, own)| taint < own),
                _ => *value == taint.value,
            }
    }
}

/// A `NodeSelectorTerm`: all its requirements must hold; one without requirements matches no node.
#[derive(Clone, Debug)]
pub struct NodeTerm {
    labels: Selector,
    fields: Selector,
}

impl NodeTerm {
    fn of(json: &Value) -> Self {
        let read = |field| Selector(items(json, field).iter().map(Selector::expression).collect());
        Self { labels: read("matchExpressions"), fields: read("matchFields") }
    }

    pub fn matches(&self, node: &Node) -> bool {
        !(self.labels.is_empty() && self.fields.is_empty())
            && self.labels.matches_json(&node.labels)
            && self.fields.matches(|key| (key == "metadata.name").then_some(&*node.name))
    }

    fn names(&self) -> Option<&[String]> {
        self.fields.0.iter().find_map(|requirement| match &requirement.operator {
            Operator::In(names) => Some(&names[..]),
            _ => None,
        })
    }
}

/// A `NodeSelector`: one of its terms must match. An absent one matches every node.
#[derive(Clone, Debug, Default)]
pub struct NodeSelector(Option<Vec<NodeTerm>>);

impl NodeSelector {
    pub fn of(json: &Value) -> Self {
        Self(json.is_object().then(|| items(json, "nodeSelectorTerms").iter().map(NodeTerm::of).collect()))
    }

    pub fn matches(&self, node: &Node) -> bool {
        self.0.as_ref().is_none_or(|terms| terms.iter().any(|term| term.matches(node)))
    }

    /// The only nodes that can match, if every term names some: so it is for the pods of a DaemonSet.
    pub fn names(&self) -> Option<BTreeSet<&str>> {
        let lists: Option<Vec<_>> = self.0.as_ref()?.iter().map(NodeTerm::names).collect();
        Some(lists?.into_iter().flatten().map(String::as_str).collect())
    }
}

/// A `NodeAffinity`.
#[derive(Clone, Debug, Default)]
pub struct NodeAffinity {
    pub required: NodeSelector,
    pub preferred: Vec<(i64, NodeTerm)>,
}

impl NodeAffinity {
    pub fn of(json: &Value) -> Self {
        let weighted = |term: &Value| (integer(term, "weight"), NodeTerm::of(&term["preference"]));
        let preferred = items(json, PREFERRED).iter().map(weighted).collect();
        Self { required: NodeSelector::of(&json[REQUIRED]), preferred }
    }
}

/// A `PodAffinityTerm`.
#[derive(Clone, Debug)]
pub struct PodTerm {
    pub selector: Selector,
    pub namespaces: Vec<Text>,
    pub namespace_selector: Option<Selector>,
    pub topology_key: Text,
}

impl PodTerm {
    /// The required terms of a pod's affinity or anti-affinity.
    pub fn required(rules: &Value, metadata: &Value) -> Vec<Self> {
        items(rules, REQUIRED).iter().map(|term| Self::of(term, metadata)).collect()
    }

    /// The preferred terms, with their weights.
    pub fn preferred(rules: &Value, metadata: &Value) -> impl Iterator<Item = (i64, Self)> {
        let terms = items(rules, PREFERRED).iter();
        terms.map(|term| (integer(term, "weight"), Self::of(&term["podAffinityTerm"], metadata)))
    }

    fn of(json: &Value, metadata: &Value) -> Self {
        let mut namespaces: Vec<Text> = strings(json, "namespaces").map(Text::from).collect();
        let namespace_selector =
            has(json, "namespaceSelector").then(|| Selector::from_object(&json["namespaceSelector"]));
        if namespaces.is_empty() && namespace_selector.is_none() {
            namespaces.push(text(metadata, "namespace").into());
        }
        let selector = pod_selector(json, &metadata["labels"]);
        Self { selector, namespaces, namespace_selector, topology_key: text(json, "topologyKey").into() }
    }
}

/// A topology spread constraint (KEP-895).
#[derive(Clone, Debug)]
pub struct SpreadConstraint {
    pub max_skew: i64,
    pub topology_key: Text,
    /// `DoNotSchedule` rather than `ScheduleAnyway`.
    pub is_hard: bool,
    pub selector: Selector,
    /// With fewer domains, the lowest count is taken as 0.
    pub min_domains: i64,
    /// Whether only nodes count that match the pod's node affinity.
    pub honors_affinity: bool,
    /// Whether only nodes count whose taints the pod tolerates.
    pub honors_taints: bool,
}

impl SpreadConstraint {
    pub fn of(json: &Value, labels: &Value) -> Self {
        Self {
            max_skew: integer(json, "maxSkew"),
            topology_key: text(json, "topologyKey").into(),
            is_hard: json["whenUnsatisfiable"] != "ScheduleAnyway",
            selector: pod_selector(json, labels),
            min_domains: integer(json, "minDomains"),
            honors_affinity: json["nodeAffinityPolicy"] != "Ignore",
            honors_taints: json["nodeTaintsPolicy"] == "Honor",
        }
    }
}

/// The `labelSelector` of a term, with the pod's own values for `matchLabelKeys` and `mismatchLabelKeys` (KEP-3243, KEP-3633).
fn pod_selector(term: &Value, labels: &Value) -> Selector {
    let mut selector = Selector::from_object(&term["labelSelector"]);
    let mut require = |field, operator: fn(String) -> Operator| {
        let own = strings(term, field).filter_map(|key| Some((key.to_owned(), labels[key].as_str()?)));
        selector.0.extend(own.map(|(key, value)| Requirement { key, operator: operator(value.to_owned()) }));
    };
    require("matchLabelKeys", Operator::Equals);
    require("mismatchLabelKeys", Operator::NotEquals);
    selector
}
