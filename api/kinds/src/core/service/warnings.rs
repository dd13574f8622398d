//! Warnings about Services.

use api_json::Value;

use super::exposure::{has_cluster_ip, is_headless, kind};
use super::validate::SPEC;
use crate::path::{items, text};
use crate::warnings::Warnings;

const HINTS: &str = "service.kubernetes.io/topology-aware-hints";
const MODE: &str = "service.kubernetes.io/topology-mode";

pub(super) fn service(service: &Value) -> Vec<String> {
    let mut warnings = Warnings::default();
    let spec = &service["spec"];
    let external_name = kind(service) == "ExternalName";
    let headless = kind(service) == "ClusterIP" && is_headless(service);
    let (external_ips, balancer_ip) = (items(spec, "externalIPs"), text(spec, "loadBalancerIP"));
    if service["metadata"]["annotations"].get(HINTS).is_some() {
        warnings.say(format!("annotation {HINTS} is deprecated, please use {MODE} instead"));
    }
    let list = |field: &str, warnings: &mut Warnings| {
        for (index, address) in items(spec, field).iter().filter_map(Value::as_str).enumerate() {
            warnings.ip(address, SPEC.field(field).index(index));
        }
    };
    if has_cluster_ip(service) {
        list("clusterIPs", &mut warnings);
    }
    if headless {
        let ignored = [
            ("loadBalancerIP", !balancer_ip.is_empty()),
            ("externalIPs", !external_ips.is_empty()),
            ("SessionAffinity", text(spec, "sessionAffinity") != "None"),
        ];
        for (field, _) in ignored.iter().filter(|(_, said)| *said) {
            warnings.say(format!("spec.{field} is ignored for headless services"));
        }
    }
    list("externalIPs", &mut warnings);
    if !external_ips.is_empty() && !headless && !external_name {
        warnings.say("spec.externalIPs is deprecated and may no longer be implemented in some clusters");
    }
    warnings.ip(balancer_ip, SPEC.field("loadBalancerIP"));
    for (index, range) in items(spec, "loadBalancerSourceRanges").iter().filter_map(Value::as_str).enumerate() {
        warnings.cidr(range.trim(), SPEC.field("loadBalancerSourceRanges").index(index));
    }
    if external_name && !external_ips.is_empty() {
        warnings.say("spec.externalIPs is ignored when spec.type is \"ExternalName\"");
    }
    if !external_name && !text(spec, "externalName").is_empty() {
        warnings.say("spec.externalName is ignored when spec.type is not \"ExternalName\"");
    }
    if text(spec, "trafficDistribution") == "PreferClose" {
        warnings.say("spec.trafficDistribution: \"PreferClose\" is deprecated; use \"PreferSameZone\"");
    }
    warnings.done()
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn what_has_no_effect_is_named() {
        let check = |spec: Value, expected: &[&str]| {
            let mut object = json!({"metadata": {"name": "s"}, "spec": spec});
            (super::super::SERVICE.strategy.default)(&mut object);
            assert_eq!(service(&object), expected, "{object}");
        };
        check(json!({"ports": [{"port": 80}]}), &[]);
        check(
            json!({"clusterIP": "None", "sessionAffinity": "ClientIP", "externalIPs": ["10.0.0.1"], "loadBalancerIP": "10.0.0.2"}),
            &[
                "spec.loadBalancerIP is ignored for headless services",
                "spec.externalIPs is ignored for headless services",
                "spec.SessionAffinity is ignored for headless services",
            ],
        );
        check(
            json!({"externalIPs": ["2001:DB8::1"], "externalName": "a", "trafficDistribution": "PreferClose"}),
            &[
                "spec.externalIPs[0]: IPv6 address \"2001:DB8::1\" should be in RFC 5952 canonical format (\"2001:db8::1\")",
                "spec.externalIPs is deprecated and may no longer be implemented in some clusters",
                "spec.externalName is ignored when spec.type is not \"ExternalName\"",
                "spec.trafficDistribution: \"PreferClose\" is deprecated; use \"PreferSameZone\"",
            ],
        );
    }
}
