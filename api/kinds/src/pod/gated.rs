//! The fields and values of a pod that feature gates turn on. While a gate is off its fields are
//! dropped and its values are refused, unless the stored object uses them already.

use api_json::Value;
use api_types::View;
use api_types::core::{
    Container, ContainerRestartRule, ContainerStatus, EmptyDirVolumeSource, EnvVar, EnvVarSource,
    GRPCAction, HTTPGetAction, KeyToPath, Lifecycle, LifecycleHandler, Pod, PodNetwork, PodSpec,
    PodStatus, PodTemplateSpec, Probe, ProjectedVolumeSource as Projected, ResourceHealth,
    ResourceStatus, SecretProjection, SecretVolumeSource, SecurityContext,
    ServiceAccountTokenProjection, TopologySpreadConstraint, Volume, VolumeMount,
    VolumeMountStatus, VolumeProjection,
};

use super::{annotations, defaults, resources, scheduling};
use crate::defaults::Defaults;
use crate::features::fields::{Fields, GatedFields, drop_gated, drop_unused, fields};
use crate::findings::Findings;
use crate::meta::has_controller;
use crate::validation::Cursor;
use crate::{FeatureGates, Gate};

const RESTART_ALL: &str = "RestartAllContainers";

/// [`Fields`] below every container of a spec.
macro_rules! of_containers {
    ($($steps:tt)+) => {
        fields![PodSpec::CONTAINERS | PodSpec::INIT_CONTAINERS | PodSpec::EPHEMERAL_CONTAINERS, $($steps)+]
    };
}

/// [`Fields`] below every source of a projected volume.
macro_rules! of_projections {
    ($($steps:tt)+) => { fields![PodSpec::VOLUMES, Volume::PROJECTED, Projected::SOURCES, $($steps)+] };
}

/// [`Fields`] below the status of every container.
macro_rules! of_statuses {
    ($($steps:tt)+) => {
        fields![
            PodStatus::CONTAINER_STATUSES | PodStatus::INIT_CONTAINER_STATUSES | PodStatus::EPHEMERAL_CONTAINER_STATUSES,
            $($steps)+
        ]
    };
}

const OF_SPEC: GatedFields = &[
    (
        Gate::AtomicWriteVolumeUserFields,
        &[
            // These fields have the same names in all sources.
            fields![
                PodSpec::VOLUMES,
                Volume::SECRET | Volume::CONFIG_MAP | Volume::DOWNWARD_API | Volume::PROJECTED,
                Projected::DEFAULT_USER
            ],
            fields![
                PodSpec::VOLUMES,
                Volume::SECRET | Volume::CONFIG_MAP | Volume::DOWNWARD_API,
                SecretVolumeSource::ITEMS,
                KeyToPath::USER
            ],
            of_projections![
                VolumeProjection::SECRET
                    | VolumeProjection::CONFIG_MAP
                    | VolumeProjection::DOWNWARD_API,
                SecretProjection::ITEMS,
                KeyToPath::USER
            ],
            of_projections![
                VolumeProjection::SERVICE_ACCOUNT_TOKEN
                    | VolumeProjection::CLUSTER_TRUST_BUNDLE
                    | VolumeProjection::POD_CERTIFICATE,
                ServiceAccountTokenProjection::USER
            ],
        ],
    ),
    (
        Gate::ClusterTrustBundleProjection,
        &[of_projections![VolumeProjection::CLUSTER_TRUST_BUNDLE]],
    ),
    (Gate::ContainerStopSignals, &[of_containers![Container::LIFECYCLE, Lifecycle::STOP_SIGNAL]]),
    (
        Gate::EmptyDirVolumeMode,
        &[fields![PodSpec::VOLUMES, Volume::EMPTY_DIR, EmptyDirVolumeSource::MODE]],
    ),
    (
        Gate::EnvFiles,
        &[of_containers![Container::ENV, EnvVar::VALUE_FROM, EnvVarSource::FILE_KEY_REF]],
    ),
    (Gate::EvictionRequestAPI, &[fields![PodSpec::EVICTION_RESPONDERS]]),
    (Gate::GenericWorkload, &[fields![PodSpec::SCHEDULING_GROUP]]),
    (
        Gate::GRPCContainerProbeTLS,
        &[of_containers![
            Container::LIVENESS_PROBE | Container::READINESS_PROBE | Container::STARTUP_PROBE,
            Probe::GRPC,
            GRPCAction::MODE
        ]],
    ),
    (
        Gate::H2CContainerProbe,
        &[
            of_containers![
                Container::LIVENESS_PROBE | Container::READINESS_PROBE | Container::STARTUP_PROBE,
                Probe::HTTP_GET,
                HTTPGetAction::PROTOCOL
            ],
            of_containers![
                Container::LIFECYCLE,
                Lifecycle::POST_START | Lifecycle::PRE_STOP,
                LifecycleHandler::HTTP_GET,
                HTTPGetAction::PROTOCOL
            ],
        ],
    ),
    (
        Gate::MatchLabelKeysInPodTopologySpread,
        &[fields![
            PodSpec::TOPOLOGY_SPREAD_CONSTRAINTS,
            TopologySpreadConstraint::MATCH_LABEL_KEYS
        ]],
    ),
    (
        Gate::VolumeBindMountOptions,
        &[of_containers![Container::VOLUME_MOUNTS, VolumeMount::BIND_MOUNT_OPTIONS]],
    ),
];

const OF_STATUS: GatedFields = &[
    (
        Gate::ImageVolumeWithDigest,
        &[of_statuses![ContainerStatus::VOLUME_MOUNTS, VolumeMountStatus::VOLUME_STATUS]],
    ),
    (Gate::ResourceHealthStatus, &[of_statuses![ContainerStatus::ALLOCATED_RESOURCES_STATUS]]),
    (
        Gate::ResourceHealthStatusMessage,
        &[of_statuses![
            ContainerStatus::ALLOCATED_RESOURCES_STATUS,
            ResourceStatus::RESOURCES,
            ResourceHealth::MESSAGE
        ]],
    ),
];

/// The fields of alpha features that nodes lack. They are dropped whatever their gates say.
const UNSUPPORTED_IN_SPEC: &[Fields] = &[
    of_containers![Container::HOST_CGROUP_NAMESPACE],
    of_containers![Container::SECURITY_CONTEXT, SecurityContext::CGROUP_OPTIONS],
];
const UNSUPPORTED_IN_STATUS: &[Fields] = &[
    fields![PodStatus::EXTRA_NODE_ALLOCATABLE_RESOURCES | PodStatus::VOLUME_STATUSES],
    // Kubernetes has removed these. The schema has them, because stored pods may.
    fields![PodStatus::NODE_ALLOCATABLE_RESOURCE_CLAIM_STATUSES | PodStatus::VOLUME_HEALTH],
];

/// Drops the disabled fields of a pod, and the defaults that the stored pod lacks.
pub(super) fn drop_from_pod(new: &mut Value, old: Option<&Value>, gates: &FeatureGates) {
    if old.is_some() {
        defaults::http_protocols(new, old, gates);
    }
    // A pod has the metadata and the spec of a template.
    drop_from_template(
        PodTemplateSpec::of_mut(new),
        old.map_or(PodTemplateSpec::absent(), PodTemplateSpec::of),
        gates,
    );
    if let (Some(status), Some(old)) = (Pod::of_mut(new).get_mut(Pod::STATUS), old) {
        drop_gated(status.json_mut(), Some(Pod::of(old).status().json()), gates, OF_STATUS);
        drop_unused(status.json_mut(), None, UNSUPPORTED_IN_STATUS);
    }
}

/// Drops the disabled fields of a template. `old` is absent for a new object.
pub(crate) fn drop_from_template(
    new: &mut PodTemplateSpec,
    old: &PodTemplateSpec,
    gates: &FeatureGates,
) {
    // The annotations are part of a template's hash, so unchanged ones are kept.
    if new.metadata().annotations() != old.metadata().annotations() {
        new.get_mut(PodTemplateSpec::METADATA).into_iter().for_each(annotations::drop_obsolete);
    }
    if let Some(spec) = new.get_mut(PodTemplateSpec::SPEC) {
        drop_gated(spec.json_mut(), Some(old.spec().json()), gates, OF_SPEC);
        drop_unused(spec.json_mut(), None, UNSUPPORTED_IN_SPEC);
        // Validation refuses any other value: a pod that asks for isolation must not run without.
        if spec.pod_network() == Some(PodNetwork::Default) {
            spec.remove(PodSpec::POD_NETWORK);
        }
        if !gates.enabled(Gate::ContainerRestartRules) {
            drop_restart_rules(spec, old.spec());
        }
    }
}

/// Drops the restart policies and rules of single containers, except the policy of a sidecar.
fn drop_restart_rules(new: &mut PodSpec, old: &PodSpec) {
    let is_sidecar =
        |container: &Container| container.text(Container::RESTART_POLICY) == Some("Always");
    let has_policy = |container: &Container| container.has(Container::RESTART_POLICY);
    let has_rules = |init: &Container| {
        (has_policy(init) && !is_sidecar(init)) || !init.restart_policy_rules().is_empty()
    };
    if old.containers().iter().any(has_policy) || old.init_containers().iter().any(has_rules) {
        return;
    }

    for init in new.each_mut(PodSpec::INIT_CONTAINERS).filter(|init| !is_sidecar(init)) {
        init.remove(Container::RESTART_POLICY);
    }
    const OTHERS: &[Fields] = &[
        fields![PodSpec::CONTAINERS | PodSpec::EPHEMERAL_CONTAINERS, Container::RESTART_POLICY],
        of_containers![Container::RESTART_POLICY_RULES],
    ];
    drop_unused(new.json_mut(), None, OTHERS);
}

/// Whether a spec needs RestartAllContainersOnContainerExits.
fn restarts_all(spec: &PodSpec) -> bool {
    let mut rules = spec
        .containers()
        .iter()
        .chain(spec.init_containers())
        .flat_map(Container::restart_policy_rules);
    rules.any(|rule| rule.action() == RESTART_ALL)
        || spec.init_containers().iter().any(is_sidecar_with_rules)
}

fn is_sidecar_with_rules(init: &Container) -> bool {
    init.text(Container::RESTART_POLICY) == Some("Always")
        && !init.restart_policy_rules().is_empty()
}

fn refuse_restart_of_all(spec: Cursor<'_, PodSpec>, findings: &mut Findings) {
    for (list, is_init) in [(PodSpec::INIT_CONTAINERS, true), (PodSpec::CONTAINERS, false)] {
        for container in spec.field(list).items() {
            let rules = container.field(Container::RESTART_POLICY_RULES);
            if is_init && is_sidecar_with_rules(&container) {
                rules.forbid(
                    "restartPolicyRules are not allowed for init containers with restart policy Always",
                    findings,
                );
                continue;
            }
            for rule in rules.items().filter(|rule| rule.action() == RESTART_ALL) {
                rule.field(ContainerRestartRule::ACTION).one_of(&["Restart"], findings);
            }
        }
    }
}

/// The gates that [`validate`] applies to the spec in an object. The template of a running workload
/// may be older than the limits of init containers, so what a controller makes of it is exempt.
pub(crate) fn gates_for(object: &Value, gates: &FeatureGates) -> FeatureGates {
    if has_controller(object) {
        gates.with(Gate::PodLevelResourcesFixInitContainerLimits, false)
    } else {
        *gates
    }
}

/// Findings about values of a spec that need a gate. `old` is absent for a new object.
pub(crate) fn validate(
    spec: Cursor<'_, PodSpec>,
    old: &PodSpec,
    gates: &FeatureGates,
    findings: &mut Findings,
) {
    let may_compare = gates.enabled(Gate::TaintTolerationComparisonOperators)
        || old.tolerations().iter().any(scheduling::compares);
    scheduling::validate_comparisons(spec.field(PodSpec::TOLERATIONS), may_compare, findings);

    if !gates.enabled(Gate::RestartAllContainersOnContainerExits) && !restarts_all(old) {
        refuse_restart_of_all(spec, findings);
    }

    if gates.enabled(Gate::PodLevelResourcesFixInitContainerLimits) {
        resources::validate_init_limits(spec, old, findings);
    }

    let shares_network =
        |spec: &PodSpec| spec.host_users() == Some(false) && spec.host_network() == Some(true);
    if shares_network(&spec)
        && !shares_network(old)
        && !gates.enabled(Gate::UserNamespacesHostNetworkSupport)
    {
        spec.field(PodSpec::HOST_NETWORK).forbid("when `hostUsers` is false", findings);
    }
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn disabled_fields_are_dropped_unless_they_are_stored() {
        let pod = |lifecycle: Value, directory: Value| {
            let mut container = json!({"name": "c"});
            if !lifecycle.is_null() {
                container["lifecycle"] = lifecycle;
            }
            json!({"spec": {"containers": [container], "volumes": [{"name": "v", "emptyDir": directory}]}})
        };
        let (signal, mode) = (json!({"stopSignal": "SIGINT"}), json!({"mode": 448}));
        let sent = pod(signal.clone(), mode.clone());
        let stock = FeatureGates::kube_apiserver();
        let off =
            stock.with(Gate::ContainerStopSignals, false).with(Gate::EmptyDirVolumeMode, false);
        for (gates, old, expected) in [
            (stock, None, sent.clone()),
            (off, None, pod(Value::Null, json!({}))),
            (stock.with(Gate::EmptyDirVolumeMode, false), None, pod(signal, json!({}))),
            (off.with(Gate::EmptyDirVolumeMode, true), None, pod(Value::Null, mode.clone())),
            (off, Some(pod(Value::Null, json!({"mode": 0}))), pod(Value::Null, mode)),
        ] {
            let mut new = sent.clone();
            drop_from_pod(&mut new, old.as_ref(), &gates);
            assert_eq!(new, expected);
        }
    }

    #[test]
    fn unsupported_fields_are_dropped_whatever_their_gates() {
        let context = json!({"cgroupOptions": {"mountMode": "ReadWrite"}});
        let mut new = json!({
            "spec": {"podNetwork": "Default",
                     "containers": [{"hostCgroupNamespace": true, "securityContext": context}]},
            "status": {"volumeStatuses": [{"name": "v"}], "extraNodeAllocatableResources": [{}],
                       "volumeHealth": [{"name": "v"}], "nodeAllocatableResourceClaimStatuses": [{}]},
        });
        let gates = [Gate::CgroupOptions, Gate::CgroupNamespacesSupport, Gate::CSIVolumeHealth]
            .into_iter()
            .fold(FeatureGates::default(), |gates, gate| gates.with(gate, true));
        drop_from_pod(&mut new, Some(&json!({})), &gates);

        let spec = json!({"containers": [{"securityContext": {}}]});
        assert_eq!(new, json!({"spec": spec, "status": {}}));
    }

    #[test]
    fn unsupported_values_are_refused() {
        for (field, value, expected) in [
            ("podNetwork", json!("Isolated"), "spec.podNetwork: Forbidden"),
            (
                "securityContext",
                json!({"seccompProfile": {"type": "OCI", "oci": {"ref": "r"}}}),
                "spec.securityContext.seccompProfile.type: Unsupported value",
            ),
            (
                "securityContext",
                json!({"seccompProfile": {"type": "RuntimeDefault", "oci": {"ref": "r"}}}),
                "spec.securityContext.seccompProfile.oci: Invalid value",
            ),
            (
                "resources",
                json!({"limits": {"pids": "200"}}),
                "spec.resources.limits[pids]: Forbidden",
            ),
            (
                "resources",
                json!({"limits": {"swap": "1Gi"}}),
                "spec.resources.limits[swap]: Invalid",
            ),
        ] {
            let mut pod = json!({"spec": {"containers": [{"name": "c", "image": "i"}]}});
            pod["spec"][field] = value;
            defaults::pod(&mut pod);
            drop_from_pod(&mut pod, None, &FeatureGates::default());
            let found = (crate::pod::POD.strategy.validate)(&pod);
            assert!(found.len() == 1 && found[0].to_string().starts_with(expected), "{found:?}");
        }
    }

    #[test]
    fn an_init_container_stays_within_the_pods_limit() {
        let pod = |cpu: &str| {
            let init = json!({"name": "i", "resources": {"limits": {"cpu": cpu}}});
            json!({"spec": {"resources": {"limits": {"cpu": "1"}}, "initContainers": [init]}})
        };
        let refused = |new: &str, old: Option<&str>, gates: FeatureGates| {
            let validate = crate::pod::POD.strategy.validate_gated;
            let causes = validate(&pod(new), old.map(pod).as_ref(), &gates);
            Vec::from_iter(causes.into_iter().map(|cause| cause.field))
        };
        let gates = FeatureGates::default();
        assert_eq!(refused("2", None, gates), ["spec.initContainers[0].resources.limits[cpu]"]);
        assert!(refused("1", None, gates).is_empty());
        assert!(
            refused("2", None, gates.with(Gate::PodLevelResourcesFixInitContainerLimits, false))
                .is_empty()
        );
        assert!(refused("3", Some("2"), gates).is_empty());

        let mut replica = pod("2");
        replica["metadata"] = json!({"ownerReferences": [{"controller": true}]});
        assert_eq!((crate::pod::POD.strategy.validate_gated)(&replica, None, &gates), []);
    }
}
