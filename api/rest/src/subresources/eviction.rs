//! `pods/eviction`: deletes a pod if its PodDisruptionBudget allows that.
//!
//! An eviction is first written into the budget's status, on condition that the budget still has
//! the revision that allows it. So two concurrent evictions, through any masters, cannot use the
//! same allowed disruption.

use api_json::Value;
use api_kinds::core::node::NODE;
use api_kinds::core::serving;
use api_kinds::policy::{EVICTION, POD_DISRUPTION_BUDGET};
use api_kinds::selector::Selector;
use api_kinds::{Cause, Reason};
use api_types::core::{Node, Pod, PodCondition, PodPhase};
use api_types::meta::Condition;
use api_types::policy::{
    Eviction, PodDisruptionBudget, PodDisruptionBudgetStatus, UnhealthyPodEvictionPolicyType,
};
use api_types::{AnyCondition, ConditionStatus, Time, View, fill, typed};
use axum::response::Response;
use http::Method;
use planted_bugs::planted;
use raft_state::Snapshot;
use raft_state::store::ReadLevel;

use crate::admission::{self, Operation, Request};
use crate::handlers::decode;
use crate::handlers::delete::{self, DeleteOptions, Deleted};
use crate::handlers::update::{self, Change};
use crate::request::{Context, RequestBody};
use crate::storage::codec;
use crate::{Api, Identity, Status, StatusReason};

/// Evictions that the budget's controller has not confirmed (`MaxDisruptedPodSize`).
const DISRUPTED_MAX: usize = 2000;
/// `Retry-After` while the controller has not processed a budget, in seconds, as in Kubernetes.
const AGAIN_AFTER_S: u32 = 10;
/// The condition of a budget that says whether it allows a disruption.
const ALLOWED: &str = "DisruptionAllowed";
/// The cause by which clients recognize the refusal by a budget.
const CAUSE: &str = "DisruptionBudget";
const REFUSED: &str = "Cannot evict pod as it would violate the pod's disruption budget.";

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

    let (eviction, mut warnings) =
        decode::of_subresource::<Eviction>(context, EVICTION.schema, body)?;
    if eviction.metadata().name() != name {
        return Err(Status::bad_request("name in URL does not match name in Eviction object"));
    }
    if eviction.delete_options().ignore_store_read_error_with_cluster_breaking_potential()
        == Some(true)
    {
        let cause = Cause {
            reason: Reason::Invalid,
            field: "deleteOptions.ignoreStoreReadErrorWithClusterBreakingPotential".to_owned(),
            message: "Invalid value: true: can not be set for pod eviction, try after removing the option".to_owned(),
        };
        return Err(Status::invalid(&EVICTION, name, &vec![cause]));
    }

    let options = DeleteOptions::of(eviction.delete_options().json())?;
    let context = &Context { dry_run: context.dry_run || options.dry_run, ..context.clone() };
    let request = Request::subresource(context, Operation::Create, name, "eviction");
    warnings.extend(admission::review(api, &request, eviction.into_json()).await?);
    let deleted = evict(api, context, name, &options).await?;
    Ok(super::created(&deleted.resource_version()?, &warnings))
}

/// Evicts a pod, or refuses with the reason.
pub(crate) async fn evict(
    api: &Api,
    context: &Context,
    name: &str,
    options: &DeleteOptions,
) -> Result<Deleted, Status> {
    let mut conflict_at = None;
    loop {
        let read = api.store.read(ReadLevel::Linearizable, context.deadline).await;
        let snapshot = read.map_err(|error| Status::from_read_error(&error, None))?;
        let entry = snapshot
            .get(context.key(name).as_bytes())
            .ok_or_else(|| Status::not_found(context.kind, name))?;
        let pod = Pod::from_json(codec::decode(context.kind, entry)?);

        let is_terminating = pod.metadata().deletion_timestamp().is_present();
        match pod.status().phase() {
            // A finished or terminating pod counts for no budget.
            Some(PodPhase::Succeeded | PodPhase::Failed) => {
                return delete_pod(api, context, name, options).await;
            }
            _ if is_terminating => return delete_pod(api, context, name, options).await,
            // Neither does a pending one, at the revision at which it is pending.
            Some(PodPhase::Pending) => {
                let outcome =
                    delete_pod(api, context, name, &pinned(options, entry.mod_revision)).await;
                // A conflict is retried, unless the client's own preconditions may have caused it.
                // A second one at the same revision is a webhook's answer.
                let may_retry = conflict_at != Some(entry.mod_revision)
                    && options.resource_version.is_none()
                    && options.uid.as_deref().is_none_or(|uid| pod.metadata().uid() == uid);
                match outcome {
                    Err(status) if status.reason == StatusReason::Conflict && may_retry => {
                        conflict_at = Some(entry.mod_revision);
                    }
                    outcome => return outcome,
                }
            }
            _ => {
                let revision = entry.mod_revision;
                return evict_by_budget(api, context, name, options, &snapshot, &pod, revision)
                    .await;
            }
        }
    }
}

/// The options with the revision of the pod that was read as precondition.
fn pinned(options: &DeleteOptions, revision: u64) -> DeleteOptions {
    let version = options.resource_version.clone().unwrap_or_else(|| revision.to_string());
    DeleteOptions { resource_version: Some(version), ..options.clone() }
}

/// Evicts a pod that budgets count, if its budget allows that. It was read at `revision`.
async fn evict_by_budget(
    api: &Api,
    context: &Context,
    name: &str,
    options: &DeleteOptions,
    snapshot: &Snapshot,
    pod: &Pod,
    revision: u64,
) -> Result<Deleted, Status> {
    let budgets = budgets(snapshot, context, pod)?;
    let budget = match &budgets[..] {
        [] => return delete_pod(api, context, name, options).await,
        [budget] => budget,
        _ => {
            let message = "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.";
            return Err(Status::unknown(message));
        }
    };

    let budget_name = budget.metadata().name();
    if !is_healthy(snapshot, pod)? && allows_unready(budget) {
        // It takes nothing from the budget, at the revision at which it is not healthy.
        return match delete_pod(api, context, name, &pinned(options, revision)).await {
            Err(status)
                if status.reason == StatusReason::Conflict
                    && options.resource_version.is_none() =>
            {
                Err(being_processed(budget_name))
            }
            outcome => outcome,
        };
    }

    // Charge the budget, in the server's own name.
    let own = Context {
        kind: &POD_DISRUPTION_BUDGET,
        identity: Identity::api_server(),
        ..context.clone()
    };
    // A pod that is newer than its entry counts as a successor of the same name, and this master's
    // clock may be behind.
    let since_us = api.now_us().max(pod.metadata().creation_timestamp().us().unwrap_or(i64::MIN));
    let make = |budget: &Value| {
        with_disruption(PodDisruptionBudget::of(budget), name, since_us).map(View::into_json)
    };
    update::run(api, &own, budget_name, Change::new("status", &make)).await?;

    delete_pod(api, context, name, options).await
}

/// Whether budgets count a pod as healthy. An eviction must agree with them, or it is charged for a
/// pod that the budget has already lost.
fn is_healthy(snapshot: &Snapshot, pod: &Pod) -> Result<bool, Status> {
    let is_ready = pod.status().conditions().is_true("Ready");
    // In a cluster without any Node, such as envtest's, tests invent the nodes of their pods and
    // the status of their budgets. They expect kube-apiserver's answer.
    if snapshot.range(NODE.key_prefix().as_bytes(), None).next().is_none() {
        return Ok(is_ready);
    }

    let node_name = pod.spec().node_name();
    let entry = snapshot.get(NODE.key("", node_name).as_bytes());
    let node = entry.map(|entry| codec::decode(&NODE, entry)).transpose()?;
    Ok(serving::serves(is_ready, node_name, node.as_ref().map(Node::of)))
}

/// The budgets that select a pod.
fn budgets(
    snapshot: &Snapshot,
    context: &Context,
    pod: &Pod,
) -> Result<Vec<PodDisruptionBudget>, Status> {
    let kind = &POD_DISRUPTION_BUDGET;
    let prefix = Context { kind, ..context.clone() }.prefix();
    let mut all = Vec::new();
    for entry in snapshot.range(prefix.as_bytes(), None) {
        let budget = PodDisruptionBudget::from_json(codec::decode(kind, entry)?);
        if Selector::from_object(budget.spec().selector().json())
            .matches_json(pod.metadata().labels().json())
        {
            all.push(budget);
        }
    }
    Ok(all)
}

/// Whether pods that are not ready may be evicted without being counted
/// (`unhealthyPodEvictionPolicy`).
fn allows_unready(budget: &PodDisruptionBudget) -> bool {
    let (healthy, wanted) = health(budget);
    budget.spec().unhealthy_pod_eviction_policy()
        == Some(UnhealthyPodEvictionPolicyType::AlwaysAllow)
        || (healthy >= wanted && wanted > 0)
}

/// The healthy pods that a budget has, and those that it needs.
fn health(budget: &PodDisruptionBudget) -> (i64, i64) {
    (budget.status().current_healthy().unwrap_or(0), budget.status().desired_healthy().unwrap_or(0))
}

/// The budget with the pod among its disrupted ones, and one allowed disruption fewer.
fn with_disruption(
    budget: &PodDisruptionBudget,
    pod: &str,
    now_us: i64,
) -> Result<PodDisruptionBudget, Status> {
    let name = budget.metadata().name();
    let status = budget.status();
    if status.observed_generation().unwrap_or(0) < budget.metadata().generation().unwrap_or(0) {
        return Err(being_processed(name));
    }
    let allowed = status.disruptions_allowed().unwrap_or(0);
    if allowed <= 0 {
        return Err(exhausted(budget, name));
    }
    if planted!(EvictionNotCharged) {
        return Ok(budget.clone());
    }
    if status.disrupted_pods().len() > DISRUPTED_MAX {
        let why = "DisruptedPods map too big - too many evictions not confirmed by PDB controller";
        let message = format!(
            "The disruption budget {name} does not allow evicting pods currently: too many pending evictions not confirmed by PDB controller"
        );
        return Err(Status::forbidden(&POD_DISRUPTION_BUDGET, name, why).cause(CAUSE, &message, ""));
    }

    let mut new = budget.clone();
    fill!(new, status: {
        disrupted_pods: { pod => Time::at(now_us) },
        disruptions_allowed: allowed - 1
    });
    let conditions =
        new.status_mut().get_mut(PodDisruptionBudgetStatus::CONDITIONS).into_iter().flatten();
    let was_last = allowed == 1;
    for condition in conditions {
        if was_last && condition.type_() == ALLOWED {
            fill!(condition, status: ConditionStatus::False, reason: "InsufficientPods");
            condition.stamp_transition(None, now_us);
        }
    }
    Ok(new)
}

/// 429: the controller has not processed the budget's newest generation.
fn being_processed(budget: &str) -> Status {
    let message = format!("The disruption budget {budget} is still being processed by the server.");
    Status::too_many_requests(REFUSED, Some(AGAIN_AFTER_S)).cause(CAUSE, &message, "")
}

/// 429: the budget allows no disruption.
fn exhausted(budget: &PodDisruptionBudget, name: &str) -> Status {
    let is_explained = |condition: &&Condition| {
        condition.status() == Some(ConditionStatus::False) && !condition.message().is_empty()
    };
    let condition = budget.status().conditions().condition(ALLOWED).filter(is_explained);
    let (healthy, wanted) = health(budget);
    let message = match condition.map(|condition| (condition.reason(), condition.message())) {
        Some(("SyncFailed", why)) => {
            format!(
                "The disruption budget {name} does not allow evicting pods currently because it failed sync: {why}"
            )
        }
        _ if healthy <= wanted => {
            format!(
                "The disruption budget {name} needs {wanted} healthy pods and has {healthy} currently"
            )
        }
        Some((reason, why)) => {
            format!(
                "The disruption budget {name} does not allow evicting pods currently ({reason}): {why}"
            )
        }
        None => format!("The disruption budget {name} does not allow evicting pods currently"),
    };
    Status::too_many_requests(REFUSED, None).cause(CAUSE, &message, "")
}

/// Gives the pod the condition `DisruptionTarget`, and then deletes it.
async fn delete_pod(
    api: &Api,
    context: &Context,
    name: &str,
    options: &DeleteOptions,
) -> Result<Deleted, Status> {
    let mut options = options.clone();
    if !context.dry_run {
        let now_us = api.now_us();
        let make = |old: &Value| {
            delete::check_preconditions(context, name, old, &options)?;
            Ok(with_disruption_target(Pod::of(old), now_us).into_json())
        };
        // The request id belongs to the deletion.
        let context = &Context { identified: None, ..context.clone() };
        let revision =
            update::run(api, context, name, Change::new("status", &make)).await?.revision;
        // This write has changed the revision that the client's precondition names.
        options.resource_version = options.resource_version.map(|_| revision.to_string());
    }
    delete::run(api, context, name, &options).await.map(|(deleted, _)| deleted)
}

/// The pod with the condition `DisruptionTarget`.
fn with_disruption_target(pod: &Pod, now_us: i64) -> Pod {
    let target = typed!(PodCondition {
        type: "DisruptionTarget",
        status: ConditionStatus::True,
        reason: "EvictionByEvictionAPI",
        message: "Eviction API: evicting",
        last_probe_time: null,
    });
    let mut new = pod.clone();
    let conditions = new.status_mut().conditions_mut();
    conditions.remove_condition(target.type_());
    conditions.push(pod.status().conditions().successor(target, now_us));
    new
}
