//! The directories of the built-in provisioner's volumes. The node creates each for its first pod, and never again.
//!
//! A directory that is absent later means a replaced machine or an unmounted disk, and a database must not start empty there.
//! The evidence is in the API, because a marker on the node would be lost together with the directory.

use std::path::PathBuf;

use anyhow::{Result, ensure};
use api_kinds::storage::local_path::{SELECTED_NODE, is_provisioned, was_mounted};
use api_types::core::{PersistentVolume, PersistentVolumeClaim, Pod};
use server_pod_planner::spec::volumes::has_run;

use crate::host::files;

/// Creates the directory of a provisioned volume, unless it has existed before.
pub async fn create_if_new(pod: &Pod, claim: &PersistentVolumeClaim, volume: &PersistentVolume) -> Result<()> {
    if let Some(path) = directory(volume)
        && is_new(pod, claim, volume)
    {
        // It must be writable for whatever user the pod runs as.
        tokio::task::spawn_blocking(move || files::make_folder(&path, 0o777)).await??;
    }
    Ok(())
}

/// `None` for a volume of another provisioner.
pub fn directory(volume: &PersistentVolume) -> Option<PathBuf> {
    let path = volume.spec().host_path().path();
    (is_provisioned(volume) && !path.is_empty()).then(|| path.into())
}

fn is_new(pod: &Pod, claim: &PersistentVolumeClaim, volume: &PersistentVolume) -> bool {
    let is_for_earlier_pod = claim.metadata().annotations().contains_key(SELECTED_NODE)
        && volume.metadata().creation_timestamp().us() < pod.metadata().creation_timestamp().us();
    !has_run(pod) && !was_mounted(volume).unwrap_or(is_for_earlier_pod)
}

/// Fails if a volume's directory is absent.
pub async fn check_exists(path: PathBuf) -> Result<()> {
    let shown = files::shown(&path);
    ensure!(
        tokio::task::spawn_blocking(move || path.is_dir()).await?,
        "the directory {shown} is absent, but this volume was mounted before. Creating the directory releases the pod: \
         restore it from a backup of the volume, or start without its data: mkdir -p -m 777 {shown}"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use api_json::{Value, json};
    use api_types::View;

    use super::*;

    #[test]
    fn only_a_volumes_first_pod_gets_a_new_directory() {
        let claim = json!({"metadata": {"annotations": {"volume.kubernetes.io/selected-node": "a"}}});
        let check = |annotations: Value, pod_year: u32, container_id: &str| {
            let volume = json!({"metadata": {"annotations": annotations, "creationTimestamp": "2026-01-01T00:00:00Z"}});
            let pod = json!({
                "metadata": {"creationTimestamp": format!("{pod_year}-01-01T00:00:00Z")},
                "spec": {"containers": [{"name": "c"}]},
                "status": {"containerStatuses": [{"name": "c", "containerID": container_id}]},
            });
            is_new(Pod::of(&pod), PersistentVolumeClaim::of(&claim), PersistentVolume::of(&volume))
        };
        assert!(check(json!({"trireme.io/mounted": "false"}), 2027, ""));
        assert!(!check(json!({"trireme.io/mounted": "true"}), 2025, ""));
        // Volumes of 0.3.0.
        assert!(check(json!({}), 2026, ""));
        assert!(!check(json!({}), 2026, "containerd://1"));
        assert!(!check(json!({}), 2027, ""));
    }
}
