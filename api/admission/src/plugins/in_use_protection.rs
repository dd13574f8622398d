//! StorageObjectInUseProtection and PodGroupProtection: a finalizer on new objects, which a controller removes from a deleted
//! object once nothing uses it.

use api_json::Value;
use api_kinds::path::items;

use crate::review::{Plugin, Refusal, Review, append};

const STORAGE_KINDS: &[&str] = &["PersistentVolume", "PersistentVolumeClaim", "VolumeAttributesClass"];

pub(super) const STORAGE: Plugin = Plugin { mutate, ..Plugin::new("StorageObjectInUseProtection", STORAGE_KINDS) };
pub(super) const POD_GROUPS: Plugin = Plugin { mutate, ..Plugin::new("PodGroupProtection", &["PodGroup"]) };

fn mutate(review: &mut Review<'_>, object: &mut Value) -> Result<(), Refusal> {
    let finalizer = Value::from(match review.kind.kind {
        "PersistentVolume" => "kubernetes.io/pv-protection",
        "PersistentVolumeClaim" => "kubernetes.io/pvc-protection",
        "VolumeAttributesClass" => "kubernetes.io/vac-protection",
        _ => "scheduling.k8s.io/podgroup-protection",
    });
    if review.creates() && !items(&object["metadata"], "finalizers").contains(&finalizer) {
        append(&mut object["metadata"]["finalizers"], finalizer);
    }
    Ok(())
}
