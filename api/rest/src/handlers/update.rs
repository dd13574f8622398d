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
use bytes::Bytes;
use raft_state::{Action, Entry, Expect, Refusal, Revision};

use super::create::set_defaults;
use super::decode;
use super::delete::has_no_finalizers;
use super::write_response::respond_to_write;
use crate::admission::{self, Request};
use crate::custom::Versions;
use crate::request::{Context, RequestBody};
use crate::response::table::ResponseForm;
use crate::response::warning;
use crate::service_allocator::Allocations;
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
    /// Whether the client is known to have named a `resourceVersion`.
    pub(crate) is_pinned: bool,
}

impl<'a> Change<'a> {
    /// An update that is not a client's patch, and leaves managedFields to the server.
    pub(crate) fn new(
        subresource: &'a str,
        make: &'a (dyn Fn(&Value) -> Result<Value, Status> + Send + Sync),
    ) -> Self {
        Self { subresource, make, tracked: false, is_patch: false, is_pinned: false }
    }
}

pub(crate) async fn serve(
    api: &Api,
    context: &Context,
    name: &str,
    incoming: &RequestBody,
    form: ResponseForm,
) -> Result<Response, Status> {
    let (object, warnings) = decode::sent_object(context, incoming)?;
    let result = replace(api, context, name, "", object).await;
    respond_to_write(api, context, form, warnings, result)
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

    let is_pinned = named_version(&object).is_some();
    // A missing object is not found, or created, whatever its resourceVersion.
    let make = |_: &Value| {
        if is_pinned || kind.strategy.unconditional_update {
            Ok(object.clone())
        } else {
            Err(unversioned(kind, name))
        }
    };

    let creates = kind.strategy.create_on_update && subresource.is_empty();
    let change = Change { is_pinned, ..Change::new(subresource, &make) };
    match try_run(api, context, name, change, &Versions::of(context)).await {
        Err(WriteError::Refused(Refusal::NotFound)) if creates => {
            crate::authorization::check_creation(api, context, name).await?;
            super::create::run(api, context, object).await
        }
        other => other.map_err(|error| error.status(kind, name)),
    }
}

/// The `resourceVersion` that an object or a patch makes a precondition.
pub(crate) fn named_version(object: &Value) -> Option<&str> {
    object["metadata"]["resourceVersion"].as_str().filter(|version| !matches!(*version, "" | "0"))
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
    let update = Update { api, context, name, change: &change, versions };
    let attempt = |entry| async {
        let mut warnings = Vec::new();
        let tried = update.attempt(entry, &mut warnings).await;
        tried.map_err(|failure| failure.with_warnings(warnings))
    };
    retry::on_conflict(api, context, name, change.is_pinned, attempt).await
}

/// What all attempts of one update share.
struct Update<'a> {
    api: &'a Api,
    context: &'a Context,
    name: &'a str,
    change: &'a Change<'a>,
    versions: &'a Versions,
}

/// The new object of an attempt, admitted and valid.
struct Prepared {
    new: Value,
    encoded: EncodedObject,
    allocations: Allocations,
}

impl Update<'_> {
    /// One attempt, on the object as `entry` has it. On a failure, `warnings` has those that were
    /// found before it.
    async fn attempt(
        &self,
        entry: Arc<Entry>,
        warnings: &mut Vec<String>,
    ) -> Result<(Written, AnswerBasis), WriteError> {
        let Self { api, context, .. } = *self;
        let served = custom::served(api, context, &entry).await.map_err(WriteError::OnSnapshot)?;
        let old = codec::decode(context.kind, &served).map_err(WriteError::OnSnapshot)?;
        let request = Request::update(context, self.name, self.change.subresource, &old);
        let prepared = self
            .prepare(&request, &served, &old, warnings)
            .await
            .map_err(WriteError::OnSnapshot)?;

        let Prepared { new, encoded, .. } = &prepared;
        let is_unchanged = is_unchanged(api, context, &entry, encoded, new, &old);
        let (bytes, revision, basis) = if is_unchanged || context.dry_run {
            prepared.allocations.release(api, context).await;
            let bytes = if is_unchanged {
                cached_forms::json(context.kind, &served)
            } else {
                prepared.encoded.at(entry.mod_revision)
            };
            (bytes, entry.mod_revision, AnswerBasis::Snapshot)
        } else {
            let (bytes, revision) =
                self.commit(&request, entry.mod_revision, &old, prepared).await?;
            (bytes, revision, AnswerBasis::Committed)
        };
        Ok((Written { bytes, revision, created: false, warnings: take(warnings) }, basis))
    }

    /// Everything from the client's change to encoding, in the order of a creation.
    async fn prepare(
        &self,
        request: &Request<'_>,
        served: &Arc<Entry>,
        old: &Value,
        warnings: &mut Vec<String>,
    ) -> Result<Prepared, Status> {
        let Self { api, context, name, change, versions } = *self;
        let mut new = versions.run(api, || (change.make)(old)).await.flatten()?;
        check_preconditions(context, name, old, &new, change.is_patch)?;
        let duplicates = self.settle_metadata(old, &mut new);
        set_defaults(api, context, &mut new);
        // Before webhooks and managedFields see a change that the client has not made.
        (context.kind.strategy.default_gated)(&mut new, Some(old), &api.config.gates);

        // No manager owns what webhooks and policies add. Without them the strategy comes first, so
        // that none owns what it resets.
        let tracks_early = !change.tracked && admission::may_mutate(api, request);
        let tracks_late = !change.tracked && !tracks_early;
        if tracks_early {
            track_managed_fields(api, request, versions, &mut new).await?;
        }
        *warnings = admission::mutate(api, request, &mut new).await?;
        warnings.extend(duplicates.into_iter().chain(meta::deduplicate_owners(&mut new, true)));
        self.apply_strategy(served, old, &mut new)?;
        let schema = context.object_type().schema()?;
        // Before validation, which need not see the managedFields that clients send.
        if tracks_late {
            track_managed_fields(api, request, versions, &mut new).await?;
        }

        let causes = validate(api, context, change.subresource, &new, old, warnings);
        admission::refuse_invalid(api, request, &new, causes).await?;
        warnings.extend(warning::of(context, change.subresource, &new, Some(old)));
        warnings.extend(admission::validate(api, request, &new).await?);

        let allocations = match change.subresource {
            "" => service_allocator::allocate(api, context, &mut new, Some(old)).await?,
            _ => Allocations::default(),
        };
        fill_zero_values(schema, &mut new);
        if !tracks_late {
            keep_managers_if_unchanged(old, &mut new);
        }
        let encoded = custom::encode(api, context, &new, None).await?;
        Ok(Prepared { new, encoded, allocations })
    }

    /// Restores the metadata that only the server writes. Returns the warnings about owners that
    /// were named twice.
    fn settle_metadata(&self, old: &Value, new: &mut Value) -> Option<String> {
        let Change { subresource, is_patch, .. } = *self.change;
        let patched_uid = match new["metadata"]["uid"].as_str() {
            Some(uid) if is_patch && !uid.is_empty() => Some(uid.to_owned()),
            _ => None,
        };
        keep_system_metadata(old, new, subresource.is_empty() && !self.context.trusted);
        let duplicates = meta::deduplicate_owners(new, is_patch);
        if let Some(uid) = patched_uid {
            // Validation refuses another uid with everything else that is wrong.
            new["metadata"]["uid"] = uid.into();
        }
        duplicates
    }

    /// What the kind does to the object after admission: Kubernetes' `PrepareForUpdate`. It resets
    /// the parts that this subresource may not write.
    fn apply_strategy(
        &self,
        served: &Arc<Entry>,
        old: &Value,
        new: &mut Value,
    ) -> Result<(), Status> {
        let Self { api, context, .. } = *self;
        let subresource = self.change.subresource;
        let kind = context.kind;
        let strategy = &kind.strategy;
        let gates = &api.config.gates;

        if subresource != "status" {
            set_defaults(api, context, new);
        }
        (strategy.drop_disabled)(new, Some(old), gates);
        match subresource {
            "" | "scale" => (strategy.prepare_update)(new, old),
            "status" => (strategy.prepare_status)(new, old),
            other => partial_update(other).iter().for_each(|rules| (rules.prepare)(new, old)),
        }

        // Two kinds need more than a strategy gets: the stored version, and the time.
        if subresource.is_empty() && kind.is(&autoscaling::v1::HORIZONTAL_POD_AUTOSCALER) {
            let stored = codec::decode(kind.stored(), served)?;
            autoscaling::v1::count_rewrite(new, &stored);
        }
        if subresource == "status" && kind.is(&volume::PERSISTENT_VOLUME) {
            volume::stamp_phase(new, old, api.now_us());
        }
        Ok(())
    }

    /// Writes the new object, unless the stored one has changed since `old_revision`. Returns it
    /// as clients get it.
    async fn commit(
        &self,
        request: &Request<'_>,
        old_revision: Revision,
        old: &Value,
        prepared: Prepared,
    ) -> Result<(Bytes, Revision), WriteError> {
        let Self { api, context, name, change, .. } = *self;
        let Prepared { new, encoded, allocations } = prepared;
        let expect = Expect::At(old_revision);
        let is_removed = completes_deletion(context.kind, &new);

        let outcome = if is_removed {
            propose(api, context, context.key(name), expect, Action::Delete).await
        } else if context.staging.is_none() && is_heartbeat(context, change.subresource, &new, old)
        {
            let key = context.key(name);
            let payload = encoded.payload(context.kind, key.as_bytes(), &*api.config.keyring);
            let heartbeat = api.as_heartbeat(command(context, key, expect, Action::Put(payload)));
            commit(&*api.store, heartbeat, context.deadline).await
        } else {
            let demand = admission::demand(api, request, &new);
            admission::charge_and_commit(api, request, demand, expect, &encoded).await
        };

        match outcome {
            Ok(revision) => {
                let kept = (!is_removed).then_some(&new);
                service_allocator::release_unused(api, context, Some(old), kept).await;
                if is_removed {
                    allocations.release(api, context).await;
                }
                Ok((encoded.at(revision), revision))
            }
            Err(failure) => {
                if !failure.may_be_applied() {
                    allocations.release(api, context).await;
                }
                Err(failure)
            }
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
    let schema = context.object_type().schema()?;
    let api_version = context.kind.api_version();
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

    // Managers of other versions need the conversion webhook.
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

/// Restores the old managedFields if only their times have changed, so that nothing is written.
/// Defaults, admission and the strategy may undo what looked like a change when the times were
/// set: `stringData`, an empty map, a list whose items have defaults.
fn keep_managers_if_unchanged(old: &Value, new: &mut Value) {
    if let Some(managers) = old["metadata"].get("managedFields")
        && differs_only_in(&["resourceVersion", "managedFields"], new, old)
        && has_same_managers(new, old)
    {
        new["metadata"]["managedFields"] = managers.clone();
    }
}

/// Validates an update. An object that an earlier release stored is compared with the current
/// defaults applied, and may keep the faults that it has.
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
            api_crd::make_messages_relative_to_status(&mut causes);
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

/// Whether an update needs no write. An update that changes no field is still written if:
/// - a custom object is stored in an earlier version, or with an earlier schema,
/// - encryption of the kind was turned on or off,
/// - the storage migrator sends an encrypted object, which then gets the current key.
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
    let version = named_version(new);
    let new = &new["metadata"];
    let old = &old["metadata"];
    if !is_patch
        && let Some(uid) = new["uid"].as_str().filter(|uid| !uid.is_empty())
        && old["uid"] != uid
    {
        let why = format!(
            "Precondition failed: UID in precondition: {uid}, UID in object meta: {}",
            old["uid"].as_str().unwrap_or_default()
        );
        return Err(Status::conflict(context.kind, name, &why));
    }

    match version {
        Some(version) if old["resourceVersion"] != version => {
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

/// Restores the metadata that only the server writes. With `shows_deletion`, an attempt to begin a
/// deletion or to change its grace period stays in the object, so that validation refuses it.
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
