//! POST: creates an object.
//!
//! The steps have kube-apiserver's order, which clients can tell from the errors that they get:
//! defaults, managed fields, mutating admission, the kind's strategy, validation, validating
//! admission, and the commit.

use std::mem::take;
use std::pin::pin;

use api_admission::quota::Demand;
use api_json::{Text, Value};
use api_kinds::core::namespace::NAMESPACE;
use api_kinds::{Causes, meta};
use api_schema::apply::{Writer, apply, managers_of_new};
use api_schema::{FieldValidation, fill_zero_values};
use axum::response::Response;
use futures::future::BoxFuture;
use raft_state::{Expect, Refusal};

use super::decode;
use super::write_response::respond_to_write;
use crate::admission::{self, Request};
use crate::boxed::boxed;
use crate::metrics::stage;
use crate::request::{Context, RequestBody};
use crate::response::table::ResponseForm;
use crate::response::warning;
use crate::service_allocator::Allocations;
use crate::storage::codec::{self, EncodedObject};
use crate::storage::write::{WriteError, Written, metadata};
use crate::{Api, Identity, Status, StatusReason, custom, service_allocator};

/// How many generated names are tried, as in kube-apiserver.
const NAMES_MAX: usize = 8;
/// Bytes of `generateName` that are kept before the suffix of five characters: the whole is a DNS
/// label of 63.
const GENERATE_BASE_MAX: usize = 58;

pub(crate) async fn serve(
    api: &Api,
    context: &Context,
    incoming: &RequestBody,
    form: ResponseForm,
) -> Result<Response, Status> {
    let (object, warnings) = stage::DECODE.run(|| decode::sent_object(context, incoming))?;
    let result = run(api, context, object).await;
    respond_to_write(api, context, form, warnings, result)
}

/// Creates an object that was decoded with its schema.
pub(crate) async fn run(api: &Api, context: &Context, object: Value) -> Result<Written, Status> {
    create(api, context, object, Ownership::Update).await
}

/// Creates an object by server-side apply (KEP-555): its manager owns what the configuration names,
/// with the operation Apply.
pub(crate) async fn run_applied(
    api: &Api,
    context: &Context,
    object: Value,
) -> Result<Written, Status> {
    create(api, context, object, Ownership::Apply).await
}

/// The operation by which the manager owns the fields of a new object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Ownership {
    Update,
    Apply,
}

async fn create(
    api: &Api,
    context: &Context,
    mut object: Value,
    ownership: Ownership,
) -> Result<Written, Status> {
    let kind = context.kind;
    let mut context = context.clone();
    resolve_namespace(&mut context, &mut object)?;
    let context = &context;
    if kind.namespaced()
        && !context.dry_run
        && api.config.admission.is_enabled("NamespaceAutoProvision")
    {
        provision_namespace(api, context).await?;
    }

    if let Some(base) = generated_base(&object).map(str::to_owned) {
        return create_with_generated_name(api, context, &base, object, ownership).await;
    }

    let name = object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
    let request = Request::create(context, &name);
    let mut warnings = Vec::new();
    let refusal = match try_create(api, request, object, ownership, &mut warnings).await {
        Ok(written) => return Ok(written),
        Err(WriteError::Refused(Refusal::Exists { .. })) => already_exists(api, context, &name),
        Err(failure) => failure.status(kind, &name),
    };
    Err(refusal.with_warnings(warnings))
}

/// Tries random names until the store finds one free.
async fn create_with_generated_name(
    api: &Api,
    context: &Context,
    base: &str,
    mut object: Value,
    ownership: Ownership,
) -> Result<Written, Status> {
    let mut warnings = Vec::new();
    let mut name = String::new();
    for _ in 0..NAMES_MAX {
        name = format!("{base}{}", api.config.suffix());
        metadata(&mut object).insert("name".to_owned(), name.as_str().into());
        let request = Request { is_name_generated: true, ..Request::create(context, &name) };
        match try_create(api, request, object.clone(), ownership, &mut warnings).await {
            Ok(written) => return Ok(written),
            Err(WriteError::Refused(Refusal::Exists { .. })) => {}
            Err(failure) => {
                return Err(failure.status(context.kind, &name).with_warnings(warnings));
            }
        }
    }
    Err(Status::no_unique_name(context.kind, &name))
}

/// NamespaceAutoProvision: creates the namespace of a request if it is missing, in the server's
/// name.
fn provision_namespace<'a>(
    api: &'a Api,
    context: &'a Context,
) -> BoxFuture<'a, Result<(), Status>> {
    Box::pin(async move {
        if api.store.snapshot().get(NAMESPACE.key("", &context.namespace).as_bytes()).is_some() {
            return Ok(());
        }

        let own = Context {
            kind: &NAMESPACE,
            namespace: String::new(),
            identity: Identity::api_server(),
            manager: "kube-apiserver".to_owned(),
            staging: None,
            ..context.clone()
        };
        let namespace = api_json::json!({
            "apiVersion": "v1",
            "kind": "Namespace",
            "metadata": {"name": context.namespace},
        });
        match run(api, &own, namespace).await {
            Err(refusal) if refusal.reason != StatusReason::AlreadyExists => {
                Err(Status::forbidden(context.kind, "", &refusal.message))
            }
            _ => Ok(()),
        }
    })
}

/// The prefix for the generated name of an object; `None` when it has a name or no `generateName`.
fn generated_base(object: &Value) -> Option<&str> {
    let metadata = &object["metadata"];
    let base = metadata["generateName"].as_str().unwrap_or_default();
    let is_named = metadata["name"].as_str().is_some_and(|name| !name.is_empty());
    (!is_named && !base.is_empty()).then(|| &base[..base.floor_char_boundary(GENERATE_BASE_MAX)])
}

/// The name of an object before its creation. Generates it if needed, without a check whether it is
/// free.
pub(crate) fn name(api: &Api, object: &mut Value) -> String {
    if let Some(name) = generated_base(object).map(|base| format!("{base}{}", api.config.suffix()))
    {
        object["metadata"]["name"] = name.into();
    }
    object["metadata"]["name"].as_str().unwrap_or_default().to_owned()
}

/// Generates a name again if a mutator has changed the `generateName` that it was made from.
fn follow_generate_name(api: &Api, generated: &str, base: &Value, object: &mut Value) {
    if object["metadata"]["generateName"] != *base && object["metadata"]["name"] == generated {
        metadata(object).remove("name");
        name(api, object);
    }
}

/// The 409 for a name that is taken. Its message says if the existing object is being deleted.
fn already_exists(api: &Api, context: &Context, name: &str) -> Status {
    let mut status = Status::already_exists(context.kind, name);
    let snapshot = api.store.snapshot();
    let existing =
        snapshot.get(context.key(name).as_bytes()).map(|entry| codec::decode(context.kind, entry));
    if let Some(Ok(existing)) = existing
        && existing["metadata"]["deletionTimestamp"].is_string()
    {
        status.message = format!("object is being deleted: {}", status.message);
    }
    status
}

/// Writes the managedFields of a new object: into the object if it was applied, else as text to be
/// spliced in.
fn managed_fields_of_new(
    api: &Api,
    context: &Context,
    object: &mut Value,
    applied: Option<&Value>,
    now_us: i64,
) -> Result<Option<Vec<u8>>, Status> {
    let kind = context.kind;
    // The scheduler and the controllers record several events for each pod, and nobody applies
    // them.
    if context.trusted && kind.builtin_name() == "Event" {
        return Ok(None);
    }

    let schema = context.object_type().schema()?;
    let api_version = kind.api_version();
    let reset = context.object_type().resets("");
    let writer = Writer {
        manager: &context.manager,
        api_version: &api_version,
        subresource: "",
        now_us,
        reset,
    };
    let config = match applied {
        Some(config) => config,
        None if kind.is_custom() => return Ok(managers_of_new(schema, object, &writer)),
        None => return Ok(api.shapes.managers_of_new(kind.kind, schema, object, &writer)),
    };
    // Without a live object there are no conflicts.
    if let Ok(mut owned) = apply(schema, None, config, &writer, false)
        && let Some(fields) = owned["metadata"].get_mut("managedFields")
    {
        metadata(object).insert("managedFields".to_owned(), fields.take());
    }
    Ok(None)
}

/// Gives an object the namespace of the path, and refuses one that names another. Removes the
/// namespace of a cluster-scoped object.
fn resolve_namespace(context: &mut Context, object: &mut Value) -> Result<(), Status> {
    if !context.kind.namespaced() {
        metadata(object).remove("namespace");
        return Ok(());
    }

    let given = object["metadata"]["namespace"].as_str().unwrap_or_default().to_owned();
    if context.namespace.is_empty() {
        context.namespace = if given.is_empty() { "default".to_owned() } else { given };
    } else if !given.is_empty() && given != context.namespace {
        return Err(Status::bad_request(
            "the namespace of the provided object does not match the namespace sent on the request",
        ));
    }
    metadata(object).insert("namespace".to_owned(), context.namespace.clone().into());
    Ok(())
}

/// Replaces what a client has sent of the metadata that the server keeps.
fn set_system_fields(api: &Api, object: &mut Value, now_us: i64) {
    let metadata = metadata(object);
    for field in [
        "resourceVersion",
        "selfLink",
        "deletionTimestamp",
        "deletionGracePeriodSeconds",
        "managedFields",
    ] {
        metadata.remove(field);
    }
    metadata.insert("uid", api.config.uid().into());
    metadata.insert("creationTimestamp", api_kinds::time::rfc3339(now_us).into());
}

fn validate(api: &Api, context: &Context, object: &Value, warnings: &mut Vec<String>) -> Causes {
    let kind = context.kind;
    let mut causes = meta::validate(kind, object);
    if !context.trusted {
        causes.extend((kind.strategy.validate)(object));
        causes.extend((kind.strategy.validate_create)(object));
        causes.extend((kind.strategy.validate_gated)(object, None, &api.config.gates));
        causes.extend(context.object_type().validate_by_schema(object, None, warnings));
        causes.extend(admission::validate_expressions(kind, object, None));
    }
    causes
}

/// On a failure, `warnings` has those that were found before it.
async fn try_create(
    api: &Api,
    request: Request<'_>,
    object: Value,
    ownership: Ownership,
    warnings: &mut Vec<String>,
) -> Result<Written, WriteError> {
    let prepared = boxed(|| prepare(api, request, object, ownership, warnings)).await;
    let Prepared { name, encoded, demand, allocations } = prepared.map_err(WriteError::Final)?;
    let context = request.context;
    let name = name.as_str();

    if context.dry_run {
        allocations.release(api, context).await;
        if let Some(entry) = api.store.snapshot().get(context.key(name).as_bytes()) {
            return Err(WriteError::Refused(Refusal::Exists { mod_revision: entry.mod_revision }));
        }
        let bytes = encoded.without_revision();
        return Ok(Written { bytes, revision: 0, created: true, warnings: take(warnings) });
    }

    // Only the store can tell whether the name is free: two masters may be creating it at once.
    let request = Request::create(context, name);
    match admission::charge_and_commit(api, &request, demand, Expect::Absent, &encoded).await {
        Ok(revision) => {
            custom::confirm_creation(api, context, name, revision).await?;
            let bytes = encoded.at(revision);
            Ok(Written { bytes, revision, created: true, warnings: take(warnings) })
        }
        Err(failure) => {
            if !failure.may_be_applied() {
                allocations.release(api, context).await;
            }
            Err(failure)
        }
    }
}

/// All that a creation holds while it waits for its commit. The decoded object is freed first, so
/// that the next request reuses that memory while it is in the processor's cache.
struct Prepared {
    name: Text,
    encoded: EncodedObject,
    demand: Option<Box<Demand>>,
    allocations: Allocations,
}

/// Everything from defaults to encoding.
async fn prepare(
    api: &Api,
    request: Request<'_>,
    mut object: Value,
    ownership: Ownership,
    warnings: &mut Vec<String>,
) -> Result<Prepared, Status> {
    let context = request.context;
    custom::check_creation(api, context, request.name)?;
    let now_us = api.now_us();
    let applied = (ownership == Ownership::Apply).then(|| object.clone());
    if applied.is_some() {
        decode::shape(context.object_type(), &mut object, &[], FieldValidation::Ignore)?;
    }
    let had_version = has_resource_version(&object);

    stage::DEFAULTS.run(|| {
        set_system_fields(api, &mut object, now_us);
        set_defaults(api, context, &mut object);
        admission::date_taints(context.kind, &mut object, None, now_us);
    });
    let duplicates = meta::deduplicate_owners(&mut object, false);
    // Before admission and allocation: no manager owns what they add.
    let mut managers = stage::MANAGED_FIELDS
        .run(|| managed_fields_of_new(api, context, &mut object, applied.as_ref(), now_us))?;

    // Mutating admission. A webhook may choose another name.
    let base = request.is_name_generated.then(|| object["metadata"]["generateName"].clone());
    *warnings = stage::ADMISSION
        .run_async(pin!(admission::mutate_new(api, &request, &mut object, &mut managers)))
        .await?;
    warnings.extend(duplicates.into_iter().chain(meta::deduplicate_owners(&mut object, true)));
    if let Some(base) = base {
        follow_generate_name(api, request.name, &base, &mut object);
    }
    let name = object["metadata"]["name"].clone();
    let request = Request::create(context, name.as_str().unwrap_or_default());
    stage::DEFAULTS.run(|| apply_strategy(api, context, &mut object, warnings));

    // Validation, and validating admission.
    let causes = stage::VALIDATION.run(|| validate(api, context, &object, warnings));
    admission::refuse_invalid(api, &request, &object, causes).await?;
    warnings.extend(stage::VALIDATION.run(|| warning::of(context, "", &object, None)));
    let admitted =
        stage::ADMISSION.run_async(pin!(admission::validate(api, &request, &object))).await;
    warnings.extend(admitted?);
    // It is Kubernetes' storage that refuses this, so a refusal by admission comes first.
    if had_version && !context.dry_run {
        return Err(Status::unknown("resourceVersion should not be set on objects to be created"));
    }

    let allocations = service_allocator::allocate(api, context, &mut object, None).await?;
    if context.kind.is_custom() {
        // A default of the status outlives its reset: Kubernetes fills it in at every read.
        context.object_type().default(&mut object);
    }
    let schema = context.object_type().schema()?;
    stage::ENCODE.run(|| fill_zero_values(schema, &mut object));
    let encoded = stage::ENCODE
        .run_async(pin!(custom::encode(api, context, &object, managers.as_deref())))
        .await?;
    let demand = admission::demand(api, &request, &object);
    Ok(Prepared { name: request.name.into(), encoded, demand, allocations })
}

fn has_resource_version(object: &Value) -> bool {
    let version = object["metadata"]["resourceVersion"].as_str().unwrap_or_default();
    version.parse::<u64>().is_ok_and(|version| version != 0)
}

/// Fills in the defaults of the fields whose feature gates are on.
pub(super) fn set_defaults(api: &Api, context: &Context, object: &mut Value) {
    let default = |object: &mut Value| context.object_type().default(object);
    context.kind.strategy.default_enabled(object, &api.config.gates, default);
}

/// What the kind does to a new object after admission: Kubernetes' `PrepareForCreate`.
fn apply_strategy(api: &Api, context: &Context, object: &mut Value, warnings: &mut Vec<String>) {
    let strategy = &context.kind.strategy;
    let gates = &api.config.gates;
    // Again, for what webhooks have added.
    set_defaults(api, context, object);
    // A controller copies a stored template. Without a field of it, a ReplicaSet would never match
    // its Deployment.
    if context.epoch.is_none() {
        (strategy.drop_disabled)(object, None, gates);
        warnings.extend((strategy.unprepared_warnings)(object));
    }
    (strategy.prepare_create)(object);
}
