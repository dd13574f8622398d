//! Claims and their volumes. A claim returns with its old volume, or stays Pending; no step deletes
//! a volume's data.
//!
//! [`next`] derives each write from the live objects, so an interrupted undo continues anywhere.

use api_json::Value;
use api_kinds::storage::local_path;
use api_types::View;
use api_types::apps::StatefulSet;
use api_types::core::PersistentVolumeReclaimPolicy::{Delete, Retain};
use api_types::core::{
    Node, ObjectReference, PersistentVolume, PersistentVolumeClaim, PersistentVolumeClaimPhase,
    PersistentVolumePhase, Pod,
};

use crate::api::{Api, Error};
use crate::change::{
    CLAIMS, Change, Key, STATEFUL_SETS, VOLUMES, is_alive, is_terminating, meta, meta_mut,
};
use crate::kinds;

/// The annotation of a volume that is retained only until its claim is back.
const RETAINED: &str = "trireme.io/retained-by-undo";
/// The finalizer that keeps a claim while a pod uses it.
const PROTECTION: &str = "kubernetes.io/pvc-protection";
/// Why the volume of another provisioner is lost.
const DESTROYED: &str = "its provisioner deletes the data with the claim";

/// What a claim needs next.
pub enum Next {
    Done,
    /// The claim names its volume, so nothing can give it another.
    Binding,
    /// A deletion has to end first.
    Wait(String),
    /// The claim names a volume that it cannot have.
    Pending(String),
    /// The claim cannot be replaced.
    Refuse(String),
    /// With the reason why it will stay Pending, if it will.
    CreateClaim(Option<String>),
    CreateVolume(Key, Value),
    Update(Key, Value),
    Delete(Key, Value),
}

/// The name of a claim's volume; empty if it has none.
pub fn name(claim: &Value) -> &str {
    PersistentVolumeClaim::of(claim).spec().volume_name()
}

/// The key of a claim's volume.
pub fn key_of(claim: &Value) -> Key {
    Key::core(VOLUMES, "", name(claim))
}

pub fn is_bound_claim(claim: &Value) -> bool {
    PersistentVolumeClaim::of(claim).status().phase() == Some(PersistentVolumeClaimPhase::Bound)
}

pub fn is_bound(volume: &Value) -> bool {
    PersistentVolume::of(volume).status().phase() == Some(PersistentVolumePhase::Bound)
}

pub fn is_released(volume: &Value) -> bool {
    PersistentVolume::of(volume).status().phase() == Some(PersistentVolumePhase::Released)
}

fn claim_ref(volume: &Value) -> &ObjectReference {
    PersistentVolume::of(volume).spec().claim_ref()
}

pub fn claim_of(volume: &Value) -> Key {
    Key::core(CLAIMS, claim_ref(volume).namespace(), claim_ref(volume).name())
}

fn goes_with_claim(volume: &Value) -> bool {
    PersistentVolume::of(volume).spec().persistent_volume_reclaim_policy() == Some(Delete)
}

/// Whether a provisioner destroys the volume's data as soon as its claim is gone.
pub fn is_destroyed_with_claim(volume: &Value) -> bool {
    let provisioner = meta(volume).annotations().get("pv.kubernetes.io/provisioned-by");
    goes_with_claim(volume) && provisioner.is_some_and(|name| name != local_path::PROVISIONER)
}

/// Sets the reclaim policy to Retain. If that is temporary, [`next`] sets it back once the claim is
/// bound.
pub fn retain(volume: &mut Value, is_temporary: bool) {
    PersistentVolume::of_mut(volume).spec_mut().set_persistent_volume_reclaim_policy(Retain);
    if is_temporary {
        meta_mut(volume).annotations_mut().insert(RETAINED, "true");
    }
}

fn ordinals(set: &Value) -> std::ops::Range<i64> {
    let spec = StatefulSet::of(set).spec();
    let start = spec.ordinals().start().unwrap_or(0);
    start..start + spec.replicas().unwrap_or(1)
}

fn loses_ordinals(before: &Value, after: &Value) -> bool {
    let before = ordinals(before);
    let after = ordinals(after);
    !before.is_empty() && (after.start > before.start || after.end < before.end)
}

/// Whether a change deletes a StatefulSet or scales it down.
pub fn removes_pods(change: &Change) -> bool {
    change.is_deletion() || change.is_update() && loses_ordinals(&change.previous, &change.object)
}

/// Whether a StatefulSet creates this claim when it is missing.
pub fn is_claim_of(set: &Value, claim: &Key) -> bool {
    claim.is(CLAIMS)
        && claim.namespace == meta(set).namespace()
        && StatefulSet::of(set).spec().volume_claim_templates().iter().any(|template| {
            let prefix = format!("{}-{}-", template.metadata().name(), meta(set).name());
            let ordinal = claim.name.strip_prefix(&prefix);
            ordinal
                .and_then(|text| text.parse().ok())
                .is_some_and(|ordinal| ordinals(set).contains(&ordinal))
        })
}

/// Whether an update makes a controller delete a volume.
pub fn update_deletes_data(key: &Key, live: &Value, new: &Value) -> bool {
    if key.is(STATEFUL_SETS) {
        let spec = StatefulSet::of(new).spec();
        let deletes_claims =
            spec.persistent_volume_claim_retention_policy().when_scaled() == "Delete";
        return deletes_claims
            && !spec.volume_claim_templates().is_empty()
            && loses_ordinals(live, new);
    }

    let stays_bound = is_bound(live) && claim_ref(new).uid() == claim_ref(live).uid();
    key.is(VOLUMES) && goes_with_claim(new) && !claim_ref(new).uid().is_empty() && !stays_bound
}

/// Why the data of a deleted volume is gone.
pub enum DataLoss {
    /// The volume cannot return.
    Final(String),
    /// This node has erased the directory. The volume can return, because its pods wait until a
    /// backup is put there.
    Erased(String),
}

/// Why the data of a volume that was released and deleted is gone, if it is. A node names the
/// directories that it keeps in annotations.
pub async fn data_loss(api: &dyn Api, volume: &Value) -> Result<Option<DataLoss>, Error> {
    if is_destroyed_with_claim(volume) {
        return Ok(Some(DataLoss::Final(DESTROYED.to_owned())));
    }

    let node = meta(volume).annotations().get("volume.kubernetes.io/selected-node");
    let Some(node) = node else { return Ok(None) };
    if !goes_with_claim(volume) {
        return Ok(None);
    }
    let Some(found) = api.find(&Key::core("nodes", "", node).path("v1")).await? else {
        return Ok(Some(DataLoss::Final(format!("its node {node} is gone"))));
    };

    let has = |annotation: &str| meta(&found).annotations().contains_key(annotation);
    let info = Node::of(&found).status().node_info();
    let is_kept = info.container_runtime_version().starts_with("simulated")
        || !has("trireme.io/local-volumes")
        || has(&format!("released.trireme.io/{}", meta(volume).name()));
    if is_kept {
        return Ok(None);
    }
    Ok(Some(DataLoss::Erased(node.to_owned())))
}

/// The warning for a volume that returns after its node has erased it. Only the node knows whether
/// a backup is there already.
pub fn erasure_warning(node: &str, volume: &Value) -> String {
    let volume = PersistentVolume::of(volume);
    if local_path::was_mounted(volume) == Some(false) {
        return format!(
            "{node} no longer has its data; no pod had run with it, so it starts empty"
        );
    }

    let spec = volume.spec();
    let path = spec.local().present().map_or(spec.host_path().path(), |local| local.path());
    format!(
        "{node} no longer has its data, unless you have put it back; pods wait until you restore {path} there from a backup, \
         or create that directory to start without the data"
    )
}

/// Why a claim cannot get its volume back, with the next step.
async fn obstacle(
    api: &dyn Api,
    key: &Key,
    old: &Value,
    volume: Option<&Value>,
    claim: &Value,
) -> Result<Option<String>, Error> {
    if old.is_null() {
        return Ok(Some(
            "you may not see the past of its volume; ask an administrator to repeat this undo"
                .to_owned(),
        ));
    }

    let uid = meta(claim).uid();
    let mut advice = "restore the volume from a backup, or create the claim again without volumeName for an empty one";
    let why = match volume {
        // A claim may name any volume. Only the volume says whose it was.
        _ if claim_of(old) != *key => Some("it was another claim's".to_owned()),
        Some(now) if claim_ref(now).is_present() && claim_of(now) != *key => {
            Some(format!("{:#} has it", claim_of(now)))
        }
        Some(now) if is_destroyed_with_claim(now) && !["", uid].contains(&claim_ref(now).uid()) => {
            Some(DESTROYED.to_owned())
        }
        None if claim_ref(old).uid() != uid => match data_loss(api, old).await? {
            Some(DataLoss::Final(why)) => Some(why),
            // A workload that runs on a newer volume is not stopped for a directory that may be
            // absent.
            Some(DataLoss::Erased(node)) if !["", meta(old).name()].contains(&name(claim)) => {
                advice = "copy the files of a backup into the claim's newer volume";
                Some(format!("{node} no longer has its data"))
            }
            _ => None,
        },
        _ => None,
    };
    Ok(why.map(|why| format!("its volume {} is lost: {why}; {advice}", meta(old).name())))
}

/// The pods that keep a claim from going.
async fn pods_using(api: &dyn Api, claim: &Key) -> Result<Vec<Value>, Error> {
    let mut pods = api.list("pods", &claim.namespace).await?.unwrap_or_default();
    pods.retain(|pod| {
        let spec = Pod::of(pod).spec();
        let mounts = spec
            .volumes()
            .iter()
            .any(|volume| volume.persistent_volume_claim().claim_name() == claim.name);
        mounts && is_alive(pod) && !spec.node_name().is_empty()
    });
    Ok(pods)
}

/// The next step towards a claim that is bound as `wanted` was. `old` is its volume of that time;
/// `null` if the user may not see it.
pub async fn next(api: &dyn Api, key: &Key, wanted: &Value, old: &Value) -> Result<Next, Error> {
    let volume_key = key_of(wanted);
    let volume = api.find_visible(&volume_key.path("v1")).await?;
    let mut claim = api.find(&key.path("v1")).await?.unwrap_or_default();
    let uid = meta(&claim).uid().to_owned();
    let names_volume = name(&claim) == volume_key.name;

    // The claim is bound again. Only a temporary Retain may be left to take back.
    if names_volume && is_alive(&claim) && is_bound_claim(&claim) {
        let is_retained =
            |volume: &Value| is_alive(volume) && meta(volume).annotations().contains_key(RETAINED);
        let Some(mut volume) = volume.filter(is_retained) else { return Ok(Next::Done) };
        meta_mut(&mut volume).annotations_mut().remove(RETAINED);
        PersistentVolume::of_mut(&mut volume)
            .spec_mut()
            .set_persistent_volume_reclaim_policy(Delete);
        return Ok(Next::Update(volume_key, volume));
    }

    if let Some(why) = obstacle(api, key, old, volume.as_ref(), &claim).await? {
        return Ok(if claim.is_null() {
            Next::CreateClaim(Some(why))
        } else if is_alive(&claim) && names_volume {
            Next::Pending(why)
        } else if is_terminating(&claim) && pods_using(api, key).await?.is_empty() {
            wait_for_claim()
        } else {
            Next::Refuse(why)
        });
    }

    // The volume must exist, and be reserved for the claim's name.
    let Some(mut volume) = volume else {
        return Ok(Next::CreateVolume(volume_key.clone(), kinds::fresh(&volume_key, old)));
    };
    if names_volume && is_terminating(&claim) {
        return Ok(finish_deletion(key, claim, volume_key, volume));
    }
    if is_terminating(&volume) {
        return Ok(Next::Wait(format!("{volume_key} is still being deleted; see its finalizers")));
    }
    if !claim_ref(&volume).is_present() || !["", &uid].contains(&claim_ref(&volume).uid()) {
        PersistentVolume::of_mut(&mut volume).spec_mut().set_claim_ref(claim_ref(old));
        kinds::reserve_by_name(&mut volume);
        return Ok(Next::Update(volume_key, volume));
    }

    // Then the claim must exist, and name the volume.
    Ok(if claim.is_null() {
        Next::CreateClaim(None)
    } else if names_volume {
        Next::Binding
    } else if !name(&claim).is_empty() {
        remove_replacement(api, key, claim).await?.unwrap_or_else(wait_for_claim)
    } else if is_terminating(&claim) {
        wait_for_claim()
    } else {
        PersistentVolumeClaim::of_mut(&mut claim).spec_mut().set_volume_name(&volume_key.name);
        Next::Update(key.clone(), claim)
    })
}

fn wait_for_claim() -> Next {
    Next::Wait("it is still being deleted; see the pods that use it".to_owned())
}

/// The next step in letting a terminating claim go without its volume.
fn finish_deletion(key: &Key, mut claim: Value, volume_key: Key, mut volume: Value) -> Next {
    if goes_with_claim(&volume) {
        retain(&mut volume, true);
        return Next::Update(volume_key, volume);
    }
    if is_terminating(&volume) {
        return Next::Refuse(format!(
            "its volume is deleted too; first run: trireme undo {volume_key}"
        ));
    }
    if !meta(&claim).finalizers().contains(PROTECTION) {
        return wait_for_claim();
    }

    // Pods keep their mounts while the claim is replaced.
    meta_mut(&mut claim).finalizers_mut().retain(|name| name != PROTECTION);
    Next::Update(key.clone(), claim)
}

/// The next step in removing a newer claim that has another volume. The old volume is reserved, so
/// the next claim gets that one, even if a controller creates it.
async fn remove_replacement(api: &dyn Api, key: &Key, claim: Value) -> Result<Option<Next>, Error> {
    let mut pods = pods_using(api, key).await?;
    if let Some(pod) = pods.iter().find(|pod| !kinds::has_controller(pod)) {
        let why = format!(
            "it has a newer volume, which the pod {} uses; delete that pod first",
            meta(pod).name()
        );
        return Ok(Some(Next::Refuse(why)));
    }

    let newer_key = key_of(&claim);
    if let Some(mut newer) = api.find(&newer_key.path("v1")).await?
        && goes_with_claim(&newer)
        && claim_of(&newer) == *key
    {
        retain(&mut newer, false);
        return Ok(Some(Next::Update(newer_key, newer)));
    }

    if is_alive(&claim) {
        return Ok(Some(Next::Delete(key.clone(), claim)));
    }
    let Some(pod) = pods.pop() else { return Ok(None) };
    Ok(Some(Next::Delete(Key::core("pods", &key.namespace, meta(&pod).name()), pod)))
}
