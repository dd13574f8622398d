//! Which PersistentVolume satisfies a claim, and which one does so best.

use api_json::{Value, json};
use api_kinds::path::{items, text};
use api_kinds::quantity::Quantity;
use api_kinds::selector::Selector;
use api_kinds::storage::volume::PERSISTENT_VOLUME;

use crate::objects::Object;
use crate::objects::storage::{claim_of, class_name};
use crate::{Index, View};

/// The size that a claim requests.
pub(super) fn request(claim: Object<'_>) -> Quantity {
    Quantity::of_json(&claim.spec()["resources"]["requests"]["storage"]).unwrap_or_default()
}

/// The size in the spec of a volume, or in the status of a claim.
pub(super) fn capacity(part: &Value) -> Quantity {
    Quantity::of_json(&part["capacity"]["storage"]).unwrap_or_default()
}

/// Whether a volume or claim is a block device, and not a file system.
pub(super) fn is_block(object: Object<'_>) -> bool {
    object.spec()["volumeMode"] == "Block"
}

/// The `claimRef` of a volume that is bound to a claim.
pub(super) fn reference(claim: Object<'_>) -> Value {
    json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": claim.meta.namespace, "name": claim.meta.name,
        "uid": claim.meta.uid, "resourceVersion": claim.meta.revision.to_string(),
    })
}

/// Whether a volume's `claimRef` means this claim: by its UID, or by its name alone.
pub(super) fn is_reserved_for(volume: Object<'_>, claim: Object<'_>) -> bool {
    let uid = text(&volume.spec()["claimRef"], "uid");
    claim_of(volume.json) == Some(claim.meta.key()) && (uid.is_empty() || uid == claim.meta.uid)
}

/// Why a volume does not satisfy a claim. The class of a volume that is reserved for the claim does not matter.
pub(super) fn mismatch(volume: Object<'_>, claim: Object<'_>) -> Option<String> {
    const ATTRIBUTES: &str = "volumeAttributesClassName";
    if volume.meta.deleting {
        return Some(format!("the volume is marked for deletion {:?}", volume.meta.name));
    }
    let modes = items(volume.spec(), "accessModes");
    let has_class = class_name(volume.json) == class_name(claim.json) || is_reserved_for(volume, claim);
    let checks = [
        (capacity(volume.spec()) >= request(claim), "requested PV is too small"),
        (has_class, "storageClassName does not match"),
        (text(volume.spec(), ATTRIBUTES) == text(claim.spec(), ATTRIBUTES), "volumeAttributesClassName does not match"),
        (is_block(volume) == is_block(claim), "incompatible volumeMode"),
        (items(claim.spec(), "accessModes").iter().all(|mode| modes.contains(mode)), "incompatible accessMode"),
    ];
    checks.into_iter().find(|(holds, _)| !holds).map(|(_, why)| why.to_owned())
}

/// The volume that a user, the scheduler or a provisioner has reserved for a claim.
pub(super) fn reserved<'a>(view: &'a View, claim: Object<'_>) -> Option<Object<'a>> {
    let mut volumes = view.objects(&PERSISTENT_VOLUME, Index::VolumesOfClaim(claim.meta.key()));
    volumes.find(|volume| is_reserved_for(*volume, claim) && mismatch(*volume, claim).is_none())
}

/// The unclaimed volume that wastes least: the smallest of those with the fewest access modes.
pub(super) fn best_unclaimed<'a>(view: &'a View, claim: Object<'_>) -> Option<Object<'a>> {
    let selector = claim.spec().get("selector").map(Selector::from_object).unwrap_or_default();
    let mut fitting: Vec<Object<'a>> = view
        .objects(&PERSISTENT_VOLUME, Index::UnclaimedVolumes(class_name(claim.json).to_owned()))
        .filter(|volume| selector.matches(|label| volume.meta.labels.get(label)) && mismatch(*volume, claim).is_none())
        .collect();
    let waste = |volume: &Object<'_>| (items(volume.spec(), "accessModes").len(), capacity(volume.spec()));
    let least = fitting.iter().map(waste).min()?;
    fitting.retain(|volume| waste(volume) == least);
    spread(claim, &fitting)
}

/// One of several equally good choices, by the claim's UID: claims that arrive together do not all ask for the same.
pub(super) fn spread<T: Copy>(claim: Object<'_>, choices: &[T]) -> Option<T> {
    let hash = claim.meta.uid.bytes().fold(0_usize, |hash, byte| hash.wrapping_mul(31).wrapping_add(byte.into()));
    Some(choices[hash.checked_rem(choices.len())?])
}
