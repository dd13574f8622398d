//! The fields that PersistentVolumes and their claims have in common, and the references between them.

use api_json::Value;
use api_kinds::path::text;

use crate::Key;

/// The StorageClass that a volume or claim states. The beta annotation goes before the field.
pub fn stated_class(object: &Value) -> Option<&str> {
    let annotated = object["metadata"]["annotations"]["volume.beta.kubernetes.io/storage-class"].as_str();
    annotated.or_else(|| object["spec"]["storageClassName"].as_str())
}

/// The StorageClass of a volume or claim; empty for none.
pub fn class_name(object: &Value) -> &str {
    stated_class(object).unwrap_or_default()
}

/// The claim that a volume is bound to, or reserved for.
pub fn claim_of(volume: &Value) -> Option<Key> {
    let reference = &volume["spec"]["claimRef"];
    reference.is_object().then(|| Key::new(text(reference, "namespace"), text(reference, "name")))
}

/// The VolumeAttributesClasses that a volume or claim has, or is changing to.
pub fn attributes_classes(object: &Value) -> impl Iterator<Item = &str> {
    let names = [
        text(&object["spec"], "volumeAttributesClassName"),
        text(&object["status"], "currentVolumeAttributesClassName"),
        text(&object["status"]["modifyVolumeStatus"], "targetVolumeAttributesClassName"),
    ];
    names.into_iter().filter(|name| !name.is_empty())
}
