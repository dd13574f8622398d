//! The fields of a Node that several controllers read.

use api_json::Value;
use api_kinds::path::items;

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

/// Whether a node has reported that it is not ready, or has fallen silent.
pub fn is_unready(node: &Value) -> bool {
    matches!(readiness(node), Some("False" | "Unknown"))
}

/// Whether an administrator has declared that the node is shut down: nothing has to wait for its kubelet.
pub fn is_out_of_service(node: &Value) -> bool {
    taints(node).iter().any(|taint| taint["key"] == "node.kubernetes.io/out-of-service")
}

/// The region and zone within which evictions are limited.
pub fn failure_domain(node: &Value) -> String {
    let either = |beta: &str, name: &str| label(node, beta).or_else(|| label(node, name)).unwrap_or_default();
    let region = either("failure-domain.beta.kubernetes.io/region", "topology.kubernetes.io/region");
    format!("{region}/{}", either("failure-domain.beta.kubernetes.io/zone", ZONE))
}
