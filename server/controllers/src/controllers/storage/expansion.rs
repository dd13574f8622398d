//! Volume expansion: a bound claim requests more than it has.
//!
//! A local folder has no size, so its volume and claim take the new one at once. Other volumes wait for their CSI resizer.

use api_json::json;
use api_kinds::path::text;
use api_kinds::storage::claim::PERSISTENT_VOLUME_CLAIM;
use api_kinds::storage::volume::PERSISTENT_VOLUME;

use super::annotations::PROVISIONED_BY;
use super::local_path;
use super::matching::{capacity, is_reserved_for, request};
use crate::{Controller, Key, Now, Plan, View};

pub(crate) static CONTROLLER: Controller =
    Controller::new("volume_expand", |_, change| change.key_if(&PERSISTENT_VOLUME_CLAIM), reconcile)
        .of(&PERSISTENT_VOLUME_CLAIM);

fn reconcile(view: &View, key: &Key, now: &Now) -> Plan {
    let claim = view.object(&PERSISTENT_VOLUME_CLAIM, key).filter(|claim| claim.status()["phase"] == "Bound");
    let Some(claim) = claim.filter(|claim| request(*claim) > capacity(claim.status())) else { return Plan::default() };
    let volume = view.named(&PERSISTENT_VOLUME, text(claim.spec(), "volumeName"));
    let Some(volume) = volume.filter(|volume| is_reserved_for(*volume, claim)) else { return Plan::default() };
    if volume.annotation(PROVISIONED_BY) != Some(local_path::NAME) {
        let event = claim.normal("ExternalExpanding", "waiting for an external controller to expand this PVC");
        return Plan::report_once(now, [event]);
    }
    if capacity(volume.spec()) < request(claim) {
        return Plan::of([volume.patch(json!({"spec": {"capacity": {"storage": request(claim).to_string()}}}))]);
    }
    Plan::of([
        claim.set_status(json!({"capacity": volume.spec()["capacity"]})),
        claim.normal("VolumeResizeSuccessful", "Resize volume succeeded"),
    ])
}
