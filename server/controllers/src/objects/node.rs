//! The fields of a Node that several controllers read.

use api_json::Value;
use api_kinds::path::items;
use api_types::core::Node;
use api_types::{ConditionStatus, View};

/// The label with a node's zone.
pub const ZONE: &str = "topology.kubernetes.io/zone";

/// The taints of a node.
pub fn taints(node: &Value) -> &[Value] {
    items(&node["spec"], "taints")
}

/// The value of a node's label.
pub fn label<'a>(node: &'a Value, name: &str) -> Option<&'a str> {
    node["metadata"]["labels"][name].as_str()
}

/// The status of the condition Ready; `None` before a node has reported one.
pub fn readiness(node: &Value) -> Option<&str> {
    super::conditions::find(node, "Ready")?["status"].as_str()
}

/// What controllers conclude from a Node.
pub trait NodeExt {
    /// The status of the condition Ready; `None` before the node has reported one.
    fn readiness(&self) -> Option<ConditionStatus>;

    /// Whether it has reported that it is not ready, or has fallen silent.
    fn is_unready(&self) -> bool {
        matches!(self.readiness(), Some(ConditionStatus::False | ConditionStatus::Unknown))
    }

    /// Whether an administrator has declared that it is shut down: nothing has to wait for its kubelet.
    fn is_out_of_service(&self) -> bool;

    /// The region and zone within which evictions are limited.
    fn failure_domain(&self) -> String;
}

impl NodeExt for Node {
    fn readiness(&self) -> Option<ConditionStatus> {
        self.status().conditions().status_of("Ready")
    }

    fn is_out_of_service(&self) -> bool {
        self.spec().taints().iter().any(|taint| taint.key() == "node.kubernetes.io/out-of-service")
    }

    fn failure_domain(&self) -> String {
        let labels = self.metadata().labels();
        let either = |beta: &str, name: &str| labels.get(beta).unwrap_or_else(|| labels.at(name));
        let region = either("failure-domain.beta.kubernetes.io/region", "topology.kubernetes.io/region");
        format!("{region}/{}", either("failure-domain.beta.kubernetes.io/zone", ZONE))
    }
}

/// As [`NodeExt::is_unready`].
pub fn is_unready(node: &Value) -> bool {
    Node::of(node).is_unready()
}

/// As [`NodeExt::is_out_of_service`].
pub fn is_out_of_service(node: &Value) -> bool {
    Node::of(node).is_out_of_service()
}

/// As [`NodeExt::failure_domain`].
pub fn failure_domain(node: &Value) -> String {
    Node::of(node).failure_domain()
}
