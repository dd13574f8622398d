//! Defaults of a pod's spec (Kubernetes' `SetDefaults_PodSpec` and those of containers, probes and
//! volumes).

use api_json::Value;
use api_types::core::{
    ConfigMapVolumeSource, Container, ContainerPort, ContainerStatus, DNSPolicy,
    DownwardAPIProjection, DownwardAPIVolumeFile, DownwardAPIVolumeSource, EmptyDirVolumeSource,
    EnvVar, EnvVarSource, EphemeralVolumeSource, FileKeySelector, GRPCAction, HTTPGetAction,
    HTTPProtocol, ImageVolumeSource, Lifecycle, LifecycleHandler, ObjectFieldSelector,
    PersistentVolumeClaimTemplate, Pod, PodIP, PodSpec, PodStatus, Probe, ProjectedVolumeSource,
    Protocol, ResourceFieldSelector, ResourceRequirements, RestartPolicy, SecretVolumeSource,
    ServiceAccountTokenProjection, TerminationMessagePolicy, URIScheme, Volume, VolumeProjection,
};
use api_types::{MapOf, View, fill, typed};

use super::field_formats::{CONTAINER_LISTS, STATUS_LISTS};
use super::image::pull_policy;
use super::probes::PROBES;
use crate::defaults::Defaults;
use crate::defaults::{canonicalize, canonicalize_list, default_amounts};
use crate::{FeatureGates, Gate};

const FILE_MODE: i64 = 0o644;
/// Lifetime of projected service account tokens, seconds.
const TOKEN_EXPIRATION_S: i64 = 3600;

/// Fills in what a pod leaves out.
pub(super) fn pod(pod: &mut Value) {
    let pod = Pod::of_mut(pod);
    let Some(spec) = pod.get_mut(Pod::SPEC) else { return };
    pod_spec(spec);
    spec.set_default(PodSpec::ENABLE_SERVICE_LINKS, true);
    if spec.termination_grace_period_seconds().is_some_and(i64::is_negative) {
        spec.set_termination_grace_period_seconds(1);
    }

    let host_network = spec.host_network() == Some(true);
    for list in CONTAINER_LISTS {
        for container in spec.each_mut(list) {
            // A missing request defaults to the limit. This applies to pods, not to templates.
            default_amounts(
                container.resources_mut(),
                ResourceRequirements::REQUESTS,
                ResourceRequirements::LIMITS,
            );
            if host_network {
                container.each_mut(Container::PORTS).for_each(use_host_port);
            }
        }
    }

    if let Some(status) = pod.get_mut(Pod::STATUS) {
        default_pod_ips(status);
        canonicalize_status(status);
    }
}

/// Defaults `httpGet.protocol` in the probes and hooks of a pod, not of a template.
///
/// No protocol means `HTTP1`, and a pod's probes are immutable. So an update that has either form
/// gets the stored one: the pod may be older than the default, or the client may be.
pub(super) fn http_protocols(new: &mut Value, old: Option<&Value>, gates: &FeatureGates) {
    if old.is_none() && !gates.enabled(Gate::H2CContainerProbe) {
        return;
    }
    let Some(spec) = Pod::of_mut(new).get_mut(Pod::SPEC) else { return };
    let stored_spec = old.map_or(Pod::absent(), Pod::of).spec();

    for list in CONTAINER_LISTS {
        let mut stored_containers = stored_spec.get(list).iter();
        for container in spec.each_mut(list) {
            let stored = stored_containers.next().unwrap_or(Container::absent());
            for probe in PROBES {
                let action = container.get_mut(probe).and_then(|own| own.get_mut(Probe::HTTP_GET));
                default_protocol(action, stored.get(probe).http_get(), gates);
            }
            let Some(lifecycle) = container.get_mut(Container::LIFECYCLE) else { continue };
            for hook in [Lifecycle::POST_START, Lifecycle::PRE_STOP] {
                let action =
                    lifecycle.get_mut(hook).and_then(|own| own.get_mut(LifecycleHandler::HTTP_GET));
                default_protocol(action, stored.lifecycle().get(hook).http_get(), gates);
            }
        }
    }
}

fn default_protocol(
    action: Option<&mut HTTPGetAction>,
    stored: &HTTPGetAction,
    gates: &FeatureGates,
) {
    let Some(action) = action else { return };
    let is_http1 = |action: &HTTPGetAction| {
        !action.has(HTTPGetAction::PROTOCOL) || action.protocol() == Some(HTTPProtocol::Http1)
    };
    if stored.is_present() && is_http1(stored) && is_http1(action) {
        action.copy_from(stored, HTTPGetAction::PROTOCOL);
    } else if gates.enabled(Gate::H2CContainerProbe) {
        action.set_default(HTTPGetAction::PROTOCOL, HTTPProtocol::Http1);
    }
}

/// Fills in what a pod's spec leaves out, in a pod or in a template.
pub(crate) fn pod_spec(spec: &mut PodSpec) {
    spec.default_text(PodSpec::RESTART_POLICY, RestartPolicy::Always);
    spec.set_default(PodSpec::TERMINATION_GRACE_PERIOD_SECONDS, 30);
    spec.default_text(PodSpec::DNS_POLICY, DNSPolicy::ClusterFirst);
    spec.entry(PodSpec::SECURITY_CONTEXT);
    spec.default_text(PodSpec::SCHEDULER_NAME, "default-scheduler");

    // `serviceAccount` is the deprecated alias of `serviceAccountName`.
    let account = match spec.service_account_name() {
        "" => spec.service_account(),
        name => name,
    };
    if !account.is_empty() {
        let account = api_json::Text::new(account);
        fill!(spec, service_account_name: account, service_account: account);
    }

    for list in CONTAINER_LISTS {
        spec.each_mut(list).for_each(default_container);
    }
    for ephemeral in spec.each_mut(PodSpec::EPHEMERAL_CONTAINERS) {
        default_container(Container::of_mut(ephemeral.json_mut()));
    }

    spec.each_mut(PodSpec::VOLUMES).for_each(default_volume);
    canonicalize_list(spec.get_mut(PodSpec::OVERHEAD));
    if let Some(resources) = spec.get_mut(PodSpec::RESOURCES) {
        canonicalize_resources(resources);
    }
}

fn default_container(container: &mut Container) {
    container.default_text(Container::TERMINATION_MESSAGE_PATH, "/dev/termination-log");
    container.default_text(Container::TERMINATION_MESSAGE_POLICY, TerminationMessagePolicy::File);
    container.default_text(Container::IMAGE_PULL_POLICY, pull_policy(container.image()));
    canonicalize_resources(container.resources_mut());

    for port in container.each_mut(Container::PORTS) {
        port.default_text(ContainerPort::PROTOCOL, Protocol::Tcp);
    }
    for name in PROBES {
        if let Some(found) = container.get_mut(name) {
            default_probe(found);
        }
    }

    if let Some(lifecycle) = container.get_mut(Container::LIFECYCLE) {
        for hook in [Lifecycle::POST_START, Lifecycle::PRE_STOP] {
            let handler = lifecycle.get_mut(hook);
            default_http_get(
                handler.and_then(|handler| handler.get_mut(LifecycleHandler::HTTP_GET)),
            );
        }
    }

    for from in container
        .each_mut(Container::ENV)
        .filter_map(|variable| variable.get_mut(EnvVar::VALUE_FROM))
    {
        default_field_ref(from.get_mut(EnvVarSource::FIELD_REF));
        default_resource_ref(from.get_mut(EnvVarSource::RESOURCE_FIELD_REF));
        if let Some(key) = from.get_mut(EnvVarSource::FILE_KEY_REF) {
            key.set_default(FileKeySelector::OPTIONAL, false);
        }
    }
}

fn canonicalize_resources(resources: &mut ResourceRequirements) {
    canonicalize_list(resources.get_mut(ResourceRequirements::LIMITS));
    canonicalize_list(resources.get_mut(ResourceRequirements::REQUESTS));
}

fn use_host_port(port: &mut ContainerPort) {
    if let Some(number) = port.container_port() {
        port.default_number(ContainerPort::HOST_PORT, number);
    }
}

fn default_probe(probe: &mut Probe) {
    probe.default_number(Probe::TIMEOUT_SECONDS, 1);
    probe.default_number(Probe::PERIOD_SECONDS, 10);
    probe.default_number(Probe::SUCCESS_THRESHOLD, 1);
    probe.default_number(Probe::FAILURE_THRESHOLD, 3);
    default_http_get(probe.get_mut(Probe::HTTP_GET));
    if let Some(grpc) = probe.get_mut(Probe::GRPC) {
        grpc.set_default(GRPCAction::SERVICE, "");
    }
}

fn default_http_get(action: Option<&mut HTTPGetAction>) {
    if let Some(action) = action {
        action.default_text(HTTPGetAction::PATH, "/");
        action.default_text(HTTPGetAction::SCHEME, URIScheme::Http);
    }
}

fn default_field_ref(reference: Option<&mut ObjectFieldSelector>) {
    if let Some(reference) = reference {
        reference.default_text(ObjectFieldSelector::API_VERSION, "v1");
    }
}

fn default_resource_ref(reference: Option<&mut ResourceFieldSelector>) {
    if let Some(reference) = reference {
        reference.set_default(ResourceFieldSelector::DIVISOR, "0");
        canonicalize(reference.get_mut(ResourceFieldSelector::DIVISOR));
    }
}

fn default_downward_file(file: &mut DownwardAPIVolumeFile) {
    default_field_ref(file.get_mut(DownwardAPIVolumeFile::FIELD_REF));
    default_resource_ref(file.get_mut(DownwardAPIVolumeFile::RESOURCE_FIELD_REF));
}

pub(super) fn default_volume(volume: &mut Volume) {
    let is_source = |(name, value): (&str, &Value)| name != Volume::NAME.name() && !value.is_null();
    if !MapOf::<Value>::of(volume.json()).iter().any(is_source) {
        volume.entry(Volume::EMPTY_DIR);
    }

    if let Some(secret) = volume.get_mut(Volume::SECRET) {
        secret.set_default(SecretVolumeSource::DEFAULT_MODE, FILE_MODE);
    }
    if let Some(config_map) = volume.get_mut(Volume::CONFIG_MAP) {
        config_map.set_default(ConfigMapVolumeSource::DEFAULT_MODE, FILE_MODE);
    }
    if let Some(api) = volume.get_mut(Volume::DOWNWARD_API) {
        api.set_default(DownwardAPIVolumeSource::DEFAULT_MODE, FILE_MODE);
        api.each_mut(DownwardAPIVolumeSource::ITEMS).for_each(default_downward_file);
    }
    if let Some(projected) = volume.get_mut(Volume::PROJECTED) {
        projected.set_default(ProjectedVolumeSource::DEFAULT_MODE, FILE_MODE);
        projected.each_mut(ProjectedVolumeSource::SOURCES).for_each(default_projection);
    }

    if let Some(directory) = volume.get_mut(Volume::EMPTY_DIR) {
        canonicalize(directory.get_mut(EmptyDirVolumeSource::SIZE_LIMIT));
    }
    if let Some(image) = volume.get_mut(Volume::IMAGE) {
        image.default_text(ImageVolumeSource::PULL_POLICY, pull_policy(image.reference()));
    }
    if let Some(ephemeral) = volume.get_mut(Volume::EPHEMERAL)
        && let Some(template) = ephemeral.get_mut(EphemeralVolumeSource::VOLUME_CLAIM_TEMPLATE)
        && let Some(spec) = template.get_mut(PersistentVolumeClaimTemplate::SPEC)
    {
        crate::storage::claim::default_claim_spec(spec);
    }
    crate::storage::sources::set_defaults(volume);
}

fn default_projection(source: &mut VolumeProjection) {
    if let Some(token) = source.get_mut(VolumeProjection::SERVICE_ACCOUNT_TOKEN) {
        token.set_default(ServiceAccountTokenProjection::EXPIRATION_SECONDS, TOKEN_EXPIRATION_S);
    }
    if let Some(api) = source.get_mut(VolumeProjection::DOWNWARD_API) {
        api.each_mut(DownwardAPIProjection::ITEMS).for_each(default_downward_file);
    }
}

fn canonicalize_status(status: &mut PodStatus) {
    canonicalize_list(status.get_mut(PodStatus::ALLOCATED_RESOURCES));
    if let Some(resources) = status.get_mut(PodStatus::RESOURCES) {
        canonicalize_resources(resources);
    }
    for list in STATUS_LISTS {
        for container in status.each_mut(list) {
            canonicalize_list(container.get_mut(ContainerStatus::ALLOCATED_RESOURCES));
            if let Some(resources) = container.get_mut(ContainerStatus::RESOURCES) {
                canonicalize_resources(resources);
            }
        }
    }
}

/// `podIP` is the first of `podIPs`.
fn default_pod_ips(status: &mut PodStatus) {
    match (status.pod_ip(), status.pod_ips().first().map_or("", PodIP::ip)) {
        (ip, first) if ip == first => {}
        ("", first) => status.set_pod_ip(api_json::Text::new(first)),
        (ip, _) => status.set_pod_ips([typed!(PodIP { ip })]),
    }
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn a_small_pod_gets_kubernetes_defaults_once() {
        let mut object = json!({"spec": {
            "containers": [{"name": "c", "image": "nginx", "ports": [{"containerPort": 80}], "resources": {"limits": {"cpu": "0.5"}},
                            "readinessProbe": {"httpGet": {"port": 80}},
                            "env": [{"name": "A", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu"}}}]}],
            "volumes": [{"name": "v"}, {"name": "s", "secret": {"secretName": "x"}},
                        {"name": "p", "projected": {"sources": [{"serviceAccountToken": {"path": "t"}}]}}],
            "serviceAccount": "robot",
        }});
        pod(&mut object);
        let container = &object["spec"]["containers"][0];
        assert_eq!(container["imagePullPolicy"], "Always");
        assert_eq!(container["ports"][0]["protocol"], "TCP");
        assert_eq!(
            container["resources"],
            json!({"limits": {"cpu": "500m"}, "requests": {"cpu": "500m"}})
        );
        assert_eq!(container["env"][0]["valueFrom"]["resourceFieldRef"]["divisor"], "0");
        assert_eq!(
            container["readinessProbe"],
            json!({"httpGet": {"port": 80, "path": "/", "scheme": "HTTP"}, "timeoutSeconds": 1, "periodSeconds": 10, "successThreshold": 1, "failureThreshold": 3})
        );
        assert_eq!(
            object["spec"]["volumes"],
            json!([
                {"name": "v", "emptyDir": {}},
                {"name": "s", "secret": {"secretName": "x", "defaultMode": 420}},
                {"name": "p", "projected": {"sources": [{"serviceAccountToken": {"path": "t", "expirationSeconds": 3600}}], "defaultMode": 420}},
            ])
        );
        assert_eq!(object["spec"]["serviceAccountName"], "robot");
        assert_eq!(object["spec"]["enableServiceLinks"], true);
        let once = object.clone();
        pod(&mut object);
        assert_eq!(object, once);
    }

    #[test]
    fn templates_do_not_request_what_they_limit() {
        let mut spec = json!({"containers": [{"name": "c", "image": "i:1", "resources": {"limits": {"memory": "1024Mi"}}}]});
        pod_spec(PodSpec::of_mut(&mut spec));
        assert_eq!(spec["containers"][0]["resources"], json!({"limits": {"memory": "1Gi"}}));
        assert!(spec.get("enableServiceLinks").is_none());
    }

    #[test]
    fn pods_of_the_host_network_take_its_ports() {
        let mut object = json!({"spec": {"hostNetwork": true, "containers": [{"name": "c", "image": "i", "ports": [{"containerPort": 80}]}]}});
        pod(&mut object);
        assert_eq!(object["spec"]["containers"][0]["ports"][0]["hostPort"], 80);
    }

    #[test]
    fn the_default_protocol_keeps_its_stored_form() {
        let with = |protocol: &str| {
            let mut action = json!({"httpGet": {"port": 80}});
            if !protocol.is_empty() {
                action["httpGet"]["protocol"] = protocol.into();
            }
            let container = json!({"startupProbe": action, "lifecycle": {"preStop": action}});
            json!({"spec": {"containers": [container], "initContainers": [container]}})
        };
        let on = FeatureGates::default();
        let off = on.with(Gate::H2CContainerProbe, false);
        for (gates, stored, sent, expected) in [
            (on, None, "", "HTTP1"),
            (on, None, "HTTP2", "HTTP2"),
            (off, None, "", ""),
            (off, None, "HTTP1", ""),
            (on, Some(""), "", ""),
            (on, Some(""), "HTTP1", ""),
            (on, Some("HTTP1"), "", "HTTP1"),
            (off, Some("HTTP1"), "", "HTTP1"),
            // Validation refuses these changes.
            (on, Some(""), "HTTP2", "HTTP2"),
            (on, Some("HTTP2"), "", "HTTP1"),
        ] {
            let strategy = &crate::pod::POD.strategy;
            let mut new = with(sent);
            strategy.default_enabled(&mut new, &gates, |_| {});
            (strategy.drop_disabled)(&mut new, stored.map(with).as_ref(), &gates);
            assert_eq!(new, with(expected), "{sent:?} over {stored:?}");
        }
    }
}
