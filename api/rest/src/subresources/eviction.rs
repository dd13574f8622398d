//! `pods/eviction`: deletes a pod if its PodDisruptionBudget allows that.
//!
//! An eviction is written into the budget's status first, over the revision that allows it. So two evictions at once, through any
//! masters, cannot take the same allowance.

use api_json::{Value, json};
use api_kinds::policy::POD_DISRUPTION_BUDGET;
use api_kinds::selector::Selector;
use api_kinds::time;
use axum::response::Response;
use http::{Method, StatusCode};
use planted_bugs::planted;
use raft_state::Snapshot;
use raft_state::store::ReadLevel;

use crate::admission::{self, Operation, Request};
use crate::handlers::decode;
use crate::handlers::delete::{self, DeleteOptions};
use crate::handlers::update::{self, Change};
use crate::request::{Context, RequestBody};
use crate::response::json as respond;
use crate::storage::codec;
use crate::{Api, Identity, Status, StatusReason};

/// Attempts of an eviction while the pod or its budget changes (`EvictionsRetry`).
const ATTEMPTS: usize = 20;
/// Evictions that the budget's controller has not confirmed (`MaxDisruptedPodSize`).
const DISRUPTED_MAX: usize = 2000;
/// `Retry-After` while the controller has not processed a budget, in seconds, as in Kubernetes.
const AGAIN_AFTER_S: u32 = 10;

pub(super) async fn serve(
    api: &Api,
    context: &Context,
    method: &Method,
    name: &str,
    body: &RequestBody,
) -> Result<Response, Status> {
    if *method != Method::POST {
        return Err(Status::method_not_allowed());
    }
    let eviction = decode::of_type("io.k8s.api.policy.v1.Eviction", body)?;
    if eviction["metadata"]["name"].as_str().unwrap_or_default() != name {
        return Err(Status::bad_request("name in URL does not match name in Eviction object"));
    }
    let options = DeleteOptions::of(&eviction["deleteOptions"])?;
    let context = &Context { dry_run: context.dry_run || options.dry_run, ..context.clone() };
    let warnings =
        admission::review(api, &Request::subresource(context, Operation::Create, name, "eviction"), eviction).await?;
    evict(api, context, name, &options).await?;
    let status = json!({"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Success", "code": 201});
    Ok(respond(StatusCode::CREATED, status.to_string(), &warnings))
}

/// Evicts a pod, or refuses with the reason.
pub(crate) async fn evict(api: &Api, context: &Context, name: &str, options: &DeleteOptions) -> Result<(), Status> {
    let mut attempt = 0;
    loop {
        attempt += 1;
        let read = api.store.read(ReadLevel::Linearizable, context.deadline).await;
        let snapshot = read.map_err(|error| Status::reading(&error, None))?;
        let entry = snapshot.get(context.key(name).as_bytes()).ok_or_else(|| Status::not_found(context.kind, name))?;
        let pod = codec::decode(context.kind, entry)?;
        let is_leaving = pod["metadata"]["deletionTimestamp"].is_string();
        match pod["status"]["phase"].as_str() {
            // A finished pod counts for no budget.
            Some("Succeeded" | "Failed") => return delete_pod(api, context, name, options).await,
            _ if is_leaving => return delete_pod(api, context, name, options).await,
            // Neither does a pending one, at the revision at which it is pending.
            Some("Pending") => {
                let outcome = delete_pod(api, context, name, &pinned(options, entry.mod_revision)).await;
                let is_asked = |wanted: &str| pod["metadata"]["uid"] == wanted;
                let has_moved = options.resource_version.is_none() && options.uid.as_deref().is_none_or(is_asked);
                match outcome {
                    Err(status) if status.reason == StatusReason::Conflict && has_moved && attempt < ATTEMPTS => {}
                    outcome => return outcome,
                }
            }
            _ => return by_budget(api, context, name, options, &snapshot, &pod, entry.mod_revision).await,
        }
    }
}

/// The options with the revision of the pod that was read as precondition.
fn pinned(options: &DeleteOptions, revision: u64) -> DeleteOptions {
    let version = options.resource_version.clone().unwrap_or_else(|| revision.to_string());
    DeleteOptions { resource_version: Some(version), ..options.clone() }
}

async fn by_budget(
    api: &Api,
    context: &Context,
    name: &str,
    options: &DeleteOptions,
    snapshot: &Snapshot,
    pod: &Value,
    revision: u64,
) -> Result<(), Status> {
    let budgets = budgets(snapshot, context, pod)?;
    let budget = match &budgets[..] {
        [] => return delete_pod(api, context, name, options).await,
        [budget] => budget,
        _ => {
            let message =
                "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.";
            return Err(Status::unknown(message));
        }
    };
    let budget_name = budget["metadata"]["name"].as_str().unwrap_or_default();
    if !is_ready(pod) && allows_unready(budget) {
        // It takes nothing from the budget, at the revision at which it is not ready.
        return match delete_pod(api, context, name, &pinned(options, revision)).await {
            Err(status) if status.reason == StatusReason::Conflict && options.resource_version.is_none() => {
                Err(being_processed(budget_name))
            }
            outcome => outcome,
        };
    }
    let own = Context { kind: &POD_DISRUPTION_BUDGET, identity: Identity::component("eviction"), ..context.clone() };
    let now = time::rfc3339(api.now_us());
    // A pod that is newer than its entry counts as a successor of the same name, and this master's clock may be behind.
    let since = now.as_str().max(pod["metadata"]["creationTimestamp"].as_str().unwrap_or_default());
    let make = |budget: &Value| take(budget, name, since);
    for attempt in 1.. {
        let change = Change { subresource: "status", make: &make, tracked: false, is_patch: false };
        match update::run(api, &own, budget_name, change).await {
            // Many pods of one budget are evicted at once, as `kubectl drain` does it.
            Err(status) if status.reason == StatusReason::Conflict && attempt < ATTEMPTS => {}
            outcome => {
                outcome?;
                break;
            }
        }
    }
    delete_pod(api, context, name, options).await
}

/// The budgets that select a pod.
fn budgets(snapshot: &Snapshot, context: &Context, pod: &Value) -> Result<Vec<Value>, Status> {
    let kind = &POD_DISRUPTION_BUDGET;
    let prefix = Context { kind, ..context.clone() }.prefix();
    let mut all = Vec::new();
    for entry in snapshot.range(prefix.as_bytes(), None) {
        let budget = codec::decode(kind, entry)?;
        if Selector::from_object(&budget["spec"]["selector"]).matches_json(&pod["metadata"]["labels"]) {
            all.push(budget);
        }
    }
    Ok(all)
}

fn is_ready(pod: &Value) -> bool {
    let mut conditions = pod["status"]["conditions"].as_array().into_iter().flatten();
    conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}

/// Whether pods that are not ready may be evicted without being counted (`unhealthyPodEvictionPolicy`).
fn allows_unready(budget: &Value) -> bool {
    let count = |field: &str| budget["status"][field].as_i64().unwrap_or(0);
    let is_healthy = count("currentHealthy") >= count("desiredHealthy") && count("desiredHealthy") > 0;
    budget["spec"]["unhealthyPodEvictionPolicy"] == "AlwaysAllow" || is_healthy
}

/// The budget with the pod among its disrupted ones, and one disruption less to allow.
fn take(budget: &Value, pod: &str, now: &str) -> Result<Value, Status> {
    let (metadata, status) = (&budget["metadata"], &budget["status"]);
    let name = metadata["name"].as_str().unwrap_or_default();
    let count = |field: &str| status[field].as_i64().unwrap_or(0);
    if count("observedGeneration") < metadata["generation"].as_i64().unwrap_or(0) {
        return Err(being_processed(name));
    }
    let allowed = count("disruptionsAllowed");
    if allowed <= 0 {
        return Err(exhausted(budget, name));
    }
    if planted!(EvictionNotCharged) {
        return Ok(budget.clone());
    }
    let mut disrupted = status["disruptedPods"].as_object().cloned().unwrap_or_default();
    if disrupted.len() > DISRUPTED_MAX {
        let why = "DisruptedPods map too big - too many evictions not confirmed by PDB controller";
        let message = format!(
            "The disruption budget {name} does not allow evicting pods currently: too many pending evictions not confirmed by PDB controller"
        );
        return Err(Status::forbidden(&POD_DISRUPTION_BUDGET, name, why).cause(CAUSE, &message, ""));
    }
    disrupted.insert(pod.to_owned(), now.into());
    let mut new = budget.clone();
    new["status"]["disruptedPods"] = disrupted.into();
    new["status"]["disruptionsAllowed"] = (allowed - 1).into();
    let conditions = new["status"].get_mut("conditions").and_then(Value::as_array_mut).into_iter().flatten();
    for condition in conditions.filter(|condition| allowed == 1 && condition["type"] == "DisruptionAllowed") {
        condition["status"] = "False".into();
        condition["reason"] = "InsufficientPods".into();
        condition["lastTransitionTime"] = now.into();
    }
    Ok(new)
}

/// The cause by which clients know the refusal by a budget.
const CAUSE: &str = "DisruptionBudget";
const REFUSED: &str = "Cannot evict pod as it would violate the pod's disruption budget.";

/// 429: the controller has not processed the budget's newest generation.
fn being_processed(budget: &str) -> Status {
    let message = format!("The disruption budget {budget} is still being processed by the server.");
    Status::too_many_requests(REFUSED, Some(AGAIN_AFTER_S)).cause(CAUSE, &message, "")
}

/// 429: the budget allows no disruption.
fn exhausted(budget: &Value, name: &str) -> Status {
    let status = &budget["status"];
    let count = |field: &str| status[field].as_i64().unwrap_or(0);
    let conditions = status["conditions"].as_array().into_iter().flatten();
    let said = conditions
        .filter(|condition| condition["type"] == "DisruptionAllowed" && condition["status"] == "False")
        .find_map(|condition| Some((condition["reason"].as_str()?, condition["message"].as_str()?)))
        .filter(|(_, message)| !message.is_empty());
    let (healthy, wanted) = (count("currentHealthy"), count("desiredHealthy"));
    let message = match said {
        Some(("SyncFailed", why)) => {
            format!("The disruption budget {name} does not allow evicting pods currently because it failed sync: {why}")
        }
        _ if healthy <= wanted => {
            format!("The disruption budget {name} needs {wanted} healthy pods and has {healthy} currently")
        }
        Some((reason, why)) => {
            format!("The disruption budget {name} does not allow evicting pods currently ({reason}): {why}")
        }
        None => format!("The disruption budget {name} does not allow evicting pods currently"),
    };
    Status::too_many_requests(REFUSED, None).cause(CAUSE, &message, "")
}

/// Deletes the pod, after a condition that gives the reason.
async fn delete_pod(api: &Api, context: &Context, name: &str, options: &DeleteOptions) -> Result<(), Status> {
    let mut options = options.clone();
    if !context.dry_run {
        let now = time::rfc3339(api.now_us());
        let make = |old: &Value| {
            delete::check_preconditions(context, name, old, &options)?;
            Ok(with_disruption_target(old, &now))
        };
        let written = update::run(
            api,
            context,
            name,
            Change { subresource: "status", make: &make, tracked: false, is_patch: false },
        );
        let revision = written.await?.revision;
        options.resource_version = options.resource_version.map(|_| revision.to_string());
    }
    delete::run(api, context, name, &options).await.map(drop)
}

/// The pod with the condition `DisruptionTarget`.
fn with_disruption_target(pod: &Value, now: &str) -> Value {
    let mut new = pod.clone();
    let mut conditions = pod["status"]["conditions"].as_array().cloned().unwrap_or_default();
    let is_target = |condition: &&Value| condition["type"] == "DisruptionTarget" && condition["status"] == "True";
    let since = conditions.iter().find(is_target).map_or_else(|| now.into(), |old| old["lastTransitionTime"].clone());
    conditions.retain(|condition| condition["type"] != "DisruptionTarget");
    conditions.push(json!({
        "type": "DisruptionTarget", "status": "True", "reason": "EvictionByEvictionAPI",
        "message": "Eviction API: evicting", "lastProbeTime": null, "lastTransitionTime": since,
    }));
    new["status"]["conditions"] = conditions.into();
    new
}
