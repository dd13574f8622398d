//! Feature gates in stored settings, which must not stop a master.

use super::Gate;

/// On by default, and off in Kubernetes 1.37. Settings that 0.5.0 has stored may turn off the gate
/// that this one depends on.
pub(super) const FORMERLY_OFF: &[Gate] = &[Gate::DRAFractionalCapacityRange];

/// Locked in Kubernetes. An earlier release could turn them off, so this one can too.
pub(super) const UNLOCKED: &[Gate] = &[
    Gate::AuthorizePodWebsocketUpgradeCreatePermission,
    Gate::DRADeviceBindingConditions,
    Gate::DRADeviceTaintRules,
    Gate::DRADeviceTaints,
    Gate::DRAPartitionableDevices,
    Gate::ExtendWebSocketsToKubelet,
    Gate::HPAGeneration,
    Gate::InPlacePodLevelResourcesVerticalScaling,
    Gate::PodCertificateRequest,
    Gate::PodLevelResources,
    Gate::PodLevelResourcesFixDefaulting,
    Gate::PodLevelResourcesFixKubeletQOSClass,
    Gate::PortForwardWebsockets,
    Gate::StrictIPCIDRValidation,
    Gate::TranslateStreamCloseWebsocketRequests,
    Gate::WatchList,
    Gate::WatchListClient,
];

/// Removed from Kubernetes. An earlier release accepted them, and none of them had an effect.
pub(super) const REMOVED: &[&str] = &[
    "AggregatedDiscoveryRemoveBetaType",
    "AllowOverwriteTerminationGracePeriodSeconds",
    "CRDValidationRatcheting",
    "CustomResourceFieldSelectors",
    "DisableAllocatorDualWrite",
    "DynamicResourceAllocation",
    "ExecProbeTimeout",
    "InPlacePodVerticalScaling",
    "JobManagedBy",
    "KubeletTracing",
    "MatchLabelKeysInPodAffinity",
    "MultiCIDRServiceAllocator",
    "NFTablesProxyMode",
    "NodeSwap",
    "PodGroupPreemptionPolicy",
    "PodSchedulingReadiness",
    "PreferSameTrafficDistribution",
    "RecoverVolumeExpansionFailure",
    "RecursiveReadOnlyMounts",
    "RelaxedEnvironmentVariableValidation",
    "SeparateTaintEvictionController",
    "ServiceAccountTokenJTI",
    "ServiceAccountTokenNodeBinding",
    "ServiceAccountTokenNodeBindingValidation",
    "ServiceAccountTokenPodNodeInfo",
    "SupplementalGroupsPolicy",
    "SystemdWatchdog",
    "WinDSR",
    "WinOverlay",
    "WindowsHostNetwork",
];
