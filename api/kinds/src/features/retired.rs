//! Feature gates in stored settings, which must not stop a master.

use super::Gate;

/// The gates that Kubernetes has locked or removed since 1.37, the oldest version whose gates
/// stored settings may name. They are ignored with a warning.
pub(super) const RETIRED: &[&str] = &[
    "AggregatedDiscoveryRemoveBetaType",
    "AllowOverwriteTerminationGracePeriodSeconds",
    "AuthorizePodWebsocketUpgradeCreatePermission",
    "CRDValidationRatcheting",
    "CustomResourceFieldSelectors",
    "DRADeviceBindingConditions",
    "DRADeviceTaintRules",
    "DRADeviceTaints",
    "DRAPartitionableDevices",
    "DisableAllocatorDualWrite",
    "DynamicResourceAllocation",
    "ExecProbeTimeout",
    "ExtendWebSocketsToKubelet",
    "HPAGeneration",
    "InPlacePodLevelResourcesVerticalScaling",
    "InPlacePodVerticalScaling",
    "JobManagedBy",
    "KubeletTracing",
    "MatchLabelKeysInPodAffinity",
    "MultiCIDRServiceAllocator",
    "NFTablesProxyMode",
    "NodeSwap",
    "PodCertificateRequest",
    "PodGroupPreemptionPolicy",
    "PodLevelResources",
    "PodLevelResourcesFixDefaulting",
    "PodLevelResourcesFixKubeletQOSClass",
    "PodSchedulingReadiness",
    "PortForwardWebsockets",
    "PreferSameTrafficDistribution",
    "RecoverVolumeExpansionFailure",
    "RecursiveReadOnlyMounts",
    "RelaxedEnvironmentVariableValidation",
    "SeparateTaintEvictionController",
    "ServiceAccountTokenJTI",
    "ServiceAccountTokenNodeBinding",
    "ServiceAccountTokenNodeBindingValidation",
    "ServiceAccountTokenPodNodeInfo",
    "StrictIPCIDRValidation",
    "SupplementalGroupsPolicy",
    "SystemdWatchdog",
    "TranslateStreamCloseWebsocketRequests",
    "WatchList",
    "WatchListClient",
    "WinDSR",
    "WinOverlay",
    "WindowsHostNetwork",
];

/// The gates that are on, by default or by `AllAlpha` or `AllBeta`, where Kubernetes 1.37 had them
/// off or lacked them. Stored settings may turn off a gate that they depend on.
pub(super) const FORMERLY_OFF: &[Gate] = &[
    Gate::CompositePodGroup,
    Gate::DRAExtendedResourceCapacity,
    Gate::DRAFractionalCapacityRange,
    Gate::DRASharedConsumableCapacity,
    Gate::KubeAPIServerWorkloadsTrust,
    Gate::KubeServingCertificatesSigner,
    Gate::NodeMemoryReservationPolicy,
    Gate::WorkloadWithDeployment,
    Gate::WorkloadWithJob,
];
