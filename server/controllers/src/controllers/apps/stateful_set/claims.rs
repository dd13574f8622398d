//! The storage of a StatefulSet's pods: a PersistentVolumeClaim for each ordinal and each template, which outlives the pod. Who owns
//! a claim, by `persistentVolumeClaimRetentionPolicy`, decides with whom it goes.

use std::collections::BTreeSet;

use api_json::{Value, json};
use api_kinds::apps::stateful_set::STATEFUL_SET;
use api_kinds::path::{items, text};
use api_kinds::pod::POD;
use api_kinds::storage::claim::PERSISTENT_VOLUME_CLAIM;
use api_types::View as _;
use api_types::meta::OwnerReference;

use super::set::{Member, Set};
use crate::controllers::ownership::{managed_by, own};
use crate::objects::{Meta, Owner};
use crate::size::PLAN_BYTES_MAX;
use crate::view::id_of;
use crate::{Intent, Key, Plan, Target, View};

impl Set<'_> {
    fn claim_templates(&self) -> &[Value] {
        items(self.spec(), "volumeClaimTemplates")
    }

    fn claim_name(&self, template: &Value, ordinal: i64) -> String {
        format!("{}-{}", text(&template["metadata"], "name"), self.pod_name(ordinal))
    }

    /// Whether claims go when the set is deleted (`whenDeleted`), or their pod is not wanted (`whenScaled`).
    fn deletes(&self, when: &str) -> bool {
        self.spec()["persistentVolumeClaimRetentionPolicy"][when] == "Delete"
    }

    fn owns(&self, owner: &Owner) -> bool {
        refers(owner, STATEFUL_SET.kind, &STATEFUL_SET.api_version(), self.name())
    }
}

/// Whether a claim is one of a set's pods', by its name.
pub(super) fn is_of(set: &Set<'_>, claim: &str) -> bool {
    set.claim_templates().iter().any(|template| {
        let pod = claim.strip_prefix(text(&template["metadata"], "name")).and_then(|rest| rest.strip_prefix('-'));
        pod.is_some_and(|pod| set.ordinal(pod).is_some())
    })
}

fn refers(owner: &Owner, kind: &str, api_version: &str, name: &str) -> bool {
    owner.kind == kind && owner.api_version == api_version && owner.name == name
}

/// Plans the claims that an ordinal lacks; whether a pod may be made there.
pub(super) fn provide(view: &View, set: &Set<'_>, ordinal: i64, plan: &mut Plan) -> bool {
    let (namespace, pod) = (&set.workload.meta.namespace, set.pod_name(ordinal));
    let (mut is_provided, mut bytes) = (true, 0);
    for template in set.claim_templates() {
        let name = set.claim_name(template, ordinal);
        let Some(claim) = view.look_up(id_of(&PERSISTENT_VOLUME_CLAIM), &Key::new(namespace, &name)) else {
            is_provided = false;
            // Each claim has all labels of the selector, so those of one pod can be much larger than the set.
            if bytes >= PLAN_BYTES_MAX {
                break;
            }
            let creation = claim(set, template, &name);
            bytes += creation.body_bytes();
            plan.push(creation);
            let message = format!("Create Claim {name} Pod {pod} in StatefulSet {} success", set.name());
            plan.push(set.workload.event("Normal", "SuccessfulCreate", message));
            continue;
        };
        // It goes with a pod that had this name before.
        let is_stale =
            set.deletes("whenScaled") && claim.owners.iter().any(|owner| refers(owner, POD.kind, "v1", &pod));
        is_provided &= !claim.deleting && !is_stale;
    }
    is_provided
}

fn claim(set: &Set<'_>, template: &Value, name: &str) -> Intent {
    let namespace = &set.workload.meta.namespace;
    let mut labels = template["metadata"]["labels"].as_object().cloned().unwrap_or_default();
    let selected = set.spec()["selector"]["matchLabels"].as_object().into_iter().flatten();
    labels.extend(selected.map(|(label, value)| (label.clone(), value.clone())));
    let mut metadata = json!({"name": name, "namespace": namespace, "labels": labels});
    for field in ["annotations", "finalizers", "ownerReferences"] {
        if let Some(value) = template["metadata"].get(field) {
            metadata[field] = value.clone();
        }
    }
    let owners = items(&template["metadata"], "ownerReferences");
    // A claim that the template gives a controller is not subject to the retention policy.
    if set.deletes("whenDeleted") && !owners.iter().any(|owner| owner["controller"] == true) {
        metadata["ownerReferences"] =
            owners.iter().cloned().chain([managed_by(&STATEFUL_SET, set.workload.meta).into_json()]).collect();
    }
    let object =
        json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": template["spec"]});
    Intent::Create { target: Target::of(&PERSISTENT_VOLUME_CLAIM, namespace, name), object }
}

/// The volumes of an ordinal's pod: its claims take the place of volumes of the same name.
pub(super) fn volumes(set: &Set<'_>, ordinal: i64, given: &Value) -> Vec<Value> {
    let templates = set.claim_templates();
    let volume = |template: &Value| json!({"name": template["metadata"]["name"], "persistentVolumeClaim": {"claimName": set.claim_name(template, ordinal)}});
    let claimed: BTreeSet<&str> = templates.iter().map(|template| text(&template["metadata"], "name")).collect();
    let is_claimed = |volume: &Value| claimed.contains(text(volume, "name"));
    let others = given.as_array().into_iter().flatten().filter(|volume| !is_claimed(volume));
    templates.iter().map(volume).chain(others.cloned()).collect()
}

/// Plans that the claims of a pod belong to whom they go with.
pub(super) fn retain(view: &View, set: &Set<'_>, member: Member<'_>, plan: &mut Plan) {
    let is_ever_deleted = set.deletes("whenDeleted") || set.deletes("whenScaled");
    for template in set.claim_templates() {
        let key = Key::new(&set.workload.meta.namespace, set.claim_name(template, member.ordinal));
        let id = id_of(&PERSISTENT_VOLUME_CLAIM);
        // The view keeps those that have owners.
        let kept = || view.meta(id.kind(), &key).cloned();
        let Some(claim) = (if is_ever_deleted { view.look_up(id, &key) } else { kept() }) else { continue };
        let is_foreign = is_ever_deleted && is_managed_by_another(set, member, &claim);
        let Some(owners) = owners(set, member, &claim, is_foreign) else { continue };
        plan.push(own(&PERSISTENT_VOLUME_CLAIM, &claim, owners));
        if is_foreign {
            let message = format!(
                "PersistentVolumeClaim {} has a conflicting OwnerReference that acts as a manging controller, the retention policy is ignored for this claim",
                claim.name
            );
            plan.push(set.workload.event("Warning", "ConflictingController", message));
        }
    }
}

fn is_managed_by_another(set: &Set<'_>, member: Member<'_>, claim: &Meta) -> bool {
    let is_ours = |owner: &Owner| owner.uid == set.workload.meta.uid || owner.uid == member.pod.meta.uid;
    claim.owners.iter().any(|owner| owner.controller && !is_ours(owner))
}

/// The owners that a claim should have; `None` when it has them. It goes with the set, with a pod that is not wanted, or with
/// neither.
fn owners(set: &Set<'_>, member: Member<'_>, claim: &Meta, is_foreign: bool) -> Option<Vec<OwnerReference>> {
    let (own, pod) = (set.workload.meta, &member.pod.meta);
    let is_pod = |owner: &Owner| refers(owner, POD.kind, "v1", &pod.name);
    let is_stale = |owner: &Owner| (set.owns(owner) && owner.uid != own.uid) || (is_pod(owner) && owner.uid != pod.uid);
    if claim.owners.iter().any(is_stale) {
        // What it belonged to is gone: it is the garbage collector's.
        return None;
    }
    let is_surplus = !set.is_wanted(member.ordinal);
    let with_set = set.deletes("whenDeleted") && !(set.deletes("whenScaled") && is_surplus) && !is_foreign;
    let with_pod = set.deletes("whenScaled") && is_surplus && !is_foreign;
    let has = |uid: &str, is_wanted: bool| {
        let owner = claim.owners.iter().find(|owner| owner.uid == uid);
        owner.map(|owner| owner.controller) == is_wanted.then_some(true)
    };
    if has(&own.uid, with_set) && has(&pod.uid, with_pod) {
        return None;
    }
    let mut owners = claim.references_except(|owner| owner.uid == own.uid || owner.uid == pod.uid);
    owners.extend(with_set.then(|| managed_by(&STATEFUL_SET, own)));
    owners.extend(with_pod.then(|| managed_by(&POD, pod)));
    Some(owners)
}
