//! The fields and values of a pod that feature gates turn on. While a gate is off its fields are dropped and its values are refused,
//! unless the stored object uses them already.

use api_json::Value;
use api_types::core::{
    ClusterTrustBundleProjection, ConfigMapProjection, ConfigMapVolumeSource, Container, ContainerStatus,
    DownwardAPIProjection, DownwardAPIVolumeFile, DownwardAPIVolumeSource, EmptyDirVolumeSource, GRPCAction,
    HTTPGetAction, KeyToPath, Lifecycle, LifecycleHandler, Pod, PodCertificateProjection, PodSpec, PodStatus,
    PodTemplateSpec, Probe, ProjectedVolumeSource as Projected, SecretProjection, SecretVolumeSource,
    ServiceAccountTokenProjection, Volume, VolumeMount, VolumeMountStatus, VolumeProjection,
};
use api_types::{MapOf, View};

use super::{annotations, scheduling};
use crate::findings::Findings;
use crate::validation::Cursor;
use crate::{FeatureGates, Gate};

/// The way to some fields: for each step, the names that it may take. Lists on the way are entered.
type Fields = &'static [&'static [&'static str]];

macro_rules! fields {
    ($($($name:path)|+),+) => { &[$(&[$($name.name()),+]),+] };
}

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

const OF_SPEC: &[(Gate, &[Fields])] = &[
    (
        Gate::AtomicWriteVolumeUserFields,
        &[
            fields![PodSpec::VOLUMES, Volume::SECRET, SecretVolumeSource::DEFAULT_USER],
            fields![PodSpec::VOLUMES, Volume::SECRET, SecretVolumeSource::ITEMS, KeyToPath::USER],
            fields![PodSpec::VOLUMES, Volume::CONFIG_MAP, ConfigMapVolumeSource::DEFAULT_USER],
            fields![PodSpec::VOLUMES, Volume::CONFIG_MAP, ConfigMapVolumeSource::ITEMS, KeyToPath::USER],
            fields![PodSpec::VOLUMES, Volume::DOWNWARD_API, DownwardAPIVolumeSource::DEFAULT_USER],
            fields![
                PodSpec::VOLUMES,
                Volume::DOWNWARD_API,
                DownwardAPIVolumeSource::ITEMS,
                DownwardAPIVolumeFile::USER
            ],
            fields![PodSpec::VOLUMES, Volume::PROJECTED, Projected::DEFAULT_USER],
            of_projections![VolumeProjection::SECRET, SecretProjection::ITEMS, KeyToPath::USER],
            of_projections![VolumeProjection::CONFIG_MAP, ConfigMapProjection::ITEMS, KeyToPath::USER],
            of_projections![VolumeProjection::DOWNWARD_API, DownwardAPIProjection::ITEMS, DownwardAPIVolumeFile::USER],
            of_projections![VolumeProjection::SERVICE_ACCOUNT_TOKEN, ServiceAccountTokenProjection::USER],
            of_projections![VolumeProjection::CLUSTER_TRUST_BUNDLE, ClusterTrustBundleProjection::USER],
            of_projections![VolumeProjection::POD_CERTIFICATE, PodCertificateProjection::USER],
        ],
    ),
    (Gate::ContainerStopSignals, &[of_containers![Container::LIFECYCLE, Lifecycle::STOP_SIGNAL]]),
    (Gate::EmptyDirVolumeMode, &[fields![PodSpec::VOLUMES, Volume::EMPTY_DIR, EmptyDirVolumeSource::MODE]]),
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
    (Gate::VolumeBindMountOptions, &[of_containers![Container::VOLUME_MOUNTS, VolumeMount::BIND_MOUNT_OPTIONS]]),
];

const OF_STATUS: &[(Gate, &[Fields])] = &[
    (Gate::CSIVolumeHealth, &[fields![PodStatus::VOLUME_HEALTH]]),
    (Gate::DRANodeAllocatableResources, &[fields![PodStatus::NODE_ALLOCATABLE_RESOURCE_CLAIM_STATUSES]]),
    (
        Gate::ImageVolumeWithDigest,
        &[fields![
            PodStatus::CONTAINER_STATUSES
                | PodStatus::INIT_CONTAINER_STATUSES
                | PodStatus::EPHEMERAL_CONTAINER_STATUSES,
            ContainerStatus::VOLUME_MOUNTS,
            VolumeMountStatus::VOLUME_STATUS
        ]],
    ),
];

/// Drops the disabled fields of a pod.
pub(super) fn drop_from_pod(new: &mut Value, old: Option<&Value>, gates: &FeatureGates) {
    // A pod has the metadata and the spec of a template.
    drop_from_template(PodTemplateSpec::of_mut(new), old.map_or(PodTemplateSpec::absent(), PodTemplateSpec::of), gates);
    if let (Some(status), Some(old)) = (Pod::of_mut(new).get_mut(Pod::STATUS), old) {
        drop_fields(OF_STATUS, status.json_mut(), Pod::of(old).status().json(), gates);
    }
}

/// Drops the disabled fields of a template. `old` is absent for a new object.
pub(crate) fn drop_from_template(new: &mut PodTemplateSpec, old: &PodTemplateSpec, gates: &FeatureGates) {
    // They are part of a template's hash, so those that are stored stay.
    if new.metadata().annotations() != old.metadata().annotations() {
        new.get_mut(PodTemplateSpec::METADATA).into_iter().for_each(annotations::drop_obsolete);
    }
    if let Some(spec) = new.get_mut(PodTemplateSpec::SPEC) {
        drop_fields(OF_SPEC, spec.json_mut(), old.spec().json(), gates);
    }
}

fn drop_fields(table: &[(Gate, &[Fields])], new: &mut Value, old: &Value, gates: &FeatureGates) {
    for (_, all) in table.iter().filter(|(gate, _)| !gates.enabled(*gate)) {
        let is_used = |object: &Value| all.iter().any(|fields| has_any(object, fields));
        if is_used(new) && !is_used(old) {
            all.iter().for_each(|fields| remove_all(new, fields));
        }
    }
}

fn has_any(value: &Value, fields: &[&[&str]]) -> bool {
    match (value, fields) {
        (Value::Null, _) => false,
        (_, []) => true,
        (Value::Array(items), _) => items.iter().any(|item| has_any(item, fields)),
        (_, [names, below @ ..]) => names.iter().any(|name| has_any(&value[*name], below)),
    }
}

fn remove_all(value: &mut Value, fields: &[&[&str]]) {
    match (value, fields) {
        (Value::Array(items), _) => items.iter_mut().for_each(|item| remove_all(item, fields)),
        (Value::Object(map), [names, below @ ..]) => map.retain(|name, field| {
            if !names.contains(&name.as_str()) || !has_any(field, below) {
                return true;
            }
            remove_all(field, below);
            // A lifecycle that had nothing but a stop signal goes with it.
            let is_emptied = name.as_str() == Container::LIFECYCLE.name() && MapOf::<Value>::of(field).is_empty();
            !below.is_empty() && !is_emptied
        }),
        _ => {}
    }
}

/// Findings about values of a spec that need a gate. `old` is absent for a new object.
pub(crate) fn validate(spec: Cursor<'_, PodSpec>, old: &PodSpec, gates: &FeatureGates, findings: &mut Findings) {
    let may_compare =
        gates.enabled(Gate::TaintTolerationComparisonOperators) || old.tolerations().iter().any(scheduling::compares);
    scheduling::comparisons(spec.field(PodSpec::TOLERATIONS), may_compare, findings);
    let shares_network = |spec: &PodSpec| spec.host_users() == Some(false) && spec.host_network() == Some(true);
    if shares_network(&spec) && !shares_network(old) && !gates.enabled(Gate::UserNamespacesHostNetworkSupport) {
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
        for (gates, old, expected) in [
            (stock, None, pod(Value::Null, json!({}))),
            (FeatureGates::default(), None, pod(signal, json!({}))),
            (stock.with(Gate::EmptyDirVolumeMode, true), None, pod(Value::Null, mode.clone())),
            (stock, Some(pod(Value::Null, json!({"mode": 0}))), pod(Value::Null, mode)),
        ] {
            let mut new = sent.clone();
            drop_from_pod(&mut new, old.as_ref(), &gates);
            assert_eq!(new, expected);
        }
    }
}
