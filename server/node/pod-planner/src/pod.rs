//! The fields of a pod that the agent reads.

use std::collections::BTreeMap;

use serde::Deserialize;

/// A pod, reduced to the fields that its lifecycle on a node depends on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Pod {
    /// Metadata.
    pub metadata: Metadata,
    /// The desired state.
    #[serde(default)]
    pub spec: PodSpec,
    /// The last reported status.
    #[serde(default)]
    pub status: PodStatus,
}

/// The fields of `metadata`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Metadata {
    /// Name.
    pub name: String,
    /// Namespace.
    #[serde(default)]
    pub namespace: String,
    /// UID.
    #[serde(default)]
    pub uid: String,
    /// Generation of the spec.
    #[serde(default)]
    pub generation: i64,
    /// When the pod must be gone; `None` while it is not being deleted.
    pub deletion_timestamp: Option<String>,
    /// The grace period of the deletion, seconds.
    pub deletion_grace_period_seconds: Option<i64>,
    /// Annotations: they control the simulated runtime.
    #[serde(default)]
    pub annotations: BTreeMap<String, String>,
}

/// The fields of `spec`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodSpec {
    /// Name of its node.
    #[serde(default)]
    pub node_name: String,
    /// Init containers, which run one after another.
    #[serde(default)]
    pub init_containers: Vec<Container>,
    /// Containers, which run in parallel.
    #[serde(default)]
    pub containers: Vec<Container>,
    /// `Always`, `OnFailure`, `Never`.
    #[serde(default)]
    pub restart_policy: String,
    /// Whether it uses the node's network.
    #[serde(default)]
    pub host_network: bool,
    /// Conditions that must hold, beside those of the containers, before it is ready.
    #[serde(default)]
    pub readiness_gates: Vec<ReadinessGate>,
}

/// A container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Container {
    /// Name of the container.
    pub name: String,
    /// Image.
    #[serde(default)]
    pub image: String,
    /// `Always` makes an init container a sidecar.
    pub restart_policy: Option<String>,
}

/// A readiness gate.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReadinessGate {
    /// The condition that must be True.
    pub condition_type: String,
}

/// The fields of `status`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodStatus {
    /// `Pending`, `Running`, `Succeeded`, `Failed`.
    #[serde(default)]
    pub phase: String,
    /// Address of the pod; `None` before it has one.
    #[serde(rename = "podIP")]
    pub pod_ip: Option<String>,
    /// When the node accepted it.
    pub start_time: Option<String>,
    /// All conditions: those of other writers are kept.
    #[serde(default)]
    pub conditions: Vec<api_json::Value>,
    /// The containers' restart counts, which survive a restart of the agent.
    #[serde(default)]
    pub container_statuses: Vec<ContainerStatus>,
}

/// The fields of a container status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ContainerStatus {
    /// Name of the container.
    pub name: String,
    /// Number of restarts.
    #[serde(default)]
    pub restart_count: u32,
}

impl Pod {
    /// Whether it has a deletion timestamp.
    pub fn deleting(&self) -> bool {
        self.metadata.deletion_timestamp.is_some()
    }

    /// Whether its phase is Succeeded or Failed.
    pub fn finished(&self) -> bool {
        matches!(self.status.phase.as_str(), "Succeeded" | "Failed")
    }

    /// Whether a container with this exit code restarts.
    pub fn restarts_after(&self, exit_code: i32) -> bool {
        match self.spec.restart_policy.as_str() {
            "Never" => false,
            "OnFailure" => exit_code != 0,
            _ => true,
        }
    }
}
