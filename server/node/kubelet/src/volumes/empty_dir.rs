//! emptyDir volumes: on disk, in memory or in huge pages.

use std::path::Path;

use anyhow::{Context as _, Result, ensure};
use api_types::core::{Pod, Volume};
use trireme_pod_planner::spec::limits::{Limits, amounts, pod_requests};
use trireme_pod_planner::spec::volumes::memory_size;
use trireme_pod_planner::sync::resize::MemoryVolume;

use crate::context::Context;
use crate::host::{files, mounts};

/// Makes a volume. One that exists keeps its mode, which containers may have changed, and its size.
/// The result describes a volume in memory, unless a container has mounted something else on it.
pub async fn set_up(
    context: &Context,
    pod: &Pod,
    volume: &Volume,
    path: &Path,
) -> Result<Option<MemoryVolume>> {
    let mode = volume.empty_dir().mode().map(u32::try_from).transpose()?;
    match volume.empty_dir().medium() {
        "" => files::make_directory(path, mode.unwrap_or(0o777))?,
        "Memory" => {
            let node_bytes = amounts(&context.allocatable()).get("memory").copied();
            let size = memory_size(volume, &Limits::of_pod(pod), node_bytes);
            let size = size.map_or_else(|| "100%".to_owned(), |bytes| bytes.to_string());
            let options = format!("mode={:o},size={size}", mode.unwrap_or(0o1777));
            mounts::mount_tmpfs(path, &options).await?;

            if mounts::is_local_directory(path) {
                let found = rustix::fs::statvfs(path)?;
                let page_bytes = found.f_frsize.try_into()?;
                let size_bytes = i64::try_from(found.f_blocks)?.saturating_mul(page_bytes);
                return Ok(Some(MemoryVolume { size_bytes, page_bytes, node_bytes }));
            }
        }
        medium => {
            let named = medium
                .strip_prefix("HugePages")
                .with_context(|| format!("unknown storage medium {medium:?}"))?;
            let requests = pod_requests(pod);
            let size = named
                .strip_prefix('-')
                .or_else(|| requests.keys().find_map(|name| name.strip_prefix("hugepages-")));
            let size = size.context("the pod requests no huge pages")?;
            ensure!(size.chars().all(char::is_alphanumeric), "unknown storage medium {medium:?}");
            let size = size.trim_end_matches('i');
            let options = format!("mode={:o},pagesize={size}", mode.unwrap_or(0o777));
            mounts::mount("hugetlbfs", "nodev", path, &options).await?;
        }
    }
    Ok(None)
}
