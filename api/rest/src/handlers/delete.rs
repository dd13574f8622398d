//! DELETE of one object: at once, or by a deletionTimestamp when finalizers or a grace period delay
//! it.

use std::sync::Arc;

use api_json::{Value, json};
use api_kinds::Kind;
use api_kinds::apiextensions::{CUSTOM_RESOURCE_DEFINITION, begin_deletion};
use api_kinds::core::namespace::NAMESPACE;
use api_kinds::pod::POD;
use api_kinds::time::{self, rfc3339};
use api_types::View as _;
use api_types::core::Pod;
use axum::response::Response;
use http::StatusCode;
use raft_state::{Action, Entry, Expect, Refusal, Revision};

pub(crate) use super::delete_options::{DeleteOptions, Propagation};
use crate::admission::{self, Request};
use crate::request::{Context, Query, RequestBody};
use crate::response::json as respond;
use crate::storage::codec;
use crate::storage::retry::{self, AnswerBasis};
use crate::storage::write::{WriteError, metadata, propose, put_terminating};
use crate::{Api, Status, custom, service_allocator};

/// The deletion timestamp is at most this far ahead: the 292 years that a duration has in
/// Kubernetes.
const GRACE_MAX_S: i64 = i64::MAX / 1_000_000_000;

/// The result of a delete.
pub(crate) enum Deleted {
    /// The object is removed.
    Gone(Value),
    /// The object stays, with a deletionTimestamp. Holds its JSON.
    Marked(bytes::Bytes),
}

impl Deleted {
    /// The resourceVersion of the removal, or of the object that stays.
    pub(crate) fn resource_version(self) -> Result<String, Status> {
        let object = match self {
            Self::Gone(object) => object,
            Self::Marked(bytes) => api_json::from_slice(&bytes).map_err(Status::internal)?,
        };
        Ok(object["metadata"]["resourceVersion"].as_str().unwrap_or_default().to_owned())
    }
}

pub(crate) async fn serve(
    api: &Api,
    context: &Context,
    name: &str,
    query: &Query,
    incoming: &RequestBody,
) -> Result<Response, Status> {
    let options = DeleteOptions::read(incoming, query)?;
    let (deleted, mut warnings) = run(api, context, name, &options).await?;
    warnings.extend(self::warnings(context.kind, &options));
    Ok(response(context, name, deleted, &warnings))
}

pub(crate) fn response(
    context: &Context,
    name: &str,
    deleted: Deleted,
    warnings: &[String],
) -> Response {
    match deleted {
        Deleted::Marked(bytes) => respond(StatusCode::OK, bytes, warnings),
        Deleted::Gone(object) if context.kind.returns_deleted => {
            respond(StatusCode::OK, object.to_string(), warnings)
        }
        Deleted::Gone(object) => {
            let kind = context.kind;
            let mut details =
                json!({"name": name, "kind": kind.plural, "uid": object["metadata"]["uid"]});
            if !kind.group.is_empty() {
                details["group"] = kind.group.into();
            }
            let status = json!({
                "kind": "Status",
                "apiVersion": "v1",
                "metadata": {"resourceVersion": object["metadata"]["resourceVersion"]},
                "status": "Success",
                "details": details,
            });
            respond(StatusCode::OK, status.to_string(), warnings)
        }
    }
}

/// The warning for a deletion of Jobs without a propagation policy.
pub(super) fn warnings(kind: &Kind, options: &DeleteOptions) -> Vec<String> {
    const JOBS: &str = "child pods are preserved by default when jobs are deleted; set propagationPolicy=Background to remove them or set propagationPolicy=Orphan to suppress this warning";
    let orphans_by_default = kind.builtin_name() == "Job"
        && kind.strategy.orphans_dependents
        && options.propagation.is_none();
    if orphans_by_default { vec![JOBS.to_owned()] } else { Vec::new() }
}

/// Deletes the object that a request names. Returns the warnings of admission too.
pub(crate) async fn run(
    api: &Api,
    context: &Context,
    name: &str,
    options: &DeleteOptions,
) -> Result<(Deleted, Vec<String>), Status> {
    match (context.kind.strategy.delete_refusal)(name) {
        Some(why) => Err(Status::forbidden(context.kind, name, why)),
        None => delete(api, context, name, options).await,
    }
}

/// Deletes an object, also one that [`run`] refuses: in Kubernetes a delete of a collection
/// includes it.
pub(super) async fn delete(
    api: &Api,
    context: &Context,
    name: &str,
    options: &DeleteOptions,
) -> Result<(Deleted, Vec<String>), Status> {
    let context = &Context { dry_run: context.dry_run || options.dry_run, ..context.clone() };
    let is_pinned = options.resource_version.is_some();
    let deleted = retry::on_conflict(api, context, name, is_pinned, |entry| {
        try_delete(api, context, name, entry, options)
    })
    .await;
    deleted.map_err(|error| error.status(context.kind, name))
}

async fn try_delete(
    api: &Api,
    context: &Context,
    name: &str,
    entry: Arc<Entry>,
    options: &DeleteOptions,
) -> Result<((Deleted, Vec<String>), AnswerBasis), WriteError> {
    let kind = context.kind;
    let entry = custom::served(api, context, &entry).await.map_err(WriteError::OnSnapshot)?;
    let old = codec::decode(kind, &entry).map_err(WriteError::OnSnapshot)?;
    check_preconditions(context, name, &old, options).map_err(WriteError::OnSnapshot)?;

    let sent = options.to_json();
    let warnings =
        admission::review(api, &Request::delete(context, name, &old, &sent), Value::Null)
            .await
            .map_err(WriteError::OnSnapshot)?;
    let (deleted, basis) =
        remove_or_mark(api, context, name, old, entry.mod_revision, options).await?;
    Ok(((deleted, warnings), basis))
}

/// Removes an object, or marks it as terminating if a grace period or a finalizer keeps it.
async fn remove_or_mark(
    api: &Api,
    context: &Context,
    name: &str,
    old: Value,
    revision: Revision,
    options: &DeleteOptions,
) -> Result<(Deleted, AnswerBasis), WriteError> {
    let kind = context.kind;
    let grace_s = grace_s(context, &old, options);
    let was_terminating = old["metadata"]["deletionTimestamp"].is_string();
    let mut marked = old.clone();
    set_propagation(kind, &mut marked, options);
    if was_terminating {
        shorten_grace_period(&mut marked, grace_s, api.now_us());
    } else {
        mark_terminating(kind, &mut marked, grace_s, api.now_us());
    }

    if grace_s > 0 || !has_no_finalizers(kind, &marked) {
        if marked == old {
            return Ok((Deleted::Marked(old.to_string().into()), AnswerBasis::Snapshot));
        }
        let encoded =
            custom::encode(api, context, &marked, None).await.map_err(WriteError::OnSnapshot)?;
        if context.dry_run {
            return Ok((Deleted::Marked(encoded.at(revision)), AnswerBasis::Snapshot));
        }
        let revision = put_terminating(api, context, name, Expect::At(revision), &encoded).await?;
        return Ok((Deleted::Marked(encoded.at(revision)), AnswerBasis::Committed));
    }

    let marked = (!was_terminating && kind.is(&POD)).then_some(marked);
    if context.dry_run {
        return Ok((Deleted::Gone(marked.unwrap_or(old)), AnswerBasis::Snapshot));
    }
    let gone = remove(api, context, name, old, revision, marked).await?;
    service_allocator::release_unused(api, context, Some(&gone), None).await;
    Ok((Deleted::Gone(gone), AnswerBasis::Committed))
}

/// Removes an object that is still at `revision`, and returns its last state. `marked` is stored
/// before that.
async fn remove(
    api: &Api,
    context: &Context,
    name: &str,
    old: Value,
    revision: Revision,
    marked: Option<Value>,
) -> Result<Value, WriteError> {
    let remove_at =
        |revision| propose(api, context, context.key(name), Expect::At(revision), Action::Delete);
    let at_revision = |mut object: Value, revision: Revision| {
        object["metadata"]["resourceVersion"] = revision.to_string().into();
        object
    };

    if let Some(marked) = marked
        && let Some(marked_at) = Box::pin(write_mark(api, context, name, &marked, revision)).await?
    {
        let removed_at = match remove_at(marked_at).await {
            // Any other write to the marked pod has removed it.
            Err(WriteError::Refused(Refusal::NotFound | Refusal::Conflict { .. })) => marked_at,
            removed => removed?,
        };
        return Ok(at_revision(marked, removed_at));
    }
    Ok(at_revision(old, remove_at(revision).await?))
}

/// Stores a pod as terminating just before its removal, because other controllers wait for that
/// state. Returns `None` if the store has no room for the write: a full store must still accept the
/// deletion.
async fn write_mark(
    api: &Api,
    context: &Context,
    name: &str,
    marked: &Value,
    revision: Revision,
) -> Result<Option<Revision>, WriteError> {
    // A transaction would be refused as a whole.
    if context.staging.is_some() && api.store.status().borrow().refusal.is_some() {
        return Ok(None);
    }
    let Ok(encoded) = custom::encode(api, context, marked, None).await else { return Ok(None) };
    match put_terminating(api, context, name, Expect::At(revision), &encoded).await {
        Ok(revision) => Ok(Some(revision)),
        Err(error @ WriteError::Refused(Refusal::NotFound | Refusal::Conflict { .. })) => {
            Err(error)
        }
        Err(WriteError::Final(status)) if status.write.is_some() => Err(WriteError::Final(status)),
        // Nothing was written. The removal fails too, unless the cause was a lack of room.
        Err(_) => Ok(None),
    }
}

/// Begins the deletion of an object. Namespaces and definitions get no grace period and keep their
/// generation.
fn mark_terminating(kind: &Kind, object: &mut Value, grace_s: i64, now_us: i64) {
    if kind.is(&NAMESPACE) {
        object["status"]["phase"] = "Terminating".into();
    } else if kind.is(&CUSTOM_RESOURCE_DEFINITION) {
        begin_deletion(object, now_us);
    } else {
        if let Some(generation) = object["metadata"]["generation"].as_i64() {
            object["metadata"]["generation"] = generation.saturating_add(1).into();
        }
        return set_grace_period(object, grace_s, now_us);
    }
    object["metadata"]["deletionTimestamp"] = rfc3339(now_us).into();
}

fn set_grace_period(object: &mut Value, grace_s: i64, now_us: i64) {
    object["metadata"]["deletionTimestamp"] =
        rfc3339(now_us + grace_s.clamp(0, GRACE_MAX_S) * 1_000_000).into();
    object["metadata"]["deletionGracePeriodSeconds"] = grace_s.into();
}

/// A shorter grace period counts from the first deletion. One that has passed becomes 1 s, so that
/// the node still stops the pod.
fn shorten_grace_period(object: &mut Value, grace_s: i64, now_us: i64) {
    let Some(current_s) = object["metadata"]["deletionGracePeriodSeconds"].as_i64() else { return };
    if grace_s >= current_s {
        return;
    }

    let deadline_us =
        object["metadata"]["deletionTimestamp"].as_str().and_then(time::parse).unwrap_or(now_us);
    let deadline_us =
        deadline_us - (current_s.clamp(0, GRACE_MAX_S) - grace_s.clamp(0, GRACE_MAX_S)) * 1_000_000;
    let grace_s = if deadline_us < now_us { grace_s.min(1) } else { grace_s };
    object["metadata"]["deletionTimestamp"] = rfc3339(deadline_us.max(now_us)).into();
    object["metadata"]["deletionGracePeriodSeconds"] = grace_s.into();
}

/// Refuses an object that does not meet the preconditions of the options.
pub(crate) fn check_preconditions(
    context: &Context,
    name: &str,
    old: &Value,
    options: &DeleteOptions,
) -> Result<(), Status> {
    let preconditions = [
        ("UID", &options.uid, "uid", "deleted and then recreated"),
        ("ResourceVersion", &options.resource_version, "resourceVersion", "modified"),
    ];
    for (what, wanted, field, happened) in preconditions {
        let found = &old["metadata"][field];
        if let Some(wanted) = wanted
            && found != wanted.as_str()
        {
            let found = found.as_str().unwrap_or_default();
            let why = format!(
                "the {what} in the precondition ({wanted}) does not match the {what} in record \
                 ({found}). The object might have been {happened}"
            );
            return Err(Status::precondition(context.kind, name, &why));
        }
    }
    Ok(())
}

/// The grace period in seconds; 0 for pods that run on no node.
fn grace_s(context: &Context, old: &Value, options: &DeleteOptions) -> i64 {
    let Some(default) = (context.kind.strategy.grace_period_s)(old) else { return 0 };
    let unbound = old["spec"]["nodeName"].as_str().unwrap_or_default().is_empty();
    if unbound || Pod::of(old).status().is_finished() {
        return 0;
    }

    // The grace period of a pod that is being deleted can only be shortened.
    let metadata = &old["metadata"];
    let is_terminating = metadata["deletionTimestamp"].is_string();
    let left = if is_terminating { metadata["deletionGracePeriodSeconds"].as_i64() } else { None };
    let asked = options.grace_period_s.or(left).unwrap_or(default);
    let asked = if asked < 0 { 1 } else { asked };
    left.map_or(asked, |left| asked.min(left))
}

/// Sets the garbage collector's finalizer for the propagation policy. Without a policy an existing
/// finalizer stays, and otherwise the default of the kind applies.
fn set_propagation(kind: &Kind, object: &mut Value, options: &DeleteOptions) {
    // The garbage collector ignores Events, so it would never remove its finalizer.
    if kind.builtin_name() == "Event" {
        return;
    }

    let metadata = metadata(object);
    let mut finalizers: Vec<Value> =
        metadata.get("finalizers").and_then(Value::as_array).cloned().unwrap_or_default();
    let is_policy =
        |finalizer: &Value| *finalizer == "orphan" || *finalizer == "foregroundDeletion";
    // A deletion in progress keeps its policy.
    let is_undecided =
        !metadata.contains_key("deletionTimestamp") && !finalizers.iter().any(is_policy);
    let default =
        || (is_undecided && kind.strategy.orphans_dependents).then_some(Propagation::Orphan);
    let Some(policy) = options.propagation.or_else(default) else { return };

    finalizers.retain(|finalizer| !is_policy(finalizer));
    match policy {
        Propagation::Orphan => finalizers.push("orphan".into()),
        Propagation::Foreground => finalizers.push("foregroundDeletion".into()),
        Propagation::Background => {}
    }
    if finalizers.is_empty() {
        metadata.remove("finalizers");
    } else {
        metadata.insert("finalizers".to_owned(), finalizers.into());
    }
}

/// Whether no finalizer keeps an object. A namespace has some in its spec too.
pub(super) fn has_no_finalizers(kind: &Kind, object: &Value) -> bool {
    let empty = |value: &Value| value.as_array().is_none_or(Vec::is_empty);
    empty(&object["metadata"]["finalizers"])
        && (!kind.is(&NAMESPACE) || empty(&object["spec"]["finalizers"]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shorter_grace_period_counts_from_the_first_deletion() {
        const SECOND_US: i64 = 1_000_000;
        // The first deletion asks for 100 s, and the second comes 40 s later.
        for (asked_s, grace_s, deadline_s) in
            [(200, 100, 100), (90, 90, 90), (10, 1, 40), (0, 0, 40)]
        {
            let mut pod = json!({"metadata": {}});
            set_grace_period(&mut pod, 100, 0);
            shorten_grace_period(&mut pod, asked_s, 40 * SECOND_US);
            let deadline = rfc3339(deadline_s * SECOND_US);
            assert_eq!(
                pod["metadata"],
                json!({"deletionTimestamp": deadline, "deletionGracePeriodSeconds": grace_s})
            );
        }
    }
}
