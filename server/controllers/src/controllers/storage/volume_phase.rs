//! The phase of a PersistentVolume, and its reclaim policy once its claim is gone.
//!
//! The view holds volumes and claims at one revision: a claim that a volume names by UID and that the view lacks is deleted.

use api_json::json;
use api_kinds::path::text;
use api_kinds::storage::claim::PERSISTENT_VOLUME_CLAIM;
use api_kinds::storage::volume::PERSISTENT_VOLUME;
use api_kinds::time;

use super::annotations::{BOUND_BY_CONTROLLER, PROVISIONED_BY};
use super::{local_path, matching};
use crate::objects::Object;
use crate::objects::storage::claim_of;
use crate::{Change, Controller, Index, Intent, Key, Now, Plan, View};

pub(crate) static CONTROLLER: Controller =
    Controller::new("persistentvolume-phase-controller", wakes, reconcile).of(&PERSISTENT_VOLUME);

fn wakes(view: &View, change: &Change) -> Vec<Key> {
    if change.is(&PERSISTENT_VOLUME_CLAIM) {
        return view.keys(Index::VolumesOfClaim(change.key.clone())).cloned().collect();
    }
    change.key_if(&PERSISTENT_VOLUME)
}

fn reconcile(view: &View, key: &Key, now: &Now) -> Plan {
    let Some(volume) = view.object(&PERSISTENT_VOLUME, key) else { return Plan::default() };
    if let Some(release) = local_path::abandon(volume) {
        return Plan::of([release]);
    }
    let uid = text(&volume.spec()["claimRef"], "uid");
    if uid.is_empty() {
        return enter(volume, "Available", None, now);
    }
    let claim = claim_of(volume.json).and_then(|claim| view.object(&PERSISTENT_VOLUME_CLAIM, &claim));
    let Some(claim) = claim.filter(|claim| claim.meta.uid == uid) else { return reclaim(view, volume, now) };
    match text(claim.spec(), "volumeName") {
        "" if matching::is_block(volume) != matching::is_block(claim) => {
            Plan::report_once(now, other_mode(volume, claim))
        }
        "" => Plan::default(),
        name if name == key.name => enter(volume, "Bound", None, now),
        // The claim got another volume first.
        _ if volume.annotation(PROVISIONED_BY).is_some() && policy(volume) == "Delete" => reclaim(view, volume, now),
        _ if volume.annotation(BOUND_BY_CONTROLLER).is_some() => {
            let patch = json!({"metadata": {"annotations": {BOUND_BY_CONTROLLER: null}}, "spec": {"claimRef": null}});
            Plan::of([volume.patch(patch)])
        }
        _ => Plan::of([volume.patch(json!({"spec": {"claimRef": {"uid": null}}}))]),
    }
}

fn policy(volume: Object<'_>) -> &str {
    text(volume.spec(), "persistentVolumeReclaimPolicy")
}

fn other_mode(volume: Object<'_>, claim: Object<'_>) -> [Intent; 2] {
    let message = |volume: &str, claim: &str| {
        format!(
            "Cannot bind PersistentVolume{volume} to requested PersistentVolumeClaim{claim} due to incompatible volumeMode."
        )
    };
    [
        volume.warning("VolumeMismatch", message("", &format!(" {:?}", claim.meta.name))),
        claim.warning("VolumeMismatch", message(&format!(" {:?}", volume.meta.name), "")),
    ]
}

fn reclaim(view: &View, volume: Object<'_>, now: &Now) -> Plan {
    if !matches!(text(volume.status(), "phase"), "Released" | "Failed") {
        return enter(volume, "Released", None, now);
    }
    match (policy(volume), volume.annotation(PROVISIONED_BY)) {
        ("Delete", Some(local_path::NAME)) => local_path::delete(view, volume),
        ("Delete", None) if volume.spec()["csi"].is_null() => {
            let name = &volume.meta.name;
            let why =
                format!("error getting deleter volume plugin for volume {name:?}: no deletable volume plugin matched");
            enter(volume, "Failed", Some(("VolumeFailedDelete", &why)), now)
        }
        ("Recycle", _) => {
            enter(volume, "Failed", Some(("VolumeFailedRecycle", "No recycler plugin found for the volume!")), now)
        }
        // It is retained, or an external provisioner deletes it.
        _ => Plan::default(),
    }
}

/// Moves a volume into a phase; `failure` is the reason and the message for the phase Failed.
fn enter(volume: Object<'_>, phase: &str, failure: Option<(&'static str, &str)>, now: &Now) -> Plan {
    if volume.status()["phase"] == phase {
        return Plan::default();
    }
    let message = failure.map(|(_, message)| message);
    let status = json!({"phase": phase, "message": message, "lastPhaseTransitionTime": time::rfc3339(now.wall_us)});
    let mut plan = Plan::of([volume.set_status(status)]);
    plan.intents.extend(failure.map(|(reason, message)| volume.warning(reason, message)));
    plan
}
