//! PUT, and the update of an existing object that patches and subresources share.

use std::sync::Arc;

use api_json::{Map, Value};
use api_kinds::apiextensions::STORAGE_MIGRATOR;
use api_kinds::registry::partial_update;
use api_kinds::{Causes, Kind, meta};
use api_schema::apply::{Writer, track_update};
use api_schema::{Schema, fill_zero_values};
use axum::response::Response;
use http::StatusCode;
use raft_state::{Action, Entry, Expect, Refusal};

use super::decode;
use super::delete::has_no_finalizers;
use crate::admission::{self, Request};
use crate::request::{Context, RequestBody, allowance};
use crate::response::table::Form;
use crate::response::{json, warning};
use crate::storage::cached_forms;
use crate::storage::codec::{self, EncodedObject};
use crate::storage::retry::{self, AnswerBasis};
use crate::storage::write::{WriteError, Written, metadata, propose};
use crate::{Api, Status, custom, service_allocator};

/// An update, as a function from the old object to the new one.
pub(crate) struct Change<'a> {
    /// Empty, or the subresource that is written.
    pub(crate) subresource: &'a str,
    /// The new object from the old one. It may name a `resourceVersion` that the old one must have.
    pub(crate) make: &'a (dyn Fn(&Value) -> Result<Value, Status> + Send + Sync),
    /// Whether `make` has written managedFields itself (apply).
    pub(crate) tracked: bool,
    /// Whether a client patches the object. Another uid is an invalid change then, and a failed precondition in all other updates,
    /// as in Kubernetes.
    pub(crate) is_patch: bool,
}

pub(crate) async fn serve(
    api: &Api,
    context: &Context,
    name: &str,
    incoming: &RequestBody,
    form: Form,
) -> Result<Response, Status> {
    let (object, mut warnings) = decode::sent_object(context, incoming)?;
    let mut written = replace(api, context, name, "", object).await?;
    warnings.append(&mut written.warnings);
    let code = if written.created { StatusCode::CREATED } else { StatusCode::OK };
    Ok(json(code, form.one(context, written.bytes, api.now_us())?, &warnings))
}

/// Replaces an object, or one of its subresources, by a whole new one.
pub(crate) async fn replace(
    api: &Api,
    context: &Context,
    name: &str,
    subresource: &str,
    object: Value,
) -> Result<Written, Status> {
    let kind = context.kind;
    check_name_and_namespace(context, name, &object)?;
    let pinned = object["metadata"]["resourceVersion"].as_str().is_some_and(|v| !v.is_empty() && v != "0");
    // A missing object is not found, or created, whatever its resourceVersion.
    let make = |_: &Value| {
        if pinned || kind.strategy.unconditional_update { Ok(object.clone()) } else { Err(unversioned(kind, name)) }
    };
    let creates = kind.strategy.create_on_update && subresource.is_empty();
    match try_run(api, context, name, Change { subresource, make: &make, tracked: false, is_patch: false }).await {
        Err(WriteError::Refused(Refusal::NotFound)) if creates => {
            crate::authorization::check_creation(api, context, name).await?;
            super::create::run(api, context, object).await
        }
        other => other.map_err(|error| error.status(kind, name)),
    }
}

fn unversioned(kind: &Kind, name: &str) -> Status {
    let cause = api_kinds::Cause {
        reason: api_kinds::Reason::Invalid,
        field: "metadata.resourceVersion".to_owned(),
        message: "Invalid value: 0: must be specified for an update".to_owned(),
    };
    // Kubernetes names the resource here, not the kind.
    Status::invalid_virtual(kind.group, kind.plural, name, &vec![cause])
}

/// Updates an object. An update that names no revision is repeated when the object has changed meanwhile.
pub(crate) async fn run(api: &Api, context: &Context, name: &str, change: Change<'_>) -> Result<Written, Status> {
    try_run(api, context, name, change).await.map_err(|error| error.status(context.kind, name))
}

/// As [`run`], for callers that create an object that does not exist.
pub(super) async fn try_run(
    api: &Api,
    context: &Context,
    name: &str,
    change: Change<'_>,
) -> Result<Written, WriteError> {
    retry::on_conflict(api, context, name, |entry| try_update(api, context, name, entry, &change)).await
}

async fn try_update(
    api: &Api,
    context: &Context,
    name: &str,
    entry: Arc<Entry>,
    change: &Change<'_>,
) -> Result<(Written, AnswerBasis), WriteError> {
    let (kind, ty) = (context.kind, context.object_type());
    let served = custom::served(api, context, &entry).await.map_err(WriteError::OnSnapshot)?;
    let old = codec::decode(kind, &served).map_err(WriteError::OnSnapshot)?;
    let _held = allowance::share_of(&old).map_err(WriteError::Final)?;
    let mut new = (change.make)(&old).map_err(WriteError::OnSnapshot)?;
    check_preconditions(context, name, &old, &new, change.is_patch).map_err(WriteError::OnSnapshot)?;
    let patched_uid =
        new["metadata"]["uid"].as_str().filter(|uid| change.is_patch && !uid.is_empty()).map(str::to_owned);
    carry_metadata(&old, &mut new);
    if let Some(uid) = patched_uid {
        // Validation refuses it with everything else that is wrong.
        new["metadata"]["uid"] = uid.into();
    }
    let strategy = &kind.strategy;
    ty.default(&mut new);
    let request = Request::update(context, name, change.subresource, &old);
    let mut warnings = admission::mutate(api, &request, &mut new).await.map_err(WriteError::OnSnapshot)?;
    if change.subresource != "status" {
        ty.default(&mut new);
    }
    match change.subresource {
        "" | "scale" => (strategy.prepare_update)(&mut new, &old),
        "status" => (strategy.prepare_status)(&mut new, &old),
        other => partial_update(other).iter().for_each(|rules| (rules.prepare)(&mut new, &old)),
    }
    let schema = ty.schema().map_err(WriteError::OnSnapshot)?;
    // Before validation, which need not see the managedFields that clients send.
    match kind.builtin_name() {
        _ if change.tracked => {}
        // These change often, and nobody applies them.
        "Event" | "Lease" => drop(metadata(&mut new).remove("managedFields")),
        _ => track_managed_fields(api, context, schema, change.subresource, &old, &mut new),
    }
    let mut causes = validate(context, change.subresource, &new, &old);
    causes.extend(ty.validate_by_schema(&new, Some(&old), &mut warnings));
    if !causes.is_empty() {
        return Err(WriteError::OnSnapshot(Status::invalid(kind, name, &causes)));
    }
    warnings.extend(warning::of(context, change.subresource, &new, Some(&old)));
    warnings.extend(admission::validate(api, &request, &new).await.map_err(WriteError::OnSnapshot)?);
    let allocations = match change.subresource {
        "" => service_allocator::allocate(api, context, &mut new, Some(&old)).await.map_err(WriteError::OnSnapshot)?,
        _ => service_allocator::Allocations::default(),
    };
    fill_zero_values(schema, &mut new);
    let encoded = custom::encode(api, context, &new, None).await.map_err(WriteError::OnSnapshot)?;
    let unchanged = is_unchanged(context, &entry, &encoded, &new, &old);
    if unchanged || context.dry_run {
        allocations.release(api, context).await;
        let bytes = if unchanged { cached_forms::json(kind, &served) } else { encoded.at(entry.mod_revision) };
        return Ok((Written { bytes, revision: entry.mod_revision, created: false, warnings }, AnswerBasis::Snapshot));
    }
    let expect = Expect::At(entry.mod_revision);
    let outcome = if completes_deletion(kind, &new) {
        propose(api, context, context.key(name), expect, Action::Delete).await
    } else {
        admission::put(api, &request, &new, expect, &encoded).await
    };
    match outcome {
        Ok(revision) => {
            service_allocator::release_unused(api, context, Some(&old), Some(&new)).await;
            Ok((Written { bytes: encoded.at(revision), revision, created: false, warnings }, AnswerBasis::Committed))
        }
        Err(failure) => {
            if !matches!(failure, WriteError::Final(_)) {
                allocations.release(api, context).await;
            }
            Err(failure)
        }
    }
}

/// Records the writer as the manager of the fields that change.
fn track_managed_fields(
    api: &Api,
    context: &Context,
    schema: Schema<'_>,
    subresource: &str,
    old: &Value,
    new: &mut Value,
) {
    let api_version = context.kind.api_version();
    let writer = Writer {
        manager: &context.manager,
        api_version: &api_version,
        subresource,
        now_us: api.now_us(),
        reset: context.object_type().resets(subresource),
    };
    track_update(schema, Some(old), new, &writer);
}

/// Validation of an update, by subresource.
fn validate(context: &Context, subresource: &str, new: &Value, old: &Value) -> Causes {
    let strategy = &context.kind.strategy;
    let mut causes: Causes = meta::validate(context.kind, new);
    causes.extend(meta::validate_update(new, old));
    match subresource {
        _ if context.trusted => {}
        "" | "scale" => {
            causes.extend((strategy.validate)(new));
            causes.extend((strategy.validate_update)(new, old));
        }
        "status" => causes.extend((strategy.validate_status)(new, old)),
        other => causes.extend(partial_update(other).iter().flat_map(|rules| (rules.validate)(new, old))),
    }
    causes
}

/// Whether an update needs no write. One that changes no field still stores a custom object anew that is in an earlier version
/// or of an earlier schema, and a migration encrypts a Secret with the current key.
fn is_unchanged(context: &Context, entry: &Entry, encoded: &EncodedObject, new: &Value, old: &Value) -> bool {
    if context.kind.sealed && context.manager == STORAGE_MIGRATOR {
        return false;
    }
    let parsed = |json: &[u8]| api_json::from_slice::<Value>(json).ok();
    let is_current =
        || !context.kind.is_custom() || parsed(&entry.value) == parsed(&encoded.stored_at(entry.mod_revision));
    // Another order of fields is no change. Comparing the bytes first is cheap, and most writes without a change have the same.
    entry.same_as(&encoded.json) || (differs_only_in_version(new, old) && is_current())
}

/// Whether two objects are equal but for their resourceVersion. Kind and apiVersion may be missing.
fn differs_only_in_version(new: &Value, old: &Value) -> bool {
    let same = |new: &Value, old: &Value, but: &[&str]| {
        let (Value::Object(new), Value::Object(old)) = (new, old) else { return false };
        let counted = |fields: &Map| fields.keys().filter(|name| !but.contains(&name.as_str())).count();
        let mut fields = new.iter().filter(|(name, _)| !but.contains(&name.as_str()));
        counted(new) == counted(old) && fields.all(|(name, value)| old.get(name) == Some(value))
    };
    same(new, old, &["kind", "apiVersion", "metadata"])
        && same(&new["metadata"], &old["metadata"], &["resourceVersion"])
}

/// Whether an object is being deleted and this update removes its last finalizer: then it is deleted.
fn completes_deletion(kind: &Kind, object: &Value) -> bool {
    let metadata = &object["metadata"];
    metadata["deletionTimestamp"].is_string()
        && has_no_finalizers(kind, object)
        && metadata["deletionGracePeriodSeconds"].as_i64().unwrap_or(0) == 0
}

fn check_preconditions(context: &Context, name: &str, old: &Value, new: &Value, is_patch: bool) -> Result<(), Status> {
    let (new, old) = (&new["metadata"], &old["metadata"]);
    if let Some(uid) = new["uid"].as_str().filter(|uid| !uid.is_empty() && !is_patch)
        && old["uid"] != uid
    {
        let why = format!(
            "Precondition failed: UID in precondition: {uid}, UID in object meta: {}",
            old["uid"].as_str().unwrap_or_default()
        );
        return Err(Status::conflict(context.kind, name, &why));
    }
    match new["resourceVersion"].as_str() {
        Some(version) if !version.is_empty() && version != "0" && old["resourceVersion"] != version => {
            Err(Status::modified(context.kind, name))
        }
        _ => Ok(()),
    }
}

/// Refuses an object with another name or namespace than its path.
pub(crate) fn check_name_and_namespace(context: &Context, name: &str, object: &Value) -> Result<(), Status> {
    let given = |field: &str| object["metadata"][field].as_str().unwrap_or_default();
    match given("name") {
        "" => {
            return Err(Status::bad_request(format!(
                "the name of the object ({name} based on URL) was undeterminable: name must be provided"
            )));
        }
        other if other != name => {
            return Err(Status::bad_request(format!(
                "the name of the object ({other}) does not match the name on the URL ({name})"
            )));
        }
        _ => {}
    }
    let namespace = given("namespace");
    if context.kind.namespaced() && !namespace.is_empty() && namespace != context.namespace {
        return Err(Status::bad_request(
            "the namespace of the provided object does not match the namespace sent on the request",
        ));
    }
    Ok(())
}

/// Metadata that only the server writes stays as it was.
fn carry_metadata(old: &Value, new: &mut Value) {
    let metadata = metadata(new);
    metadata.remove("selfLink");
    for field in [
        "name",
        "namespace",
        "uid",
        "creationTimestamp",
        "generation",
        "generateName",
        "deletionTimestamp",
        "deletionGracePeriodSeconds",
    ] {
        match old["metadata"].get(field) {
            Some(value) => drop(metadata.insert(field.to_owned(), value.clone())),
            None => drop(metadata.remove(field)),
        }
    }
}
