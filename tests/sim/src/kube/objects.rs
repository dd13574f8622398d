//! Kubernetes objects in the log, as far as checkers and nodes read them.

use api_json::Value;
use raft_state::Event;
use serde::Deserialize;

/// The prefix of pods' keys.
pub const PODS: &[u8] = b"/registry/core/pods/";
/// The prefix of nodes' keys.
pub const NODES: &[u8] = b"/registry/core/nodes/";
/// The prefix of ConfigMaps' keys.
pub const CONFIG_MAPS: &[u8] = b"/registry/core/configmaps/";
/// The prefix of Deployments' keys.
pub const DEPLOYMENTS: &[u8] = b"/registry/apps/deployments/";

/// An object's `metadata`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Meta {
    /// `name`
    pub name: String,
    /// `uid`
    pub uid: String,
    /// `generation`: counts changes of the spec.
    pub generation: i64,
    /// `creationTimestamp`
    pub creation_timestamp: Option<String>,
    /// `deletionTimestamp`: set once deletion was requested.
    pub deletion_timestamp: Option<String>,
    /// `ownerReferences`
    pub owner_references: Vec<Owner>,
    /// `labels`
    pub labels: Labels,
}

/// The labels that checkers read.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Labels {
    /// `app`
    pub app: String,
    /// The ordinal of a StatefulSet's pod.
    #[serde(rename = "apps.kubernetes.io/pod-index")]
    pub ordinal: String,
}

/// An owner reference.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Owner {
    /// The owner's uid.
    pub uid: String,
}

/// An object.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Object {
    /// `metadata`
    pub metadata: Meta,
    /// `spec`
    pub spec: Value,
    /// `status`
    pub status: Value,
}

/// The object of an event, when its key has this prefix and its value can be decoded.
pub fn object(event: &Event, prefix: &[u8]) -> Option<Object> {
    event.entry.key.starts_with(prefix).then(|| api_json::from_slice(&event.entry.value()).ok())?
}

impl Object {
    /// The node that a pod is bound to; empty for none.
    pub fn node(&self) -> &str {
        self.spec["nodeName"].as_str().unwrap_or_default()
    }

    /// Whether a pod has ended for good.
    pub fn is_finished(&self) -> bool {
        matches!(self.status["phase"].as_str(), Some("Succeeded" | "Failed"))
    }

    /// Whether a pod is neither finished nor being deleted.
    pub fn is_alive(&self) -> bool {
        self.metadata.deletion_timestamp.is_none() && !self.is_finished()
    }

    /// Whether a pod is alive and ready.
    pub fn is_available(&self) -> bool {
        self.is_alive() && self.is("Ready")
    }

    /// Whether a condition is true.
    pub fn is(&self, condition: &str) -> bool {
        let mut conditions = self.status["conditions"].as_array().into_iter().flatten();
        conditions.any(|c| c["type"] == condition && c["status"] == "True")
    }

    /// Whether the status is of the current spec, and has this count in all these fields.
    pub fn reports(&self, fields: &[&str], count: usize) -> bool {
        self.status["observedGeneration"].as_i64() == Some(self.metadata.generation)
            && fields.iter().all(|field| self.count(field) == count)
    }

    /// A number of the status, 0 when it is missing.
    pub fn count(&self, field: &str) -> usize {
        usize::try_from(self.status[field].as_u64().unwrap_or(0)).unwrap_or(usize::MAX)
    }

    /// `spec.replicas`
    pub fn replicas(&self) -> usize {
        usize::try_from(self.spec["replicas"].as_u64().unwrap_or(1)).unwrap_or(usize::MAX)
    }
}

/// A CPU quantity such as `250m` or `2` in millicores.
pub fn millicores(quantity: &Value) -> u64 {
    let text = quantity.as_str().unwrap_or("0");
    match text.strip_suffix('m') {
        Some(thousandths) => thousandths.parse().unwrap_or(0),
        None => text.parse::<u64>().unwrap_or(0) * 1000,
    }
}
