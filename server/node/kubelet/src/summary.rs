//! The kubelet's Summary, which `/stats/summary` serves: usage of the node, its pods and their
//! containers.

use serde::Serialize;

#[derive(Serialize)]
pub struct Summary {
    pub pods: Vec<PodStats>,
    pub node: NodeStats,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeStats {
    pub node_name: String,
    pub start_time: String,
    pub cpu: CpuStats,
    pub memory: MemoryStats,
    pub fs: FsStats,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct PodStats {
    pub pod_ref: PodReference,
    pub start_time: Option<String>,
    pub cpu: CpuStats,
    pub memory: MemoryStats,
    pub containers: Vec<ContainerStats>,
    pub volume: Vec<VolumeStats>,
}

#[derive(Serialize)]
pub struct PodReference {
    pub namespace: String,
    pub name: String,
    pub uid: String,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ContainerStats {
    pub name: String,
    pub start_time: String,
    pub cpu: CpuStats,
    pub memory: MemoryStats,
    pub rootfs: FsStats,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub struct CpuStats {
    pub time: String,
    pub usage_nano_cores: i64,
    pub usage_core_nano_seconds: i64,
    /// The time that `usage_nano_cores` is the mean of. The kubelet has no such field; the masters'
    /// metrics API reads it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub window_milliseconds: Option<i64>,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct MemoryStats {
    pub time: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub available_bytes: Option<i64>,
    pub usage_bytes: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rss_bytes: Option<i64>,
    pub working_set_bytes: i64,
}

#[derive(Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct FsStats {
    pub time: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub capacity_bytes: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub available_bytes: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub used_bytes: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inodes: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inodes_free: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub inodes_used: Option<i64>,
}

#[derive(Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumeStats {
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pvc_ref: Option<ClaimReference>,
    #[serde(flatten)]
    pub fs: FsStats,
}

#[derive(Clone, Serialize)]
pub struct ClaimReference {
    pub name: String,
    pub namespace: String,
}
