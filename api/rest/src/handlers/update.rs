//! PUT, and the update of an existing object that patches and subresources share.

use std::mem::take;
use std::sync::Arc;

use api_json::{Map, Value};
use api_kinds::apiextensions::STORAGE_MIGRATOR;
use api_kinds::core::namespace::validate_finalize;
use api_kinds::ratchet::new_causes;
use api_kinds::registry::partial_update;
use api_kinds::storage::volume;
use api_kinds::{Causes, Kind, autoscaling, meta};
use api_schema::apply::{Writer, has_same_managers, track_update_across};
use api_schema::fill_zero_values;
use axum::response::Response;
use http::StatusCode;
use raft_state::{Action, Entry, Expect, Refusal};

use super::decode;
use super::delete::has_no_finalizers;
use crate::admission::{self, Request};
use crate::custom::Versions;
use crate::request::{Context, RequestBody};
use crate::response::table::Form;
use crate::response::{json, warning};
use crate::storage::attribution::is_heartbeat;
use crate::storage::cached_forms;
use crate::storage::codec::{self, EncodedObject};
use crate::storage::retry::{self, AnswerBasis};
use crate::storage::write::{WriteError, Written, command, commit, metadata, propose};
use crate::{Api, Status, custom, service_allocator};

/// An update, as a function from the old object to the new one.
pub(crate) struct Change<'a> {
    /// Empty, or the subresource that is written.
    pub(crate) subresource: &'a str,
    /// The new object from the old one. It may name a `resourceVersion` that the old one must have.
    pub(crate) make: &'a (dyn Fn(&Value) -> Result<Value, Status> + Send + Sync),
    /// Whether `make` has written managedFields itself (apply).
    pub(crate) tracked: bool,
    /// Whether a client patches the object. Another uid is an invalid change then, and a failed
    /// precondition in all other updates, as in Kubernetes.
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
    let mut written = match replace(api, context, name, "", object).await {
        Ok(written) => written,
        Err(refusal) => return Err(refusal.with_warnings(warnings)),
    };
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
    let pinned =
        object["metadata"]["resourceVersion"].as_str().is_some_and(|v| !v.is_empty() && v != "0");
    // A missing object is not found, or created, whatever its resourceVersion.
    let make = |_: &Value| {
        if pinned || kind.strategy.unconditional_update {
            Ok(object.clone())
        } else {
            Err(unversioned(kind, name))
        }
    };
    let creates = kind.strategy.create_on_update && subresource.is_empty();
    let change = Change { subresource, make: &make, tracked: false, is_patch: false };
    match try_run(api, context, name, change, &Versions::of(context)).await {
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

/// Updates an object. An update that names no revision is repeated when the object has changed
/// meanwhile.
pub(crate) async fn run(
    api: &Api,
    context: &Context,
    name: &str,
    change: Change<'_>,
) -> Result<Written, Status> {
    try_run(api, context, name, change, &Versions::of(context))
        .await
        .map_err(|error| error.status(context.kind, name))
}

/// As [`run`], for callers that create an object that does not exist, or whose change converts by
/// `versions`.
pub(super) async fn try_run(
    api: &Api,
    context: &Context,
    name: &str,
    change: Change<'_>,
    versions: &Versions,
) -> Result<Written, WriteError> {
    let once = |entry| async {
        let mut warnings = Vec::new();
        let tried = try_update(api, context, name, entry, &change, versions, &mut warnings).await;
        tried.map_err(|failure| failure.with_warnings(warnings))
    };
    retry::on_conflict(api, context, name, once).await
}

/// On a failure, `warnings` has those that were found before it.
async fn try_update(
    api: &Api,
    context: &Context,
    name: &str,
    entry: Arc<Entry>,
    change: &Change<'_>,
    versions: &Versions,
    warnings: &mut Vec<String>,
) -> Result<(Written, AnswerBasis), WriteError> {
    let (kind, ty) = (context.kind, context.object_type());
    let served = custom::served(api, context, &entry).await.map_err(WriteError::OnSnapshot)?;
    let old = codec::decode(kind, &served).map_err(WriteError::OnSnapshot)?;
    let mut new = versions
        .run(api, || (change.make)(&old))
        .await
        .flatten()
        .map_err(WriteError::OnSnapshot)?;
    check_preconditions(context, name, &old, &new, change.is_patch)
        .map_err(WriteError::OnSnapshot)?;
    let patched_uid = new["metadata"]["uid"]
        .as_str()
        .filter(|uid| change.is_patch && !uid.is_empty())
        .map(str::to_owned);
    keep_system_metadata(&old, &mut new, change.subresource.is_empty() && !context.trusted);
    let duplicates = meta::deduplicate_owners(&mut new, change.is_patch);
    if let Some(uid) = patched_uid {
        // Validation refuses it with everything else that is wrong.
        new["metadata"]["uid"] = uid.into();
    }
    let (strategy, gates) = (&kind.strategy, &api.config.gates);
    strategy.default_enabled(&mut new, gates, |new| ty.default(new));
    let request = Request::update(context, name, change.subresource, &old);
    // No manager owns what webhooks and policies add. Without them the strategy comes first, so
    // that none owns what it resets.
    let tracks_early = !change.tracked && admission::may_mutate(api, &request);
    if tracks_early {
        track_managed_fields(api, &request, versions, &mut new)
            .await
            .map_err(WriteError::OnSnapshot)?;
    }
    *warnings = admission::mutate(api, &request, &mut new).await.map_err(WriteError::OnSnapshot)?;
    warnings.extend(duplicates.into_iter().chain(meta::deduplicate_owners(&mut new, true)));
    if change.subresource != "status" {
        strategy.default_enabled(&mut new, gates, |new| ty.default(new));
    }
    (strategy.drop_disabled)(&mut new, Some(&old), gates);
    match change.subresource {
        "" | "scale" => {
            strategy.prepare_enabled(&mut new, gates, |new| (strategy.prepare_update)(new, &old))
        }
        "status" => (strategy.prepare_status)(&mut new, &old),
        other => partial_update(other).iter().for_each(|rules| (rules.prepare)(&mut new, &old)),
    }
    if change.subresource.is_empty() && kind.is(&autoscaling::v1::HORIZONTAL_POD_AUTOSCALER) {
        let stored = codec::decode(kind.stored(), &served).map_err(WriteError::OnSnapshot)?;
        strategy
            .prepare_enabled(&mut new, gates, |new| autoscaling::v1::count_rewrite(new, &stored));
    }
    if change.subresource == "status" && kind.is(&volume::PERSISTENT_VOLUME) {
        volume::stamp_phase(&mut new, &old, api.now_us());
    }
    let schema = ty.schema().map_err(WriteError::OnSnapshot)?;
    // Before validation, which need not see the managedFields that clients send.
    if !change.tracked && !tracks_early {
        track_managed_fields(api, &request, versions, &mut new)
            .await
            .map_err(WriteError::OnSnapshot)?;
    }
    let causes = validate(api, context, change.subresource, &new, &old, warnings);
    admission::refuse_invalid(api, &request, &new, causes).await.map_err(WriteError::OnSnapshot)?;
    warnings.extend(warning::of(context, change.subresource, &new, Some(&old)));
    warnings
        .extend(admission::validate(api, &request, &new).await.map_err(WriteError::OnSnapshot)?);
    let allocations = match change.subresource {
        "" => service_allocator::allocate(api, context, &mut new, Some(&old))
            .await
            .map_err(WriteError::OnSnapshot)?,
        _ => service_allocator::Allocations::default(),
    };
    fill_zero_values(schema, &mut new);
    if change.tracked || tracks_early {
        keep_managers_if_unchanged(&old, &mut new);
    }
    let encoded = custom::encode(api, context, &new, None).await.map_err(WriteError::OnSnapshot)?;
    let unchanged = is_unchanged(api, context, &entry, &encoded, &new, &old);
    if unchanged || context.dry_run {
        allocations.release(api, context).await;
        let bytes = if unchanged {
            cached_forms::json(kind, &served)
        } else {
            encoded.at(entry.mod_revision)
        };
        let written = Written {
            bytes,
            revision: entry.mod_revision,
            created: false,
            warnings: take(warnings),
        };
        return Ok((written, AnswerBasis::Snapshot));
    }
    let expect = Expect::At(entry.mod_revision);
    let is_removed = completes_deletion(kind, &new);
    let outcome = if is_removed {
        propose(api, context, context.key(name), expect, Action::Delete).await
    } else if is_heartbeat(context, change.subresource, &new, &old) {
        let key = context.key(name);
        let put = Action::Put(encoded.payload(kind, key.as_bytes(), &*api.config.keyring));
        commit(&*api.store, api.as_heartbeat(command(context, key, expect, put)), context.deadline)
            .await
    } else {
        admission::put(api, &request, admission::demand(api, &request, &new), expect, &encoded)
            .await
    };
    match outcome {
        Ok(revision) => {
            service_allocator::release_unused(
                api,
                context,
                Some(&old),
                (!is_removed).then_some(&new),
            )
            .await;
            if is_removed {
                allocations.release(api, context).await;
            }
            let written = Written {
                bytes: encoded.at(revision),
                revision,
                created: false,
                warnings: take(warnings),
            };
            Ok((written, AnswerBasis::Committed))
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
async fn track_managed_fields(
    api: &Api,
    request: &Request<'_>,
    versions: &Versions,
    new: &mut Value,
) -> Result<(), Status> {
    let Request { context, subresource, old, .. } = *request;
    let (schema, api_version) = (context.object_type().schema()?, context.kind.api_version());
    let writer = Writer {
        manager: &context.manager,
        api_version: &api_version,
        subresource,
        now_us: api.now_us(),
        reset: context.object_type().resets(subresource),
    };
    if context.custom().is_none_or(|version| version.resource().webhook().is_none()) {
        track_update_across(versions, schema, old, new, &writer);
        return Ok(());
    }
    let tracked = versions.run(api, || {
        let mut tracked = new.clone();
        track_update_across(versions, schema, old, &mut tracked, &writer);
        tracked
    });
    match (tracked.await, old.and_then(|old| old["metadata"].get("managedFields"))) {
        (Ok(tracked), _) => *new = tracked,
        // As in Kubernetes, a webhook that is down does not stop updates in the storage version.
        (Err(_), Some(managers)) => new["metadata"]["managedFields"] = managers.clone(),
        (Err(_), None) => drop(metadata(new).remove("managedFields")),
    }
    Ok(())
}

/// Makes a write none whose only effect is on the times of managers. Defaults, admission and the
/// strategy may undo what looked like a change when the times were set: `stringData`, an empty map,
/// a list whose items have defaults.
fn keep_managers_if_unchanged(old: &Value, new: &mut Value) {
    if let Some(managers) = old["metadata"].get("managedFields")
        && differs_only_in(&["resourceVersion", "managedFields"], new, old)
        && has_same_managers(new, old)
    {
        new["metadata"]["managedFields"] = managers.clone();
    }
}

/// Validation of an update. What an earlier release stored is judged with today's defaults, and
/// keeps its faults.
fn validate(
    api: &Api,
    context: &Context,
    subresource: &str,
    new: &Value,
    old: &Value,
    warnings: &mut Vec<String>,
) -> Causes {
    let ty = context.object_type();
    let mut causes = validate_fields(api, context, subresource, new, old);
    // The status and other parts are written beside the stored spec, which has no new defaults
    // then.
    if !causes.is_empty() && matches!(subresource, "" | "scale") {
        let mut defaulted = old.clone();
        ty.default(&mut defaulted);
        causes = validate_fields(api, context, subresource, new, &defaulted);
    }
    causes.extend(if context.kind.is_custom() {
        // Schemas have their own ratcheting.
        let mut causes = ty.validate_by_schema(new, Some(old), warnings);
        if subresource == "status" {
            api_crd::name_from_status(&mut causes);
        }
        causes
    } else {
        new_causes(new, old, &mut |object| ty.validate_by_schema(object, Some(old), warnings))
    });
    if subresource.is_empty() {
        causes.extend(admission::validate_expressions(context.kind, new, Some(old)));
    }
    causes
}

/// The findings of the kind's own rules, by subresource.
fn validate_fields(
    api: &Api,
    context: &Context,
    subresource: &str,
    new: &Value,
    old: &Value,
) -> Causes {
    let strategy = &context.kind.strategy;
    let of_change = |check: fn(&Value, &Value) -> Causes| {
        new_causes(new, old, &mut |object| check(object, old))
    };
    let mut causes = new_causes(new, old, &mut |object| meta::validate(context.kind, object));
    causes.extend(meta::validate_update(new, old));
    match subresource {
        _ if context.trusted => {}
        "" | "scale" => {
            causes.extend(new_causes(new, old, &mut |object| (strategy.validate)(object)));
            causes.extend(of_change(strategy.validate_update));
            let gates = &api.config.gates;
            causes.extend(new_causes(new, old, &mut |object| {
                (strategy.validate_gated)(object, Some(old), gates)
            }));
        }
        "status" => causes.extend(of_change(strategy.validate_status)),
        "finalize" => causes.extend(of_change(validate_finalize)),
        other => {
            causes.extend(partial_update(other).iter().flat_map(|rules| of_change(rules.validate)))
        }
    }
    causes
}

/// Whether an update needs no write. One that changes no field still stores a custom object anew
/// that is in an earlier version or of an earlier schema, and an object whose kind has begun or
/// ceased to be encrypted. A migration encrypts with the current key.
fn is_unchanged(
    api: &Api,
    context: &Context,
    entry: &Entry,
    encoded: &EncodedObject,
    new: &Value,
    old: &Value,
) -> bool {
    let is_encrypted = context.kind.sealed || api.config.keyring.encrypts(&entry.key);
    if is_encrypted != entry.is_sealed() || (is_encrypted && context.manager == STORAGE_MIGRATOR) {
        return false;
    }
    let parsed = |json: &[u8]| api_json::from_slice::<Value>(json).ok();
    let is_current = || {
        !context.kind.is_custom()
            || parsed(&entry.value()) == parsed(&encoded.stored_at(entry.mod_revision))
    };
    // Another order of fields is no change. Comparing the bytes first is cheap, and most writes
    // without a change have the same.
    entry.same_as(&encoded.json)
        || (differs_only_in(&["resourceVersion"], new, old) && is_current())
}

/// Whether two objects are equal but for some fields of their metadata. Kind and apiVersion may be
/// missing.
fn differs_only_in(of_metadata: &[&str], new: &Value, old: &Value) -> bool {
    let same = |new: &Value, old: &Value, but: &[&str]| {
        let (Value::Object(new), Value::Object(old)) = (new, old) else { return false };
        let counted =
            |fields: &Map| fields.keys().filter(|name| !but.contains(&name.as_str())).count();
        let mut fields = new.iter().filter(|(name, _)| !but.contains(&name.as_str()));
        counted(new) == counted(old) && fields.all(|(name, value)| old.get(name) == Some(value))
    };
    same(new, old, &["kind", "apiVersion", "metadata"])
        && same(&new["metadata"], &old["metadata"], of_metadata)
}

/// Whether an object is being deleted and this update removes its last finalizer: then it is
/// deleted.
fn completes_deletion(kind: &Kind, object: &Value) -> bool {
    let metadata = &object["metadata"];
    metadata["deletionTimestamp"].is_string()
        && has_no_finalizers(kind, object)
        && metadata["deletionGracePeriodSeconds"].as_i64().unwrap_or(0) == 0
}

fn check_preconditions(
    context: &Context,
    name: &str,
    old: &Value,
    new: &Value,
    is_patch: bool,
) -> Result<(), Status> {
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
        Some(version)
            if !version.is_empty() && version != "0" && old["resourceVersion"] != version =>
        {
            Err(Status::modified(context.kind, name))
        }
        _ => Ok(()),
    }
}

/// Refuses an object with another name or namespace than its path.
pub(crate) fn check_name_and_namespace(
    context: &Context,
    name: &str,
    object: &Value,
) -> Result<(), Status> {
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
    decode::check_namespace(context, object)
}

/// Metadata that only the server writes stays as it was. `shows_deletion` leaves an attempt to
/// begin a deletion, or to change its grace period, for validation to refuse.
fn keep_system_metadata(old: &Value, new: &mut Value, shows_deletion: bool) {
    let metadata = metadata(new);
    metadata.remove("selfLink");
    for field in [
        "name",
        "namespace",
        "uid",
        "creationTimestamp",
        "generation",
        "deletionTimestamp",
        "deletionGracePeriodSeconds",
    ] {
        let stored = old["metadata"].get(field);
        let is_attempt = metadata.get(field).is_some_and(|sent| !sent.is_null())
            && (field == "deletionGracePeriodSeconds"
                || (field == "deletionTimestamp" && stored.is_none()));
        match stored {
            _ if is_attempt && shows_deletion => {}
            Some(value) => drop(metadata.insert(field.to_owned(), value.clone())),
            None => drop(metadata.remove(field)),
        }
    }
}
