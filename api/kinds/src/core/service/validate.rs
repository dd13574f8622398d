//! Validation of a Service.

use std::collections::BTreeSet;

use api_json::Value;
use api_types::core::{
    ClientIPConfig, IPFamily, LoadBalancerIngress, LoadBalancerStatus, Service, ServiceAffinity,
    ServicePort, ServiceSpec, ServiceStatus, ServiceType, SessionAffinityConfig,
};
use api_types::meta::ObjectMeta;
use api_types::{MapOf, View, typed};

use super::exposure::Exposure;
use super::warnings::{HINTS, MODE};
use crate::core::endpoints::{endpoint_ip, port_name, protocols};
use crate::findings::Findings;
use crate::meta;
use crate::pod::{check_port, check_port_number};
use crate::validation::{Cursor, findings_at, findings_of};
use crate::{Cause, Causes, names};

const DISTRIBUTIONS: &[&str] = &["PreferClose", "PreferSameZone", "PreferSameNode"];
/// The annotation that came before `loadBalancerSourceRanges`.
const SOURCE_RANGES: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
const ONLY: &str = "may only be used when `type` is 'LoadBalancer'";
const AFFINITY_SECONDS_MAX: i64 = 86_400;

/// Findings about a Service.
pub(super) fn service(object: &Value) -> Causes {
    findings_of::<Service>(object, |service, findings| {
        let spec = service.field(Service::SPEC);
        if spec.has_cluster_ip() {
            spec.field(ServiceSpec::PORTS).require("", findings);
        }
        validate_annotations(
            service.field(Service::METADATA).field(ObjectMeta::ANNOTATIONS),
            &spec,
            findings,
        );
        validate_by_type(spec, findings);
        validate_ports(spec, findings);
        meta::validate_labels(spec.field(ServiceSpec::SELECTOR), findings);
        validate_affinity(spec, findings);

        if !spec.is(ServiceType::ExternalName) {
            validate_addresses(spec, findings);
        }
        for ip in spec.field(ServiceSpec::EXTERNAL_IPS).items() {
            let messages = names::legacy_ip_address(ip.text());
            if messages.is_empty() {
                endpoint_ip(ip.text(), ip.at, findings);
            }
            findings.names(ip.at, ip.text(), messages);
        }

        spec.field(ServiceSpec::TYPE).required_known(findings);
        validate_load_balancing(spec, findings);
        validate_traffic(spec, findings);
    })
}

/// Faults of the addresses are reported alone: Kubernetes finds them when it allocates, before all
/// else.
pub(super) fn select_causes(all: &[Cause], new: &Value, _old: Option<&Value>) -> Causes {
    let mut first = findings_at(new, Service::SPEC, validate_addresses);
    first.retain(|cause| all.contains(cause));
    first
}

fn validate_annotations(
    all: Cursor<'_, MapOf<String>>,
    spec: &ServiceSpec,
    findings: &mut Findings,
) {
    if all.get(HINTS).zip(all.get(MODE)).is_some_and(|(hints, mode)| hints != mode) {
        all.key(MODE)
            .invalid(&format!("must match annotations[{HINTS}] when both are specified"), findings);
    }

    let ranges = all.key(SOURCE_RANGES);
    if !ranges.is_set() || !spec.load_balancer_source_ranges().is_empty() {
        return;
    }
    if !spec.is(ServiceType::LoadBalancer) {
        ranges.forbid(ONLY, findings);
    }
    if ranges.text().trim().is_empty() {
        return;
    }
    for range in ranges.text().split(',').map(str::trim) {
        findings.names(ranges.at, range, names::legacy_cidr(range));
    }
}

fn validate_by_type(spec: Cursor<'_, ServiceSpec>, findings: &mut Findings) {
    match spec.type_() {
        Some(kind @ (ServiceType::LoadBalancer | ServiceType::NodePort)) if spec.is_headless() => {
            let message = format!("may not be set to 'None' for {kind} services");
            findings.invalid(spec.at.child(ServiceSpec::CLUSTER_IPS).index(0), "None", &message);
        }
        Some(ServiceType::ExternalName) => {
            const NEVER: &str = "may not be set for ExternalName services";
            let lists =
                [spec.field(ServiceSpec::CLUSTER_IPS), spec.field(ServiceSpec::IP_FAMILIES).cast()];
            for list in lists {
                if !list.is_empty() {
                    list.forbid(NEVER, findings);
                }
            }
            spec.field(ServiceSpec::IP_FAMILY_POLICY).forbid(NEVER, findings);

            let name = spec.field(ServiceSpec::EXTERNAL_NAME);
            match name.text().strip_suffix('.').unwrap_or(name.text()) {
                "" => findings.required(name.at, ""),
                host => findings.names(name.at, host, names::dns1123_subdomain(host)),
            }
        }
        _ => {}
    }
}

fn validate_ports(spec: Cursor<'_, ServiceSpec>, findings: &mut Findings) {
    let ports = spec.field(ServiceSpec::PORTS);
    let mut names = BTreeSet::new();
    for port in ports.items() {
        let name = port.field(ServicePort::NAME);
        port_name(name, ports.len(), findings);
        if !name.is_blank() && !names.insert(port.read().name()) {
            findings.duplicate(name.at, name.text());
        }
        check_port_number(port.field(ServicePort::PORT), findings);
        protocols(
            port.field(ServicePort::PROTOCOL),
            port.field(ServicePort::APP_PROTOCOL),
            findings,
        );
        check_port(port.field(ServicePort::TARGET_PORT), findings);
    }

    let mut service_ports = BTreeSet::new();
    let mut node_ports = BTreeSet::new();
    for port in ports.items() {
        let number = port.port().unwrap_or(0);
        let node = port.field(ServicePort::NODE_PORT);
        let protocol = port.read().text(ServicePort::PROTOCOL).unwrap_or_default();
        if node.integer() != 0 {
            if spec.is(ServiceType::ClusterIP) {
                node.forbid("may not be used when `type` is 'ClusterIP'", findings);
            }
            if !node_ports.insert((node.integer(), protocol)) {
                findings.duplicate(node.at, node.integer());
            }
        }
        if !service_ports.insert((number, protocol)) {
            let mut shown = typed!(ServicePort { port: number });
            shown.copy_from(&port, ServicePort::PROTOCOL);
            findings.duplicate(port.at, shown.json());
        }
    }
}

fn validate_affinity(spec: Cursor<'_, ServiceSpec>, findings: &mut Findings) {
    let affinity = spec.field(ServiceSpec::SESSION_AFFINITY);
    affinity.required_known(findings);
    if affinity.read() == Some(ServiceAffinity::ClientIP) {
        let config = spec.field(ServiceSpec::SESSION_AFFINITY_CONFIG);
        let client_ip = config.field(SessionAffinityConfig::CLIENT_IP);
        let seconds = client_ip.field(ClientIPConfig::TIMEOUT_SECONDS);
        if !(1..=AFFINITY_SECONDS_MAX).contains(&seconds.integer()) {
            let message = format!("must be greater than 0 and less than {AFFINITY_SECONDS_MAX}");
            findings.invalid(seconds.at, seconds.integer(), &message);
        }
    }
}

/// Findings about the cluster IPs and IP families.
fn validate_addresses(spec: Cursor<'_, ServiceSpec>, findings: &mut Findings) {
    let all = spec.field(ServiceSpec::CLUSTER_IPS);
    let families = spec.field(ServiceSpec::IP_FAMILIES);
    match (spec.cluster_ip(), all.first()) {
        ("", Some(_)) => all.invalid("must be empty when `clusterIP` is not specified", findings),
        ("", None) => {}
        (_, None) => findings.required(all.at, ""),
        (address, Some(first)) if address != first => {
            all.invalid("first value must match `clusterIP`", findings)
        }
        _ => {}
    }

    let mut seen = BTreeSet::new();
    for family in families.items() {
        family.one_of(&["IPv4", "IPv6"], findings);
        if !seen.insert(family.text()) {
            findings.duplicate(family.at, family.text());
        }
    }
    spec.field(ServiceSpec::IP_FAMILY_POLICY).known(findings);

    let is_headless = all.first() == Some("None");
    if is_headless && all.len() > 1 {
        all.invalid("'None' must be the first and only value", findings);
    }
    let mut are_addresses = !is_headless;
    for address in all.items().skip(usize::from(is_headless)) {
        let messages = names::legacy_ip_address(address.text());
        are_addresses &= messages.is_empty();
        findings.names(address.at, address.text(), messages);
    }
    if all.len() > 2 {
        all.invalid("may only hold up to 2 values", findings);
    }
    if !are_addresses {
        return;
    }

    let is_first_v6 = all.first().is_some_and(|first| first.contains(':'));
    if all.len() > 1 && all.iter().all(|address| address.contains(':') == is_first_v6) {
        all.invalid("may specify no more than one IP for each IP family", findings);
    }
    for (index, address) in all.items().enumerate() {
        let other = if address.text().contains(':') { IPFamily::IPv4 } else { IPFamily::IPv6 };
        if families.read().get(index) == Some(Some(other)) {
            address.invalid(
                &format!("expected an {other} value as indicated by `ipFamilies[{index}]`"),
                findings,
            );
        }
    }
}

fn validate_load_balancing(spec: Cursor<'_, ServiceSpec>, findings: &mut Findings) {
    let is_balanced = spec.is(ServiceType::LoadBalancer);
    let ranges = spec
        .field(ServiceSpec::LOAD_BALANCER_SOURCE_RANGES)
        .shown_at(spec.at.field("LoadBalancerSourceRanges"));
    if !ranges.is_empty() && !is_balanced {
        ranges.forbid(ONLY, findings);
    }
    for range in ranges.items() {
        let text = range.text().trim();
        findings.names(range.at, text, names::legacy_cidr(text));
    }

    let class = spec.field(ServiceSpec::LOAD_BALANCER_CLASS);
    if !is_balanced {
        spec.field(ServiceSpec::ALLOCATE_LOAD_BALANCER_NODE_PORTS).forbid(ONLY, findings);
        class.forbid(ONLY, findings);
    } else if class.is_set() {
        class.name(names::qualified_name, findings);
    }
}

fn validate_traffic(spec: Cursor<'_, ServiceSpec>, findings: &mut Findings) {
    let external = spec.field(ServiceSpec::EXTERNAL_TRAFFIC_POLICY);
    if spec.is_reachable_from_outside() {
        external.required_known(findings);
    } else if !external.is_blank() {
        external.invalid("may only be set for externally-accessible services", findings);
    }

    let check = spec.field(ServiceSpec::HEALTH_CHECK_NODE_PORT);
    if check.integer() != 0 && !spec.has_health_check() {
        check.invalid(
            "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'",
            findings,
        );
    } else if check.integer() != 0 {
        check_port_number(check, findings);
    }

    let internal = spec.field(ServiceSpec::INTERNAL_TRAFFIC_POLICY);
    if !internal.is_set() && spec.is_proxied() {
        findings.required(internal.at, "");
    }
    internal.known(findings);
    spec.field(ServiceSpec::TRAFFIC_DISTRIBUTION).one_of(DISTRIBUTIONS, findings);
}

/// Findings about the status of a Service.
pub(super) fn load_balancer(new: &Value, _old: &Value) -> Causes {
    findings_of::<Service>(new, |service, findings| {
        let status = service.field(Service::STATUS);
        let balancer = status.field(ServiceStatus::LOAD_BALANCER);
        let ingress = balancer.field(LoadBalancerStatus::INGRESS);
        if !service.spec().is(ServiceType::LoadBalancer) && !ingress.is_empty() {
            return ingress.forbid("may only be used when `spec.type` is 'LoadBalancer'", findings);
        }
        ingress.items().for_each(|point| validate_ingress_point(point, findings));
    })
}

fn validate_ingress_point(point: Cursor<'_, LoadBalancerIngress>, findings: &mut Findings) {
    let ip = point.field(LoadBalancerIngress::IP);
    let mode = point.field(LoadBalancerIngress::IP_MODE);
    ip.optional_name(names::legacy_ip_address, findings);
    if ip.is_blank() {
        mode.forbid("may not be specified when `ip` is not set", findings);
    } else if mode.is_set() {
        mode.one_of(&["Proxy", "VIP"], findings);
    } else {
        findings.required(mode.at, "must be specified when `ip` is set");
    }

    let host = point.field(LoadBalancerIngress::HOSTNAME);
    host.optional_name(names::dns1123_subdomain, findings);
    if names::is_ip(host.text()) {
        host.invalid("must be a DNS name, not an IP address", findings);
    }
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::super::SERVICE;
    use super::*;

    #[test]
    fn services_are_judged_as_kubernetes_judges_them() {
        let check = |spec: Value, expected: &[&str]| {
            let mut object = json!({"spec": spec});
            (SERVICE.strategy.default)(&mut object);
            let refused = super::super::tests::families(&mut object);
            let found: Vec<String> =
                service(&object).iter().chain(&refused).map(ToString::to_string).collect();
            assert_eq!(found, expected);
        };
        check(json!({"ports": [{"port": 80}]}), &[]);
        check(json!({}), &["spec.ports: Required value"]);
        check(json!({"clusterIP": "None"}), &[]);
        check(json!({"type": "ExternalName"}), &["spec.externalName: Required value"]);
        check(
            json!({"type": "Other", "ports": [{"port": 80}]}),
            &[
                "spec.type: Unsupported value: \"Other\": supported values: \"ClusterIP\", \"ExternalName\", \"LoadBalancer\", \"NodePort\"",
            ],
        );
        check(
            json!({"ports": [{"port": 80}, {"port": 80, "name": "b"}]}),
            &[
                "spec.ports[0].name: Required value",
                "spec.ports[1]: Duplicate value: {\"port\":80,\"protocol\":\"TCP\"}",
            ],
        );
        check(
            json!({"ports": [{"port": 0}]}),
            &[
                "spec.ports[0].port: Invalid value: 0: must be between 1 and 65535, inclusive",
                "spec.ports[0].targetPort: Invalid value: 0: must be between 1 and 65535, inclusive",
            ],
        );
        check(
            json!({"ports": [{"port": 80, "nodePort": 30000}]}),
            &["spec.ports[0].nodePort: Forbidden: may not be used when `type` is 'ClusterIP'"],
        );
        check(
            json!({"type": "NodePort", "clusterIP": "None", "ports": [{"port": 80}]}),
            &[
                "spec.clusterIPs[0]: Invalid value: \"None\": may not be set to 'None' for NodePort services",
            ],
        );
        check(
            json!({"clusterIP": "x", "ports": [{"port": 80}]}),
            &[
                "spec.clusterIPs[0]: Invalid value: \"x\": must be a valid IP address, (e.g. 10.9.8.7 or 2001:db8::ffff)",
            ],
        );
        check(
            json!({"ipFamilies": ["IPv6"], "ports": [{"port": 80}]}),
            &["spec.ipFamilies[0]: Invalid value: \"IPv6\": not configured on this cluster"],
        );
        check(
            json!({"externalTrafficPolicy": "Local", "ports": [{"port": 80}]}),
            &[
                "spec.externalTrafficPolicy: Invalid value: \"Local\": may only be set for externally-accessible services",
            ],
        );
        check(json!({"ipFamilyPolicy": "PreferDualStack", "ports": [{"port": 80}]}), &[]);
    }
}
