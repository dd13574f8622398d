//! Secondary indexes of the view: the keys of objects by a value in them.

use std::collections::{BTreeMap, BTreeSet};

use api_kinds::Kind;
use api_kinds::path::{entries, items, text};
use serde_json::Value;

use crate::Key;
use crate::objects::{Pod, storage};

/// A set of objects that a controller looks up.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Index {
    /// The pods that mount a PersistentVolumeClaim.
    PodsOfVolumeClaim(Key),
    /// The pods that name a ResourceClaim.
    PodsOfResourceClaim(Key),
    /// The PersistentVolumes whose `claimRef` names a claim.
    VolumesOfClaim(Key),
    /// The PersistentVolumes of a StorageClass that have no `claimRef`.
    UnclaimedVolumes(String),
    /// The PersistentVolumeClaims that name a volume.
    ClaimsOfVolume(String),
    /// The PersistentVolumeClaims of a StorageClass that name no volume.
    UnboundClaims(String),
    /// The volumes and claims that name a VolumeAttributesClass.
    UsersOfAttributesClass(String),
    /// The VolumeAttachments of a PersistentVolume.
    AttachmentsOfVolume(String),
    /// The VolumeAttachments of a node.
    AttachmentsOfNode(String),
    /// The ResourceClaims with an allocated device of a driver.
    ClaimsOfDriver(String),
    /// The ResourceSlices of a driver that have a tainted device.
    TaintedSlices(String),
    /// The Services of a namespace whose selector has a label: `Key::new(namespace, "label=value")`. A Service is listed under
    /// one of its labels only.
    ServicesOfLabel(Key),
}

/// The keys in each index.
#[derive(Default)]
pub(super) struct Indexes(BTreeMap<Index, BTreeSet<Key>>);

impl Indexes {
    pub(super) fn get(&self, index: &Index) -> Option<&BTreeSet<Key>> {
        self.0.get(index)
    }

    pub(super) fn insert(&mut self, indexes: Vec<Index>, key: &Key) {
        for index in indexes {
            self.0.entry(index).or_default().insert(key.clone());
        }
    }

    pub(super) fn remove(&mut self, indexes: Vec<Index>, key: &Key) {
        for index in indexes {
            if self.0.get_mut(&index).is_some_and(|keys| keys.remove(key) && keys.is_empty()) {
                self.0.remove(&index);
            }
        }
    }
}

/// The indexes that list a pod.
pub(super) fn of_pod(pod: &Pod) -> Vec<Index> {
    let volumes = pod.volume_claims().map(Index::PodsOfVolumeClaim);
    volumes.chain(pod.resource_claims().map(Index::PodsOfResourceClaim)).collect()
}

/// The indexes that list an object of a built-in kind.
pub(super) fn of_object(kind: &Kind, key: &Key, object: &Value) -> Vec<Index> {
    let spec = &object["spec"];
    let owned = |value: &Value, field: &str| text(value, field).to_owned();
    let with_attributes = |first: Index| {
        let classes = storage::attributes_classes(object).map(|class| Index::UsersOfAttributesClass(class.to_owned()));
        classes.chain([first]).collect()
    };
    match kind.kind {
        "PersistentVolume" => with_attributes(match storage::claim_of(object) {
            Some(claim) => Index::VolumesOfClaim(claim),
            None => Index::UnclaimedVolumes(storage::class_name(object).to_owned()),
        }),
        "PersistentVolumeClaim" => with_attributes(match text(spec, "volumeName") {
            "" => Index::UnboundClaims(storage::class_name(object).to_owned()),
            volume => Index::ClaimsOfVolume(volume.to_owned()),
        }),
        "VolumeAttachment" => vec![
            Index::AttachmentsOfVolume(owned(&spec["source"], "persistentVolumeName")),
            Index::AttachmentsOfNode(owned(spec, "nodeName")),
        ],
        "ResourceClaim" => {
            let devices = items(&object["status"]["allocation"]["devices"], "results");
            devices.iter().map(|device| Index::ClaimsOfDriver(owned(device, "driver"))).collect()
        }
        "ResourceSlice" if items(spec, "devices").iter().any(|device| !items(device, "taints").is_empty()) => {
            vec![Index::TaintedSlices(owned(spec, "driver"))]
        }
        "Service" => {
            let label = entries(spec, "selector").next();
            let label = label.map(|(name, value)| format!("{name}={}", value.as_str().unwrap_or_default()));
            label.map(|label| Index::ServicesOfLabel(Key::new(&key.namespace, label))).into_iter().collect()
        }
        _ => Vec::new(),
    }
}
