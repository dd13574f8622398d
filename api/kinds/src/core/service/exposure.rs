//! How a Service is exposed: its type, and the addresses and ports that follow from it.

use api_json::Value;

use crate::path::{is_true, items, text};

/// `ClusterIP`, `NodePort` …
pub(super) fn kind(object: &Value) -> &str {
    text(&object["spec"], "type")
}

/// Whether a Service has no address of its own, but its endpoints'.
pub fn is_headless(object: &Value) -> bool {
    text(&object["spec"], "clusterIP") == "None"
        || items(&object["spec"], "clusterIPs").first().is_some_and(|ip| ip == "None")
}

/// Whether a Service gets an address of the cluster.
pub fn has_cluster_ip(object: &Value) -> bool {
    kind(object) != "ExternalName" && !is_headless(object)
}

/// Whether a Service may have ports on every node.
pub fn may_have_node_ports(object: &Value) -> bool {
    matches!(kind(object), "NodePort" | "LoadBalancer")
}

/// Whether a Service gets ports on every node.
pub fn has_node_ports(object: &Value) -> bool {
    may_have_node_ports(object)
        && (kind(object) != "LoadBalancer" || object["spec"]["allocateLoadBalancerNodePorts"] != false)
}

/// Whether traffic from outside the cluster can come in.
pub(super) fn is_reachable_from_outside(object: &Value) -> bool {
    may_have_node_ports(object) || (kind(object) == "ClusterIP" && !items(&object["spec"], "externalIPs").is_empty())
}

/// Whether a load balancer asks each node if it has endpoints.
pub fn has_health_check(object: &Value) -> bool {
    kind(object) == "LoadBalancer" && text(&object["spec"], "externalTrafficPolicy") == "Local"
}

/// Whether a Service's endpoints count before they are ready.
pub fn publishes_not_ready(object: &Value) -> bool {
    is_true(&object["spec"], "publishNotReadyAddresses")
}
