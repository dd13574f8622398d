//! PodDisruptionBudgets: how many of the pods that they select may be evicted at the moment.
//!
//! `pods/eviction` takes from the status that is kept here, and writes down whom it took; both write only over what they have read.

use std::collections::BTreeMap;

use api_json::{Map, Value, json};
use api_kinds::equality::same;
use api_kinds::pod::POD;
use api_kinds::policy::POD_DISRUPTION_BUDGET;
use api_kinds::time;

use super::ownership::Workload;
use super::scale::Scale;
use crate::objects::{Owner, Pod, amount};
use crate::{Change, Controller, Intent, Key, Now, Plan, Target, View};

pub(super) static CONTROLLER: Controller =
    Controller::new("disruption-controller", wakes, reconcile).of(&POD_DISRUPTION_BUDGET);

/// A pod whose eviction was allowed, and that is not being deleted so much later, stays (`DeletionTimeout`).
const DELETION_LIMIT_US: i64 = 120_000_000;

fn wakes(view: &View, change: &Change) -> Vec<Key> {
    if change.is(&POD_DISRUPTION_BUDGET) {
        return vec![change.key.clone()];
    }
    if !change.is(&POD) {
        return Vec::new();
    }
    let budgets = view.list(&POD_DISRUPTION_BUDGET, &change.key.namespace);
    let budgets = budgets.filter_map(|(key, _)| Some((key, Workload::find(view, &POD_DISRUPTION_BUDGET, key)?)));
    let selecting = budgets.filter(|(_, budget)| change.both().any(|meta| budget.selects(meta)));
    selecting.map(|(key, _)| key.clone()).collect()
}

/// How many pods there should be, and how many of them must serve.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Expected {
    pods: i64,
    healthy: i64,
}

fn reconcile(view: &View, key: &Key, now: &Now) -> Plan {
    let mut plan = Plan::default();
    let Some(budget) = Workload::find(view, &POD_DISRUPTION_BUDGET, key) else { return plan };
    let pods: Vec<&Pod> =
        view.pods.in_namespace(&key.namespace).map(|pod| &**pod).filter(|pod| budget.selects(&pod.meta)).collect();
    let mut events = Vec::new();
    if pods.is_empty() {
        events.push(budget.event("Normal", "NoPods", "No matching pods found".to_owned()));
    }
    let status = match expected(view, &budget, &pods, &mut events) {
        Ok(expected) => judged(&budget, &pods, expected, now, &mut events, &mut plan),
        Err(why) => {
            let message = format!("Failed to calculate the number of expected pods: {why}");
            events.push(budget.event("Warning", "CalculateExpectedPodCountFailed", message));
            // What cannot be judged is not allowed.
            let condition = condition(&budget, "False", "SyncFailed", &why, now.wall_us);
            json!({"disruptionsAllowed": 0, "conditions": conditions(&budget, condition)})
        }
    };
    // Each is told once, as long as nothing else is to be said.
    let observation = now.observe(format!("{events:?}"));
    if now.last.as_ref() != Some(&observation) {
        plan.intents.extend(events);
    }
    plan.observation = Some(observation);
    let old = &budget.object["status"];
    if status.as_object().into_iter().flatten().any(|(field, value)| !is_as_told(&old[field], value)) {
        let patch = json!({"metadata": {"uid": budget.meta.uid}, "status": status});
        plan.push(Intent::PatchStatus { target: budget.target(), at: Some(budget.meta.revision), patch });
    }
    plan
}

/// Whether a field has the value that a patch would give it.
fn is_as_told(old: &Value, new: &Value) -> bool {
    match new {
        Value::Number(_) => old.as_i64().unwrap_or(0) == new.as_i64().unwrap_or(0),
        Value::Object(fields) => fields.iter().all(|(field, value)| old[field] == *value),
        _ => same(old, new),
    }
}

/// How many pods a budget speaks of: those that are there, or, for a share or a number that may be missing, as many as their
/// workloads are to have.
fn expected(view: &View, budget: &Workload<'_>, pods: &[&Pod], events: &mut Vec<Intent>) -> Result<Expected, String> {
    let spec = &budget.object["spec"];
    if spec["maxUnavailable"].is_null() {
        if let Some(healthy) = spec["minAvailable"].as_i64() {
            return Ok(Expected { pods: i64::try_from(pods.len()).unwrap_or(i64::MAX), healthy });
        }
        if spec["minAvailable"].is_null() {
            return Ok(Expected::default());
        }
    }
    let mut scales = BTreeMap::new();
    let mut is_unmanaged = false;
    for pod in pods {
        match pod.meta.controller() {
            None => is_unmanaged = true,
            Some(owner) if scales.contains_key(&owner.uid) => {}
            Some(owner) => {
                let scale = scale(view, &budget.meta.namespace, owner)?;
                let (uid, replicas) =
                    scale.ok_or_else(|| format!("found no controllers for pod {:?}", pod.meta.name))?;
                scales.insert(owner.uid.clone(), (uid, replicas));
            }
        }
    }
    if is_unmanaged {
        let message = format!(
            "Pods selected by this PodDisruptionBudget (selector: {}) were found to be unmanaged. As a result, the status of the PDB cannot be calculated correctly, which may result in undefined behavior. To account for these pods please set \".spec.minAvailable\" field of the PDB to an integer value.",
            budget.selector
        );
        events.push(budget.event("Warning", "UnmanagedPods", message));
    }
    // Several ReplicaSets of one Deployment count once.
    let workloads: BTreeMap<String, i64> = scales.into_values().collect();
    let pods: i64 = workloads.values().sum();
    let healthy = match &spec["maxUnavailable"] {
        Value::Null => amount(&spec["minAvailable"], pods, true),
        unavailable => (pods - amount(unavailable, pods, true)).max(0),
    };
    Ok(Expected { pods, healthy })
}

/// The workload behind an owner of pods, and how many it is to have; `None` when it is gone.
fn scale(view: &View, namespace: &str, owner: &Owner) -> Result<Option<(String, i64)>, String> {
    let key = Key::new(namespace, &owner.name);
    if let Some(set) = view.replica_sets.get(&key).filter(|set| owner.kind == "ReplicaSet" && set.meta.uid == owner.uid)
    {
        let above = set.meta.controller().filter(|above| above.kind == "Deployment");
        let deployment = above.and_then(|above| {
            view.deployments
                .get(&Key::new(namespace, &above.name))
                .filter(|deployment| deployment.meta.uid == above.uid)
        });
        let (meta, replicas) = deployment.map_or((&set.meta, set.replicas), |above| (&above.meta, above.replicas));
        return Ok(Some((meta.uid.clone(), replicas)));
    }
    let Some(kind) = view.kind_of(owner) else {
        return Err(format!("no matches for kind {:?} in version {:?}", owner.kind, owner.api_version));
    };
    let scale = Scale::read(view, kind, &key)?;
    Ok(scale.filter(|scale| scale.uid == owner.uid).map(|scale| (scale.uid, scale.desired)))
}

/// When this manager first saw each entry of `disruptedPods`, by the steady clock: the entry's own time is another master's.
type Evictions = BTreeMap<(String, i64), i64>;

/// The status of a budget by the state of its pods.
fn judged(
    budget: &Workload<'_>,
    pods: &[&Pod],
    expected: Expected,
    now: &Now,
    events: &mut Vec<Intent>,
    plan: &mut Plan,
) -> Value {
    // Pods that are about to be deleted. A null takes one off the list.
    let told = budget.object["status"]["disruptedPods"].as_object().cloned().unwrap_or_default();
    let mut disrupted: Map = told.keys().map(|name| (name.clone(), Value::Null)).collect();
    let (mut healthy, mut observed) = (0, Evictions::new());
    for pod in pods.iter().filter(|pod| !pod.meta.deleting) {
        let since = told.get(&pod.meta.name).map(|at| at.as_str().and_then(time::parse).unwrap_or(0));
        // A StatefulSet makes the next pod under the same name: that one was not evicted.
        let since = since.filter(|since| pod.meta.created_us <= *since);
        let left_us = since.map(|since| {
            let eviction = (pod.meta.name.clone(), since);
            let known = now.recall::<Evictions>().and_then(|known| known.get(&eviction));
            *observed.entry(eviction).or_insert(*known.unwrap_or(&now.steady_us)) + DELETION_LIMIT_US - now.steady_us
        });
        match left_us {
            Some(left_us @ 0..) => {
                plan.again_at(now.wall_us + left_us + 1);
                disrupted.insert(pod.meta.name.clone(), told[&pod.meta.name].clone());
                continue;
            }
            Some(_) => events.push(not_deleted(budget, pod)),
            None => {}
        }
        healthy += i64::from(pod.ready_since_us.is_some());
    }
    plan.remember(observed);
    // A budget without pods allows nothing: the first ones may come before the next look.
    let allowed = if expected.pods > 0 { (healthy - expected.healthy).max(0) } else { 0 };
    let (status, reason) = if allowed > 0 { ("True", "SufficientPods") } else { ("False", "InsufficientPods") };
    let disrupted = if disrupted.is_empty() { Value::Null } else { disrupted.into() };
    json!({
        "disruptionsAllowed": allowed, "currentHealthy": healthy, "desiredHealthy": expected.healthy,
        "expectedPods": expected.pods, "observedGeneration": budget.meta.generation, "disruptedPods": disrupted,
        "conditions": conditions(budget, condition(budget, status, reason, "", now.wall_us)),
    })
}

fn not_deleted(budget: &Workload<'_>, pod: &Pod) -> Intent {
    let meta = &pod.meta;
    Intent::Event {
        regarding: Target::of(&POD, &meta.namespace, &meta.name),
        kind: "Pod",
        api_version: "v1".into(),
        uid: meta.uid.clone(),
        severity: "Warning",
        reason: "NotDeleted",
        message: format!(
            "Pod was expected by PDB {}/{} to be deleted but it wasn't",
            budget.meta.namespace, budget.meta.name
        ),
    }
}

/// The condition DisruptionAllowed. It keeps its time while its status stays.
fn condition(budget: &Workload<'_>, status: &str, reason: &str, message: &str, now_us: i64) -> Value {
    let old = budget.object["status"]["conditions"].as_array().into_iter().flatten().find(|c| c["type"] == ALLOWED);
    let since = old.filter(|old| old["status"] == status).and_then(|old| old["lastTransitionTime"].as_str());
    json!({
        "type": ALLOWED, "status": status, "reason": reason, "message": message, "observedGeneration": budget.meta.generation,
        "lastTransitionTime": since.map_or_else(|| time::rfc3339(now_us), str::to_owned),
    })
}

const ALLOWED: &str = "DisruptionAllowed";

/// All conditions, this one in its place.
fn conditions(budget: &Workload<'_>, condition: Value) -> Vec<Value> {
    let mut all = budget.object["status"]["conditions"].as_array().cloned().unwrap_or_default();
    match all.iter_mut().find(|old| old["type"] == ALLOWED) {
        Some(old) => *old = condition,
        None => all.push(condition),
    }
    all
}
