//! The parts of a PersistentVolumeClaim that several plugins read.

use api_types::View;
use api_types::core::{PersistentVolumeClaim, PersistentVolumeClaimSpec};

/// The StorageClass of a claim. An empty name asks for none; `None` leaves the choice to the
/// cluster.
pub(crate) fn storage_class(claim: &PersistentVolumeClaim) -> Option<&str> {
    let legacy = claim.metadata().annotations().get("volume.beta.kubernetes.io/storage-class");
    legacy.or_else(|| claim.spec().text(PersistentVolumeClaimSpec::STORAGE_CLASS_NAME))
}
