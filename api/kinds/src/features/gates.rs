//! The state of all feature gates, and the syntax of `--feature-gates`.

use std::collections::BTreeMap;

use super::retired::{FORMERLY_OFF, RETIRED};
use super::table::{DEPENDENCIES, Gate, Maturity, SPECS};
use super::{pairs, parse_bool};

/// Off in kube-apiserver and on in Trireme, whose scheduler and nodes always have these features.
const ON_IN_TRIREME: &[Gate] = &[Gate::GenericWorkload, Gate::TopologyAwareWorkloadScheduling];

/// The gates that affect the API, one a line and in alphabetical order. A master warns when any
/// other is changed.
const EFFECTIVE: &[Gate] = &[
    // Fields of pods, workloads and volumes.
    Gate::AtomicWriteVolumeUserFields,
    Gate::CSIVolumeHealth,
    Gate::ClusterTrustBundleProjection,
    Gate::ContainerRestartRules,
    Gate::ContainerStopSignals,
    Gate::CrossNamespaceVolumeDataSource,
    Gate::DRANodeAllocatableResources,
    Gate::DeploymentReplicaSetTerminatingReplicas,
    Gate::EmptyDirVolumeMode,
    Gate::EnvFiles,
    Gate::EvictionRequestAPI,
    Gate::GRPCContainerProbeTLS,
    Gate::H2CContainerProbe,
    Gate::HPAScaleToZero,
    Gate::ImageVolumeWithDigest,
    Gate::MatchLabelKeysInPodTopologySpread,
    Gate::MaxUnavailableStatefulSet,
    Gate::MutablePVNodeAffinity,
    Gate::MutablePodResourcesForSuspendedJobs,
    Gate::MutableSchedulingDirectivesForSuspendedJobs,
    Gate::PodLevelResourcesFixInitContainerLimits,
    Gate::ResourceHealthStatus,
    Gate::ResourceHealthStatusMessage,
    Gate::RestartAllContainersOnContainerExits,
    Gate::StatefulSetRecreateStrategy,
    Gate::TaintTolerationComparisonOperators,
    Gate::UserNamespacesHostNetworkSupport,
    Gate::VolumeBindMountOptions,
    Gate::VolumeLimitScaling,
    Gate::WorkloadWithJob,
    // Kinds.
    Gate::ClusterTrustBundle,
    Gate::GenericWorkload,
    Gate::StorageVersionMigrator,
    // Requests, admission and encodings.
    Gate::APIResponseCompression,
    Gate::CBORServingAndStorage,
    Gate::DRAResourceClaimGranularStatusAuthorization,
    Gate::MutatingAdmissionPolicy,
    Gate::PodTopologyLabelsAdmission,
    Gate::TokenRequestServiceAccountUIDValidation,
    // Fields of nodes and devices.
    Gate::DRAConsumableCapacity,
    Gate::DRADerivedAttributes,
    Gate::DRADeviceCompatibilityGroups,
    Gate::DRAFractionalCapacityRange,
    Gate::DRAListTypeAttributes,
    Gate::DRAOptionalNodeOperations,
    Gate::DRAPartitionableDevicesType,
    Gate::InPlacePodVerticalScalingSchedulerPreemption,
    Gate::KubeletInUserNamespace,
];

/// Which feature gates are on. The default is Trireme's: kube-apiserver's, and the few features
/// that Trireme always has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FeatureGates {
    enabled: [bool; SPECS.len()],
}

impl Default for FeatureGates {
    fn default() -> Self {
        ON_IN_TRIREME.iter().fold(Self::kube_apiserver(), |gates, gate| gates.with(*gate, true))
    }
}

/// Why a list of feature gates is refused, in kube-apiserver's words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GateError {
    #[error("missing bool value for {0}")]
    MissingValue(String),
    #[error("invalid value of {name}={value}")]
    InvalidValue { name: String, value: String },
    #[error("unrecognized feature gate: {0}")]
    Unknown(String),
    #[error("cannot set feature gate {name} to {}, feature is locked to {locked_to}", !locked_to)]
    Locked { name: &'static str, locked_to: bool },
    #[error("{gate:?} is enabled, but depends on features that are disabled: [{dependency:?}]")]
    DisabledDependency { gate: Gate, dependency: Gate },
}

impl FeatureGates {
    /// The defaults of kube-apiserver.
    pub fn kube_apiserver() -> Self {
        Self { enabled: std::array::from_fn(|index| SPECS[index].default) }
    }

    pub fn enabled(&self, gate: Gate) -> bool {
        self.enabled[gate as usize]
    }

    /// These gates with one of them set. Locks and dependencies are not checked.
    #[must_use]
    pub fn with(mut self, gate: Gate, enabled: bool) -> Self {
        self.enabled[gate as usize] = enabled;
        self
    }

    /// Applies `A=true,B=false`. Returns the names of the gates that it changed by name, and that
    /// have no effect here.
    ///
    /// # Errors
    /// For an unknown or locked gate that is not retired, a value that is no boolean, or a
    /// dependency that is off.
    pub fn set(&mut self, list: &str) -> Result<Vec<&'static str>, GateError> {
        let mut wanted = parse(list)?;
        let mut gates = *self;

        // A gate that is set by name overrides these.
        for (name, maturity) in [("AllAlpha", Maturity::Alpha), ("AllBeta", Maturity::Beta)] {
            let Some(enabled) = wanted.remove(name) else { continue };
            for spec in SPECS.iter().filter(|spec| spec.maturity == maturity) {
                gates = gates.with(spec.gate, enabled);
            }
        }

        let mut without_effect = Vec::new();
        for (name, &enabled) in &wanted {
            let spec = SPECS.iter().find(|spec| spec.name == *name);
            if let Some(retired) = RETIRED.iter().find(|retired| *retired == name) {
                if spec.is_none_or(|spec| enabled != spec.default) {
                    without_effect.push(*retired);
                }
                continue;
            }
            let spec = spec.ok_or_else(|| GateError::Unknown((*name).to_owned()))?;
            if spec.maturity == Maturity::Locked && enabled != spec.default {
                return Err(GateError::Locked { name: spec.name, locked_to: spec.default });
            }
            if enabled != self.enabled(spec.gate) && !EFFECTIVE.contains(&spec.gate) {
                without_effect.push(spec.name);
            }
            gates = gates.with(spec.gate, enabled);
        }

        for &(gate, dependency) in DEPENDENCIES {
            if !gates.enabled(gate) || gates.enabled(dependency) {
                continue;
            }
            // A list that kube-apiserver accepts, or that a release has stored, must not fail on a
            // gate that was off there.
            let is_off_there = ON_IN_TRIREME.contains(&gate) || FORMERLY_OFF.contains(&gate);
            if is_off_there && !wanted.contains_key(SPECS[gate as usize].name) {
                gates = gates.with(gate, false);
                continue;
            }
            return Err(GateError::DisabledDependency { gate, dependency });
        }

        *self = gates;
        Ok(without_effect)
    }
}

/// The values of `A=true,B=false` by name. The last value of a name counts.
fn parse(list: &str) -> Result<BTreeMap<&str, bool>, GateError> {
    let mut wanted = BTreeMap::new();
    for (name, value) in pairs(list) {
        let name = name.strip_prefix("kube:").unwrap_or(name);
        let value = value.ok_or_else(|| GateError::MissingValue(name.to_owned()))?;
        let enabled = parse_bool(value).ok_or_else(|| GateError::InvalidValue {
            name: name.to_owned(),
            value: value.to_owned(),
        })?;
        wanted.insert(name, enabled);
    }
    Ok(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_read_as_kube_apiserver_reads_them() {
        let check = |list: &str, gate: Gate, expected: Result<bool, &str>| {
            let mut gates = FeatureGates::default();
            let found = gates.set(list).map(|_| gates.enabled(gate));
            assert_eq!(
                found.map_err(|error| error.to_string()),
                expected.map_err(str::to_owned),
                "{list}"
            );
        };
        check("", Gate::GenericWorkload, Ok(true));
        check("", Gate::CBORServingAndStorage, Ok(false));
        check(" kube:CBORServingAndStorage = T ,", Gate::CBORServingAndStorage, Ok(true));
        check("EnvFiles=1,EnvFiles=false", Gate::EnvFiles, Ok(false));
        check("AllAlpha=true,AllBeta=true", Gate::EventedPLEG, Ok(true));
        check("EventedPLEG=false,AllAlpha=true,AllBeta=true", Gate::EventedPLEG, Ok(false));
        check("GenericWorkload=false", Gate::TopologyAwareWorkloadScheduling, Ok(false));
        check("ImageVolume=true", Gate::ImageVolume, Ok(true));
        let refused = |list, message| check(list, Gate::ImageVolume, Err(message));
        refused(
            "ImageVolume=false",
            "cannot set feature gate ImageVolume to false, feature is locked to true",
        );
        refused("Teleport=true", "unrecognized feature gate: Teleport");
        refused("WatchList", "missing bool value for WatchList");
        refused("WatchList=yes", "invalid value of WatchList=yes");
        refused(
            "ClusterTrustBundle=false",
            "ClusterTrustBundleProjection is enabled, but depends on features that are disabled: [ClusterTrustBundle]",
        );

        // Kubernetes has added a gate that depends on these.
        check("DRAConsumableCapacity=false", Gate::DRAFractionalCapacityRange, Ok(false));
        check("AllAlpha=true,MemoryQoS=false", Gate::NodeMemoryReservationPolicy, Ok(false));
        check(
            "AllBeta=true,GenericWorkload=false,DRAWorkloadResourceClaims=false",
            Gate::WorkloadWithJob,
            Ok(false),
        );
    }

    #[test]
    fn a_retired_gate_is_ignored_with_a_warning() {
        for name in RETIRED {
            let spec = SPECS.iter().find(|spec| spec.name == *name);
            assert!(spec.is_none_or(|spec| spec.maturity == Maturity::Locked), "{name}");
            for enabled in [false, true] {
                let mut gates = FeatureGates::default();
                let warned = gates.set(&format!("{name}={enabled}")).unwrap();
                assert_eq!(gates, FeatureGates::default(), "{name}");
                let is_in_force = spec.is_some_and(|spec| spec.default == enabled);
                assert_eq!(warned, Vec::from_iter((!is_in_force).then_some(*name)));
            }
        }
    }

    #[test]
    fn changed_gates_without_an_effect_are_named() {
        let without_effect = FeatureGates::kube_apiserver()
            .set("EventedPLEG=true,GenericWorkload=true,NodeSwap=true");
        assert_eq!(without_effect, Ok(vec!["EventedPLEG", "NodeSwap"]));
    }
}
