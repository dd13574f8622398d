//! The condition EvictionInProgress of a DeviceTaintRule. With the effect None it is a dry run: whom NoExecute would evict.

use std::collections::BTreeSet;

use api_json::{Value, json};
use api_kinds::path::{integer, items, text};
use api_kinds::resource::claim::RESOURCE_CLAIM;
use api_kinds::resource::device_taint_rule::DEVICE_TAINT_RULE;
use api_kinds::resource::slice::RESOURCE_SLICE;

use super::taints;
use crate::objects::{Object, conditions};
use crate::{Change, Controller, Key, Now, Plan, View};

pub(crate) static CONTROLLER: Controller =
    Controller::new("device-taint-rule-controller", wakes, reconcile).of(&DEVICE_TAINT_RULE);

const TYPE: &str = "EvictionInProgress";
const PENDING: &str = "PodsPendingEviction";

fn wakes(view: &View, change: &Change) -> Vec<Key> {
    if change.is(&RESOURCE_CLAIM) || change.both_pods().any(|pod| pod.resource_claims().next().is_some()) {
        return view.list(&DEVICE_TAINT_RULE, "").map(|(key, _)| key.clone()).collect();
    }
    change.key_if(&DEVICE_TAINT_RULE)
}

fn reconcile(view: &View, key: &Key, now: &Now) -> Plan {
    let Some(rule) = view.object(&DEVICE_TAINT_RULE, key) else { return Plan::default() };
    let last =
        conditions::find(rule.json, TYPE).filter(|last| integer(last, "observedGeneration") == rule.meta.generation);
    let (reason, message) = match (text(&rule.spec()["taint"], "effect"), last.map(|last| text(last, "reason"))) {
        ("NoExecute", last) => match affected_pods(view, rule) {
            pods if !pods.is_empty() => (
                PENDING,
                format!("{} to be evicted in {}.", counted(pods.len(), "pod needs", "pods need"), namespaces(&pods)),
            ),
            _ if matches!(last, Some(PENDING | "Completed")) => ("Completed", String::new()),
            _ => ("NotStarted", String::new()),
        },
        (_, Some(_)) => return Plan::default(),
        ("None", None) => ("NoEffect", dry_run(view, rule)),
        _ => ("OtherEffect", "Eviction only happens for the NoExecute effect.".to_owned()),
    };
    if last.is_some_and(|last| last["reason"] == reason && text(last, "message") == message) {
        return Plan::default();
    }
    let status = if reason == PENDING { "True" } else { "False" };
    let condition = json!({"type": TYPE, "status": status, "reason": reason, "message": message, "observedGeneration": rule.meta.generation});
    Plan::of([rule.set_status(json!({"conditions": conditions::with(rule.json, condition, now.wall_us)}))])
}

/// The allocated devices that a rule selects, with their claims.
fn selected<'a>(view: &'a View, rule: Object<'a>) -> impl Iterator<Item = (&'a Key, &'a Value)> {
    view.list(&RESOURCE_CLAIM, "")
        .flat_map(|(key, claim)| taints::allocated(claim).iter().map(move |device| (key, device)))
        .filter(move |(_, device)| taints::selects(rule.json, taints::id(device)))
}

fn affected_pods(view: &View, rule: Object<'_>) -> BTreeSet<Key> {
    let intolerant =
        selected(view, rule).filter(|(_, device)| taints::limit_us(device, &rule.spec()["taint"]).is_some());
    intolerant.flat_map(|(claim, _)| taints::users(view, claim)).collect()
}

fn dry_run(view: &View, rule: Object<'_>) -> String {
    let published = view.list(&RESOURCE_SLICE, "").map(|(_, slice)| &slice["spec"]).flat_map(|spec| {
        items(spec, "devices")
            .iter()
            .map(|device| [text(spec, "driver"), text(&spec["pool"], "name"), text(device, "name")])
    });
    let published = published.filter(|device| taints::selects(rule.json, *device)).count();
    let pods = affected_pods(view, rule);
    format!(
        "{} selected. {} selected. {} would be evicted in {} if the effect was NoExecute. This information will not be \
         updated again. Recreate the DeviceTaintRule to trigger an update.",
        counted(published, "published device", "published devices"),
        counted(selected(view, rule).count(), "allocated device", "allocated devices"),
        counted(pods.len(), "pod", "pods"),
        namespaces(&pods),
    )
}

fn namespaces(pods: &BTreeSet<Key>) -> String {
    counted(pods.iter().map(|pod| &pod.namespace).collect::<BTreeSet<_>>().len(), "namespace", "different namespaces")
}

fn counted(count: usize, one: &str, several: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { several })
}
