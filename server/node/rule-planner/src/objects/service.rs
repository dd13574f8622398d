//! Service.

use std::net::IpAddr;

use api_json::{Text, Value};
use api_kinds::networking::cidr::{ANNOUNCED_CONDITION, IpNet, parse_all};
use api_kinds::path::{entries, has, items, text};

use super::port::{Port, port_number};

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Service {
    /// Empty when it is headless, or an external name.
    pub cluster_ips: Box<[IpAddr]>,
    pub external_name: Option<Text>,
    pub external_ips: Vec<IpAddr>,
    /// The addresses of its load balancer that packets still carry when they reach a node.
    pub balancer_ips: Vec<IpAddr>,
    /// Who may use `balancer_ips`; empty for everybody.
    pub source_ranges: Vec<IpNet>,
    pub ports: Box<[Port]>,
    pub health_check_port: Option<u16>,
    pub affinity_s: Option<u64>,
    /// Whether `internalTrafficPolicy` is `Local`.
    pub internal_local: bool,
    /// Whether `externalTrafficPolicy` is `Local`.
    pub external_local: bool,
    pub has_selector: bool,
    pub has_other_proxy: bool,
    /// Whether a node announces `balancer_ips`.
    pub is_announced: bool,
}

impl Service {
    pub fn read(service: &Value) -> Self {
        let (spec, status) = (&service["spec"], &service["status"]);
        let routed = items(&status["loadBalancer"], "ingress").iter().filter(|ingress| ingress["ipMode"] != "Proxy");
        Self {
            cluster_ips: parse_all(spec, "clusterIPs").into(),
            external_name: (spec["type"] == "ExternalName").then(|| text(spec, "externalName").into()),
            external_ips: parse_all(spec, "externalIPs"),
            balancer_ips: routed.filter_map(|ingress| text(ingress, "ip").parse().ok()).collect(),
            source_ranges: parse_all(spec, "loadBalancerSourceRanges"),
            ports: items(spec, "ports").iter().filter_map(Port::read).collect(),
            health_check_port: port_number(&spec["healthCheckNodePort"]),
            affinity_s: spec["sessionAffinityConfig"]["clientIP"]["timeoutSeconds"].as_u64(),
            internal_local: spec["internalTrafficPolicy"] == "Local",
            external_local: spec["externalTrafficPolicy"] == "Local",
            has_selector: entries(spec, "selector").next().is_some(),
            has_other_proxy: has(&service["metadata"]["labels"], "service.kubernetes.io/service-proxy-name"),
            is_announced: items(status, "conditions").iter().any(|condition| condition["type"] == ANNOUNCED_CONDITION),
        }
    }
}
