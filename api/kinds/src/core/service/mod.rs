//! Service.

mod exposure;
mod families;
mod printing;
mod update;
mod validate;
mod warnings;

pub use exposure::{
    has_cluster_ip, has_health_check, has_node_ports, is_headless, may_have_node_ports,
    publishes_not_ready,
};
pub use families::assign_families;

use api_json::Value;
use api_types::core::{
    ClientIPConfig, LoadBalancerIngress, LoadBalancerStatus, Protocol, Service, ServiceAffinity,
    ServiceExternalTrafficPolicy, ServiceInternalTrafficPolicy, ServicePort, ServiceSpec,
    ServiceStatus, ServiceType,
};
use api_types::{View, typed};

use self::exposure::Exposure;
use crate::defaults::Defaults;
use crate::kind::{column, keep_all_but_status, set_generation, status, wide};
use crate::{Kind, Strategy, names};

pub static SERVICE: Kind = Kind {
    kind: "Service",
    plural: "services",
    singular: "service",
    short_names: &["svc"],
    categories: &["all"],
    schema: "io.k8s.api.core.v1.Service",
    subresources: &[
        crate::Subresource {
            name: "proxy",
            kind: "ServiceProxyOptions",
            group_version: None,
            verbs: &["create", "delete", "get", "patch", "update"],
        },
        status("Service"),
    ],
    strategy: Strategy {
        default: set_defaults,
        prepare_create: |object| {
            let service = Service::of_mut(object);
            service.set_status(typed!(ServiceStatus { load_balancer: {} }));
            families::prepare(object, None);
        },
        prepare_update: |new, old| {
            update::prepare(new, old);
            families::prepare(new, Some(old));
        },
        prepare_status: |new, old| {
            keep_all_but_status(new, old);
            if let Some(generation) = Service::of(old).metadata().generation() {
                set_generation(new, generation);
            }
        },
        validate: validate::service,
        select_causes: validate::select_causes,
        validate_update: update::validate,
        validate_status: validate::load_balancer,
        warnings: |service, _| warnings::service(service),
        status_warnings: crate::warnings::load_balancer,
        ..Strategy::PLAIN
    },
    columns: &[
        column("Type"),
        column("Cluster-IP"),
        column("External-IP"),
        column("Port(s)"),
        column("Age"),
        wide("Selector"),
    ],
    cells: printing::cells,
    selectable: &[
        ("spec.clusterIP", |service| Service::of(service).spec().cluster_ip().to_owned()),
        ("spec.type", |service| {
            Service::of(service).spec().text(ServiceSpec::TYPE).unwrap_or_default().to_owned()
        }),
    ],
    // Since 1.36 a Service's name need not start with a letter (KEP-5311).
    name_rule: names::dns1123_label,
    returns_deleted: true,
    ..Kind::BASE
};

/// How long a client stays with its endpoint: three hours, as in Kubernetes.
const AFFINITY_TIMEOUT_S: i64 = 10_800;

fn set_defaults(object: &mut Value) {
    let service = Service::of_mut(object);
    let Some(spec) = service.get_mut(Service::SPEC) else { return };
    spec.default_text(ServiceSpec::TYPE, ServiceType::ClusterIP);
    spec.default_text(ServiceSpec::SESSION_AFFINITY, ServiceAffinity::None);
    match spec.session_affinity() {
        Some(ServiceAffinity::None) => drop(spec.remove(ServiceSpec::SESSION_AFFINITY_CONFIG)),
        Some(ServiceAffinity::ClientIP) => {
            spec.session_affinity_config_mut()
                .client_ip_mut()
                .set_default(ClientIPConfig::TIMEOUT_SECONDS, AFFINITY_TIMEOUT_S);
        }
        None => {}
    }

    for port in spec.each_mut(ServiceSpec::PORTS) {
        port.default_text(ServicePort::PROTOCOL, Protocol::Tcp);
        let target = port.target_port();
        if !target.is_present() || target.as_int() == Some(0) || target.as_str() == Some("") {
            port.set_target_port(port.port());
        }
    }
    default_traffic(spec);

    let balancer = service
        .get_mut(Service::STATUS)
        .and_then(|status| status.get_mut(ServiceStatus::LOAD_BALANCER));
    let Some(balancer) = balancer else { return };
    let with_ip =
        balancer.each_mut(LoadBalancerStatus::INGRESS).filter(|ingress| !ingress.ip().is_empty());
    for ingress in with_ip {
        ingress.set_default(LoadBalancerIngress::IP_MODE, "VIP");
    }
}

fn default_traffic(spec: &mut ServiceSpec) {
    if spec.is_reachable_from_outside() {
        spec.default_text(
            ServiceSpec::EXTERNAL_TRAFFIC_POLICY,
            ServiceExternalTrafficPolicy::Cluster,
        );
    }
    if spec.is_proxied() {
        spec.set_default(
            ServiceSpec::INTERNAL_TRAFFIC_POLICY,
            ServiceInternalTrafficPolicy::Cluster,
        );
    }
    if spec.is(ServiceType::LoadBalancer) {
        spec.set_default(ServiceSpec::ALLOCATE_LOAD_BALANCER_NODE_PORTS, true);
    }
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    pub(super) fn families(service: &mut Value) -> crate::Causes {
        families::prepare(service, None);
        assign_families(service, None, &[crate::networking::cidr::Family::V4])
    }

    #[test]
    fn defaults_are_kubernetes_own() {
        let check = |spec: Value, expected: Value| {
            let mut object = json!({"spec": spec});
            set_defaults(&mut object);
            families(&mut object);
            assert_eq!(object["spec"], expected);
            let once = object.clone();
            set_defaults(&mut object);
            families(&mut object);
            assert_eq!(object, once);
        };
        check(
            json!({"ports": [{"port": 80}], "selector": {"app": "a"}}),
            json!({"ports": [{"port": 80, "protocol": "TCP", "targetPort": 80}], "selector": {"app": "a"}, "type": "ClusterIP",
                   "sessionAffinity": "None", "internalTrafficPolicy": "Cluster", "ipFamilyPolicy": "SingleStack", "ipFamilies": ["IPv4"]}),
        );
        check(
            json!({"type": "LoadBalancer", "ports": [{"port": 80, "targetPort": "http", "protocol": "UDP"}], "sessionAffinity": "ClientIP"}),
            json!({"type": "LoadBalancer", "ports": [{"port": 80, "targetPort": "http", "protocol": "UDP"}], "sessionAffinity": "ClientIP",
                   "sessionAffinityConfig": {"clientIP": {"timeoutSeconds": 10800}}, "externalTrafficPolicy": "Cluster",
                   "internalTrafficPolicy": "Cluster", "allocateLoadBalancerNodePorts": true, "ipFamilyPolicy": "SingleStack", "ipFamilies": ["IPv4"]}),
        );
        check(
            json!({"clusterIP": "None"}),
            json!({"clusterIP": "None", "type": "ClusterIP", "sessionAffinity": "None", "internalTrafficPolicy": "Cluster",
                   "clusterIPs": ["None"], "ipFamilyPolicy": "RequireDualStack", "ipFamilies": ["IPv4", "IPv6"]}),
        );
        check(
            json!({"type": "ExternalName", "externalName": "a.example.com"}),
            json!({"type": "ExternalName", "externalName": "a.example.com", "sessionAffinity": "None"}),
        );
    }
}
