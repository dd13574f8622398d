//! The ResourceClaims of a pod: created from its templates, recorded in its status, and reserved for it when it was bound
//! without the scheduler.

use std::collections::{BTreeMap, BTreeSet};

use api_json::json;
use api_kinds::path::{items, text};
use api_kinds::pod::POD;
use api_kinds::resource::claim::{RESOURCE_CLAIM, RESOURCE_CLAIM_TEMPLATE};

use crate::controllers::ownership::from_template;
use crate::objects::{Object, Pod};
use crate::size::PLAN_BYTES_MAX;
use crate::{Change, Controller, Index, Intent, Key, Now, Plan, Target, View};

pub(crate) static CONTROLLER: Controller = Controller::new("resource_claim", wakes, reconcile).of(&POD);

/// The annotation of a generated claim: its name in the pod's spec.
pub(super) const POD_CLAIM_NAME: &str = "resource.kubernetes.io/pod-claim-name";

fn wakes(view: &View, change: &Change) -> Vec<Key> {
    if change.is(&RESOURCE_CLAIM) {
        return view.keys(Index::PodsOfResourceClaim(change.key.clone())).cloned().collect();
    }
    if change.is(&RESOURCE_CLAIM_TEMPLATE) {
        return view
            .pods
            .in_namespace(&change.key.namespace)
            .filter(|pod| lacks_claims(pod))
            .map(|pod| pod.meta.key())
            .collect();
    }
    let pods = change.both_pods().filter(|pod| lacks_claims(pod) || pod.resource_claims().next().is_some());
    pods.map(|pod| pod.meta.key()).collect()
}

fn lacks_claims(pod: &Pod) -> bool {
    pod.claims.as_ref().is_some_and(|claims| !claims.pending_templates.is_empty())
}

fn reconcile(view: &View, key: &Key, now: &Now) -> Plan {
    match view.pods.get(key).filter(|pod| pod.active()) {
        Some(pod) if lacks_claims(pod) => generate(view, pod, now),
        Some(pod) if !pod.node.is_empty() => {
            Plan::of(pod.resource_claims().filter_map(|claim| reserve(view.object(&RESOURCE_CLAIM, &claim)?, pod)))
        }
        _ => Plan::default(),
    }
}

/// Creates the missing claims, and records those that exist: found by their owner, so that none is created twice.
fn generate(view: &View, pod: &Pod, now: &Now) -> Plan {
    let Some(stored) = view.read_object(&POD, &pod.meta.key()) else { return Plan::default() };
    let recorded = items(&stored["status"], "resourceClaimStatuses");
    let (mut statuses, mut creations, mut warnings) = (recorded.to_vec(), Vec::new(), Vec::new());
    let recorded_names: BTreeSet<&str> = recorded.iter().map(|status| text(status, "name")).collect();
    let owned = view.dependents(&pod.meta.uid).filter_map(|(_, key)| view.object(&RESOURCE_CLAIM, key));
    let mut by_name = BTreeMap::new();
    for claim in owned.filter(|claim| claim.meta.is_controlled_by(&pod.meta.uid)) {
        by_name.entry(claim.annotation(POD_CLAIM_NAME)).or_insert(claim);
    }
    let mut bytes = 0;
    for wanted in items(&stored["spec"], "resourceClaims") {
        let (name, template) = (text(wanted, "name"), text(wanted, "resourceClaimTemplateName"));
        if template.is_empty() || recorded_names.contains(name) {
            continue;
        }
        if let Some(claim) = by_name.get(&Some(name)) {
            statuses.push(json!({"name": name, "resourceClaimName": claim.meta.name}));
            continue;
        }
        if bytes >= PLAN_BYTES_MAX {
            continue;
        }
        let creation = create(view, pod, name, template);
        bytes += creation.as_ref().map_or(0, Intent::body_bytes);
        let failure = match creation {
            Some(_) => now.refused("create").map(|why| format!("create ResourceClaim: {why}")),
            None => Some(format!("resource claim template {template:?}: not found")),
        };
        creations.extend(creation);
        let message = failure.map(|why| format!("PodResourceClaim {name}: {why}"));
        warnings
            .extend(message.map(|message| Intent::warning(&POD, &pod.meta, "FailedResourceClaimCreation", message)));
    }
    let mut plan = Plan::report_once(now, warnings);
    plan.intents.extend(creations);
    if statuses.len() > recorded.len() {
        plan.push(Intent::patch_status(&POD, &pod.meta, json!({"status": {"resourceClaimStatuses": statuses}})));
    }
    plan
}

/// The creation of a claim; `None` when the template does not exist.
fn create(view: &View, pod: &Pod, name: &str, template: &str) -> Option<Intent> {
    let template = view.read_object(&RESOURCE_CLAIM_TEMPLATE, &Key::new(&pod.meta.namespace, template))?;
    let mut object = from_template(&template["spec"], &POD, &pod.meta);
    // With the random suffix the name fits a label's 63 characters, and still shows both parts.
    let shortened = format!("{:.36}", pod.meta.name);
    object["metadata"]["generateName"] = format!("{}-{name:.20}-", shortened.trim_end_matches('.')).into();
    object["metadata"]["annotations"][POD_CLAIM_NAME] = name.into();
    Some(Intent::Create { target: Target::of(&RESOURCE_CLAIM, &pod.meta.namespace, ""), object })
}

fn reserve(claim: Object<'_>, pod: &Pod) -> Option<Intent> {
    let mut consumers = items(claim.status(), "reservedFor").to_vec();
    let is_reserved = consumers.iter().any(|consumer| text(consumer, "uid") == pod.meta.uid);
    if is_reserved || claim.meta.deleting || claim.status()["allocation"].is_null() {
        return None;
    }
    consumers.push(json!({"resource": "pods", "name": pod.meta.name, "uid": pod.meta.uid}));
    Some(claim.set_status(json!({"reservedFor": consumers})))
}
