//! StorageObjectInUseProtection and PodGroupProtection: a finalizer on new objects, which a
//! controller removes from a deleted object once nothing uses it.

use api_types::meta::PartialObjectMetadata;

use crate::review::{Plugin, Refusal, Review, mutating};

const STORAGE_KINDS: &[&str] =
    &["PersistentVolume", "PersistentVolumeClaim", "VolumeAttributesClass"];

pub(super) const STORAGE: Plugin = Plugin {
    mutate: mutating!(mutate),
    ..Plugin::new("StorageObjectInUseProtection", STORAGE_KINDS)
};
pub(super) const POD_GROUPS: Plugin =
    Plugin { mutate: mutating!(mutate), ..Plugin::new("PodGroupProtection", &["PodGroup"]) };

fn mutate(review: &mut Review<'_>, object: &mut PartialObjectMetadata) -> Result<(), Refusal> {
    let finalizer = match review.kind.kind {
        "PersistentVolume" => "kubernetes.io/pv-protection",
        "PersistentVolumeClaim" => "kubernetes.io/pvc-protection",
        "VolumeAttributesClass" => "kubernetes.io/vac-protection",
        _ => "scheduling.k8s.io/podgroup-protection",
    };
    if review.creates() && !object.metadata().finalizers().contains(finalizer) {
        object.metadata_mut().finalizers_mut().push(finalizer);
    }
    Ok(())
}
