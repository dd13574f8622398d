//! Equivalence classes: what the pods of one template have in common, decoded once.

use api_json::{Text, Value};
use api_kinds::path::{integer, items, text};
use api_kinds::selector::Selector;
use panic_boundary::Panic;

use super::{Node, NodeAffinity, PodTerm, Resources, SpreadConstraint, Taint, Toleration};

/// The hash of the fields that make a class.
pub type ClassId = u128;

/// Pods that no plugin can tell apart, but by name.
#[derive(Debug)]
pub struct PodClass {
    pub id: ClassId,
    pub namespace: Text,
    pub labels: Value,
    /// Kind and name of the controller.
    pub owner: Option<(Text, Text)>,
    pub scheduler_name: Text,
    pub is_gated: bool,
    pub priority: i64,
    pub never_preempts: bool,
    /// `namespace/name` of the PodGroup.
    pub group: Option<String>,
    pub request: Resources,
    /// The request for scores: see [`Resources::NOMINAL`].
    pub nominal_request: Resources,
    /// Init containers first.
    pub containers: Vec<Container>,
    pub host_ports: Vec<HostPort>,
    pub node_selector: Selector,
    pub node_affinity: NodeAffinity,
    pub tolerations: Vec<Toleration>,
    pub affinity: Vec<PodTerm>,
    pub anti_affinity: Vec<PodTerm>,
    /// Preferred affinity with weights; those of anti-affinity are negative.
    pub preferences: Vec<(i64, PodTerm)>,
    pub spread: Vec<SpreadConstraint>,
    /// The volumes that are claims or disks.
    pub volumes: Vec<Value>,
    /// `spec.resourceClaims`
    pub device_claims: Vec<Value>,
    /// `status.resourceClaimStatuses`
    pub generated_claims: Vec<Value>,
    pub is_user_namespace_on_host_network: bool,
    /// Set when the pods could not be decoded. The class then has their namespace and scheduler only, and gets no node.
    pub decoding_panic: Option<Panic>,
}

/// A container or an init container.
#[derive(Debug)]
pub struct Container {
    pub name: Text,
    pub image: Text,
    pub request: Resources,
    /// False for an init container that ends before the next one starts.
    pub keeps_running: bool,
    pub restarts_all: bool,
}

/// A port on the node.
#[derive(Debug)]
pub struct HostPort {
    /// `None` for every address.
    pub ip: Option<Text>,
    pub protocol: Text,
    pub number: i64,
}

impl PodClass {
    pub fn of(id: ClassId, pod: &Value) -> Self {
        let (metadata, spec) = (&pod["metadata"], &pod["spec"]);
        let (namespace, labels) = (text(metadata, "namespace"), &metadata["labels"]);
        let owner = items(metadata, "ownerReferences").iter().find(|owner| owner["controller"] == true);
        let (near, apart) = (&spec["affinity"]["podAffinity"], &spec["affinity"]["podAntiAffinity"]);
        let aversions = PodTerm::preferred(apart, metadata).map(|(weight, term)| (-weight, term));
        let init = items(spec, "initContainers").iter().map(|json| (json, json["restartPolicy"] == "Always"));
        let containers = init.chain(items(spec, "containers").iter().map(|json| (json, true)));
        let ports = containers.clone().filter(|(_, runs)| *runs).flat_map(|(json, _)| items(json, "ports"));
        let spread = items(spec, "topologySpreadConstraints").iter();
        Self {
            id,
            namespace: namespace.into(),
            labels: labels.clone(),
            owner: owner.map(|owner| (text(owner, "kind").into(), text(owner, "name").into())),
            scheduler_name: text(spec, "schedulerName").into(),
            is_gated: !items(spec, "schedulingGates").is_empty(),
            priority: integer(spec, "priority"),
            never_preempts: spec["preemptionPolicy"] == "Never",
            group: spec["schedulingGroup"]["podGroupName"].as_str().map(|name| format!("{namespace}/{name}")),
            request: Resources::requested_by(pod, &Resources::default()),
            nominal_request: Resources::requested_by(pod, &Resources::NOMINAL),
            containers: containers.map(|(json, keeps_running)| Container::of(json, keeps_running)).collect(),
            host_ports: ports.filter_map(HostPort::of).collect(),
            node_selector: Selector::from_map(&spec["nodeSelector"]),
            node_affinity: NodeAffinity::of(&spec["affinity"]["nodeAffinity"]),
            tolerations: items(spec, "tolerations").iter().map(Toleration::of).collect(),
            affinity: PodTerm::required(near, metadata),
            anti_affinity: PodTerm::required(apart, metadata),
            preferences: PodTerm::preferred(near, metadata).chain(aversions).collect(),
            spread: spread.map(|json| SpreadConstraint::of(json, labels)).collect(),
            volumes: items(spec, "volumes").to_vec(),
            device_claims: items(spec, "resourceClaims").to_vec(),
            generated_claims: items(&pod["status"], "resourceClaimStatuses").to_vec(),
            is_user_namespace_on_host_network: spec["hostNetwork"] == true && spec["hostUsers"] == false,
            decoding_panic: None,
        }
    }

    /// Whether a node matches `nodeSelector` and the required node affinity.
    pub fn admits(&self, node: &Node) -> bool {
        self.node_selector.matches_json(&node.labels) && self.node_affinity.required.matches(node)
    }

    pub fn tolerates(&self, taint: &Taint) -> bool {
        self.tolerations.iter().any(|toleration| toleration.tolerates(taint))
    }

    /// Whether no taint of the node keeps it away.
    pub fn tolerates_node(&self, node: &Node) -> bool {
        node.taints.iter().all(|taint| !taint.is_hard() || self.tolerates(taint))
    }

    /// All terms of pod affinity and anti-affinity.
    pub fn pod_terms(&self) -> impl Iterator<Item = &PodTerm> {
        self.affinity.iter().chain(&self.anti_affinity).chain(self.preferences.iter().map(|(_, term)| term))
    }

    /// The key of an object in its namespace.
    pub fn key_of(&self, name: &str) -> String {
        format!("{}/{name}", self.namespace)
    }
}

impl Container {
    fn of(json: &Value, keeps_running: bool) -> Self {
        Self {
            name: text(json, "name").into(),
            image: text(json, "image").into(),
            request: Resources::of(&json["resources"]["requests"]),
            keeps_running,
            restarts_all: items(json, "restartPolicyRules").iter().any(|rule| rule["action"] == "RestartAllContainers"),
        }
    }
}

impl HostPort {
    fn of(json: &Value) -> Option<Self> {
        Some(Self {
            number: json["hostPort"].as_i64().filter(|number| *number > 0)?,
            ip: json["hostIP"].as_str().filter(|ip| !matches!(*ip, "" | "0.0.0.0")).map(Text::from),
            protocol: json["protocol"].as_str().unwrap_or("TCP").into(),
        })
    }
}
