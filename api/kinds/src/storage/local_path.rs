//! The volumes of the built-in provisioner, as controllers, nodes and restores recognize them.

use api_types::core::PersistentVolume;

/// The `provisioner` of its StorageClasses.
pub const PROVISIONER: &str = "trireme.io/local-path";
/// Annotation of a volume: `false` until a pod has run with it, then `true`.
pub const MOUNTED: &str = "trireme.io/mounted";
/// Annotation of a volume: its node. A claim has it if the volume was provisioned for a pod.
pub const SELECTED_NODE: &str = "volume.kubernetes.io/selected-node";

/// Whether the built-in provisioner has made a volume.
pub fn is_provisioned(volume: &PersistentVolume) -> bool {
    volume.metadata().annotations().get("pv.kubernetes.io/provisioned-by") == Some(PROVISIONER)
}

/// Whether a pod has run with a volume. `None` for a volume of 0.3.0 or earlier that no pod has
/// used since the upgrade.
pub fn was_mounted(volume: &PersistentVolume) -> Option<bool> {
    volume.metadata().annotations().get(MOUNTED)?.parse().ok()
}
