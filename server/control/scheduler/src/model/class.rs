//! Equivalence classes: what the pods of one template have in common, decoded once.

use api_json::Text;
use api_kinds::pod::requests::is_sidecar;
use api_kinds::pod::tolerations::{AnyTaint, AnyToleration};
use api_kinds::selector::Selector;
use api_types::View;
use api_types::core::{
    self, ContainerPort, PodResourceClaim, PodResourceClaimStatus, PodSchedulingGroup,
    PreemptionPolicy, Protocol, Volume,
};
use panic_boundary::Panic;

use super::{Labels, Node, NodeAffinity, PodTerm, Resources, SpreadConstraint, Toleration};

/// The hash of the fields that make a class.
pub type ClassId = u128;

/// Pods that plugins can tell apart only by name.
#[derive(Debug)]
pub struct PodClass {
    pub id: ClassId,
    pub namespace: Text,
    pub labels: Labels,
    /// Kind and name of the controller.
    pub owner: Option<(Text, Text)>,
    pub scheduler_name: Text,
    pub is_gated: bool,
    pub priority: i64,
    pub never_preempts: bool,
    /// `namespace/name` of the PodGroup.
    pub group: Option<String>,
    pub request: Resources,
    /// The request for scores: see [`Resources::non_zero_requested_by`].
    pub non_zero_request: Resources,
    /// Set while the node defers a resize: what the pod holds without the resize.
    pub granted_request: Option<Resources>,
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
    pub volumes: Vec<Volume>,
    /// `spec.resourceClaims`
    pub device_claims: Vec<PodResourceClaim>,
    /// `status.resourceClaimStatuses`
    pub generated_claims: Vec<PodResourceClaimStatus>,
    pub is_user_namespace_on_host_network: bool,
    /// Set when the pods could not be decoded. The class then has their namespace and scheduler
    /// only, and gets no node.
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
    /// Whether a restart rule has the action `RestartAllContainers`.
    pub restarts_all: bool,
}

/// A port on the node.
#[derive(Debug)]
pub struct HostPort {
    /// `None` for every address.
    pub ip: Option<Text>,
    pub protocol: Protocol,
    pub number: i64,
}

impl PodClass {
    pub fn of(id: ClassId, pod: &core::Pod) -> Self {
        let metadata = pod.metadata();
        let spec = pod.spec();
        let namespace = metadata.namespace();
        let labels = metadata.labels();
        let owner =
            metadata.owner_references().iter().find(|owner| owner.controller() == Some(true));

        let affinity = spec.affinity().pod_affinity();
        let anti_affinity = spec.affinity().pod_anti_affinity();
        let preferred = PodTerm::preferred(
            affinity.preferred_during_scheduling_ignored_during_execution(),
            metadata,
        );
        let avoided = PodTerm::preferred(
            anti_affinity.preferred_during_scheduling_ignored_during_execution(),
            metadata,
        );

        let init =
            spec.init_containers().iter().map(|container| (container, is_sidecar(container)));
        let containers = init.chain(spec.containers().iter().map(|container| (container, true)));
        let ports = containers
            .clone()
            .filter(|(_, keeps_running)| *keeps_running)
            .flat_map(|(container, _)| container.ports());

        let spread = spec.topology_spread_constraints().iter();
        let group = spec.scheduling_group().text(PodSchedulingGroup::POD_GROUP_NAME);
        Self {
            id,
            namespace: namespace.into(),
            labels: labels.clone(),
            owner: owner.map(|owner| (owner.kind().into(), owner.name().into())),
            scheduler_name: spec.scheduler_name().into(),
            is_gated: !spec.scheduling_gates().is_empty(),
            priority: spec.priority().unwrap_or(0),
            never_preempts: spec.preemption_policy() == Some(PreemptionPolicy::Never),
            group: group.map(|name| format!("{namespace}/{name}")),
            request: Resources::requested_by(pod),
            non_zero_request: Resources::non_zero_requested_by(pod),
            granted_request: Resources::granted_while_deferred(pod),
            containers: containers
                .map(|(container, keeps_running)| Container::of(container, keeps_running))
                .collect(),
            host_ports: ports.filter_map(HostPort::of).collect(),
            node_selector: Selector::from_map(spec.node_selector().json()),
            node_affinity: NodeAffinity::of(spec.affinity().node_affinity()),
            tolerations: spec.tolerations().iter().map(Toleration::of).collect(),
            affinity: PodTerm::required(
                affinity.required_during_scheduling_ignored_during_execution(),
                metadata,
            ),
            anti_affinity: PodTerm::required(
                anti_affinity.required_during_scheduling_ignored_during_execution(),
                metadata,
            ),
            preferences: preferred.chain(avoided.map(|(weight, term)| (-weight, term))).collect(),
            spread: spread.map(|constraint| SpreadConstraint::of(constraint, labels)).collect(),
            volumes: spec.volumes().iter().filter(|volume| is_storage(volume)).cloned().collect(),
            device_claims: spec.resource_claims().as_slice().to_vec(),
            generated_claims: pod.status().resource_claim_statuses().as_slice().to_vec(),
            is_user_namespace_on_host_network: spec.host_network() == Some(true)
                && spec.host_users() == Some(false),
            decoding_panic: None,
        }
    }

    /// Whether a node matches `nodeSelector` and the required node affinity.
    pub fn admits(&self, node: &Node) -> bool {
        self.node_selector.matches_json(node.labels.json())
            && self.node_affinity.required.matches(node)
    }

    pub fn tolerates(&self, taint: &impl AnyTaint) -> bool {
        self.tolerations.iter().any(|toleration| toleration.tolerates(taint))
    }

    /// Whether it tolerates all `NoSchedule` and `NoExecute` taints of the node.
    pub fn tolerates_node(&self, node: &Node) -> bool {
        node.taints.iter().all(|taint| !taint.is_hard() || self.tolerates(taint))
    }

    /// All terms of pod affinity and anti-affinity.
    pub fn pod_terms(&self) -> impl Iterator<Item = &PodTerm> {
        self.affinity
            .iter()
            .chain(&self.anti_affinity)
            .chain(self.preferences.iter().map(|(_, term)| term))
    }

    /// The key of an object in its namespace.
    pub fn key_of(&self, name: &str) -> String {
        format!("{}/{name}", self.namespace)
    }
}

/// Whether a volume is a claim or a disk.
fn is_storage(volume: &Volume) -> bool {
    volume.persistent_volume_claim().is_present()
        || volume.ephemeral().is_present()
        || volume.gce_persistent_disk().is_present()
        || volume.aws_elastic_block_store().is_present()
        || volume.iscsi().is_present()
        || volume.rbd().is_present()
}

impl Container {
    fn of(container: &core::Container, keeps_running: bool) -> Self {
        Self {
            name: container.name().into(),
            image: container.image().into(),
            request: Resources::of(container.resources().requests()),
            keeps_running,
            restarts_all: container
                .restart_policy_rules()
                .iter()
                .any(|rule| rule.action() == "RestartAllContainers"),
        }
    }
}

impl HostPort {
    fn of(port: &ContainerPort) -> Option<Self> {
        Some(Self {
            number: port.host_port().filter(|number| *number > 0)?,
            ip: Some(port.host_ip()).filter(|ip| !matches!(*ip, "" | "0.0.0.0")).map(Text::from),
            protocol: port.protocol().unwrap_or(Protocol::Tcp),
        })
    }
}
