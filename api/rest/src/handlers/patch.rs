//! PATCH: JSON patch, merge patch, strategic merge patch, server-side apply.

use api_json::Value;
use api_kinds::accessors::{has, text};
use api_kinds::{Cause, Kind, Reason};
use api_schema::apply::{ApplyError, Converter, Writer, apply_across, typed, undeclared_field};
use api_schema::go::text_of;
use api_schema::patch::{PatchError, json as json_patch, merge, strategic};
use api_schema::{FieldValidation, Schema, cbor, parse, report_strays, set_twice};
use axum::response::Response;
use raft_state::Refusal;

use super::update::{self, Change};
use super::write_response::respond_to_write;
use super::{create, decode};
use crate::custom::Versions;
use crate::request::{Context, ObjectType, Query, RequestBody};
use crate::response::table::ResponseForm;
use crate::storage::write::{WriteError, Written, metadata};
use crate::{Api, Status, StatusReason, redaction};

/// Media types of patches.
pub(crate) const PATCHES: [&str; 4] = [
    "application/json-patch+json",
    "application/merge-patch+json",
    "application/strategic-merge-patch+json",
    "application/apply-patch+yaml",
];

/// How often an apply tries to create a missing object while others create and delete it.
const CREATE_ATTEMPTS: usize = 5;

/// A patch, by its media type.
#[derive(Clone, Debug)]
pub(crate) enum Patch {
    Json(Value),
    Merge(Value),
    Strategic(Value),
    /// Server-side apply of a whole configuration.
    Apply {
        config: Value,
        /// Fields of other managers are taken over.
        force: bool,
    },
}

/// The sender of a patch, which decides what a uid in it means: see [`Change::is_patch`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sender {
    Client,
    Controller,
}

pub(crate) async fn serve(
    api: &Api,
    context: &Context,
    name: &str,
    subresource: &str,
    query: &Query,
    incoming: &RequestBody,
    form: ResponseForm,
) -> Result<Response, Status> {
    let (patch, warnings) = read(context.object_type(), context, query, incoming)?;
    let result = patch_or_create(api, context, name, subresource, &patch).await;
    respond_to_write(api, context, form, warnings, result)
}

/// Patches an object for a client. A server-side apply creates one that is missing.
async fn patch_or_create(
    api: &Api,
    context: &Context,
    name: &str,
    subresource: &str,
    patch: &Patch,
) -> Result<Written, Status> {
    let mut attempt = 0;
    loop {
        attempt += 1;
        let failure = match try_run(api, context, name, subresource, patch, Sender::Client).await {
            Ok(written) => return Ok(written),
            Err(failure) => failure,
        };
        let config = match (patch, &failure) {
            (Patch::Apply { config, .. }, WriteError::Refused(Refusal::NotFound))
                if subresource.is_empty() =>
            {
                config
            }
            _ => return Err(refusal(context.kind, name, patch, failure)),
        };

        match create(api, context, name, config).await {
            // Another client was quicker: the object exists and can be updated.
            Err(status)
                if status.reason == StatusReason::AlreadyExists && attempt < CREATE_ATTEMPTS => {}
            created => return created,
        }
    }
}

/// The status of a failed patch. It must not reveal a Secret to a client that may only patch it:
/// such a patch could copy the data into a label, which the validation of labels would quote.
fn refusal(kind: &Kind, name: &str, patch: &Patch, failure: WriteError) -> Status {
    let status = failure.status(kind, name);
    if kind.sealed && patch.copies_values() {
        let message = format!("the patch is refused: {}", redaction::REDACTED);
        return Status::new(status.code, status.reason, message);
    }
    status
}

/// Creates the object that a configuration describes.
async fn create(
    api: &Api,
    context: &Context,
    name: &str,
    config: &Value,
) -> Result<Written, Status> {
    update::check_name_and_namespace(context, name, config)?;
    crate::authorization::check_creation(api, context, name).await?;

    let given = |field: &str| config["metadata"][field].as_str().filter(|text| !text.is_empty());
    if let Some(uid) = given("uid") {
        let why = format!(
            "uid mismatch: the provided object specified uid {uid}, and no existing object was found"
        );
        return Err(Status::conflict(context.kind, name, &why));
    }

    // A resourceVersion is compared with an existing object only.
    let mut config = relevant_part(context.object_type(), config, "");
    metadata(&mut config).remove("resourceVersion");
    create::run_applied(api, context, config).await
}

/// Decodes the patch of a request for an object of a kind, with warnings.
pub(crate) fn read(
    ty: ObjectType<'_>,
    context: &Context,
    query: &Query,
    incoming: &RequestBody,
) -> Result<(Patch, Vec<String>), Status> {
    if incoming.content_type.starts_with("application/apply-patch") {
        return read_configuration(ty, context, query, incoming);
    }
    if query.force {
        return Err(invalid_option(
            Reason::Forbidden,
            "force",
            "Forbidden: may not be specified for non-apply patch",
        ));
    }
    if incoming.content_type == cbor::MEDIA_TYPE {
        return Err(Status::unsupported_media_type(&PATCHES));
    }

    let parsed = parse::json(&incoming.bytes).map_err(|why| {
        Status::bad_request(format!("error decoding patch: {}", redaction::syntax(ty.kind, why)))
    })?;
    let patch = match incoming.content_type.as_str() {
        "application/json-patch+json" => {
            return read_operations(ty.kind, context.validation, parsed);
        }
        "application/merge-patch+json" => Patch::Merge(parsed.value),
        _ if context.kind.is_custom() => {
            let accepted: Vec<&str> = PATCHES
                .into_iter()
                .filter(|media_type| !media_type.contains("strategic"))
                .collect();
            return Err(Status::unsupported_media_type(&accepted));
        }
        "application/strategic-merge-patch+json" => Patch::Strategic(parsed.value),
        _ => return Err(Status::unsupported_media_type(&PATCHES)),
    };
    Ok((patch, Vec::new()))
}

/// A JSON patch, with warnings about fields of its operations that are unknown or set twice.
fn read_operations(
    kind: &Kind,
    validation: FieldValidation,
    parsed: parse::Parsed,
) -> Result<(Patch, Vec<String>), Status> {
    let unknown = match validation {
        FieldValidation::Ignore => Vec::new(),
        _ => json_patch::unknown_fields(&parsed.value).map_err(|error| patch_error(kind, error))?,
    };
    let strays = report_strays(&unknown, &parsed.duplicates, validation).map_err(|error| {
        invalid_result(&redaction::quote(kind, &parsed.value), &error.to_string())
    })?;
    let warnings = strays.iter().map(|stray| format!("json patch {stray}")).collect();
    Ok((Patch::Json(parsed.value), warnings))
}

fn read_configuration(
    ty: ObjectType<'_>,
    context: &Context,
    query: &Query,
    incoming: &RequestBody,
) -> Result<(Patch, Vec<String>), Status> {
    if query.field_manager.is_none() {
        let why = "Required value: is required for apply patch";
        return Err(invalid_option(Reason::Required, "fieldManager", why));
    }

    let parsed = match incoming.content_type.as_str() {
        cbor::APPLY_MEDIA_TYPE => {
            cbor::parse(&incoming.bytes).map_err(|why| redaction::quote(ty.kind, why))
        }
        _ => {
            parse::yaml(&incoming.bytes).map_err(|why| redaction::syntax(ty.kind, why).to_string())
        }
    };
    let parsed =
        parsed.map_err(|why| Status::bad_request(format!("error encoding patch: {why}")))?;

    let config = parsed.value;
    let lacks = |field: &str| config[field].as_str().is_none_or(str::is_empty);
    if lacks("apiVersion") || lacks("kind") {
        let gvk = api_schema::apply::gvk(&config);
        return Err(Status::bad_request(format!("invalid object type: {gvk}")));
    }
    decode::check_kind(ty.kind, &config)?;
    let warnings = duplicates(context, &parsed.duplicates)?;

    if ty.kind.sealed {
        // Errors quote values, so those of a Secret come from a masked copy.
        let mut masked = config.clone();
        redaction::mask(&mut masked);
        typed(ty.schema()?, &masked).map_err(|error| apply_error(&masked, &error))?;
    }
    let config = typed(ty.schema()?, &config).map_err(|error| apply_error(&config, &error))?;
    Ok((Patch::Apply { config, force: query.force }, warnings))
}

fn invalid_option(reason: Reason, field: &str, message: &str) -> Status {
    Status::invalid_options(
        "PatchOptions",
        &[Cause { reason, field: field.to_owned(), message: message.to_owned() }],
    )
}

/// Warnings about duplicate fields of a configuration, or their refusal, by `fieldValidation`.
fn duplicates(context: &Context, duplicates: &[parse::Duplicate]) -> Result<Vec<String>, Status> {
    match context.validation {
        FieldValidation::Strict if !duplicates.is_empty() => {
            let why = format!("error converting YAML to JSON: {}", set_twice(duplicates));
            Err(Status::bad_request(format!("error strict decoding patch: {why}")))
        }
        FieldValidation::Ignore => Ok(Vec::new()),
        _ => Ok(duplicates.iter().map(ToString::to_string).collect()),
    }
}

/// Patches an object, or one of its subresources, for a controller: a uid in the patch is a
/// precondition.
pub(crate) async fn run(
    api: &Api,
    context: &Context,
    name: &str,
    subresource: &str,
    patch: &Patch,
) -> Result<Written, Status> {
    try_run(api, context, name, subresource, patch, Sender::Controller)
        .await
        .map_err(|error| error.status(context.kind, name))
}

async fn try_run(
    api: &Api,
    context: &Context,
    name: &str,
    subresource: &str,
    patch: &Patch,
    sender: Sender,
) -> Result<Written, WriteError> {
    let api_version = context.kind.api_version();
    let writer = Writer {
        manager: &context.manager,
        api_version: &api_version,
        subresource,
        now_us: api.now_us(),
        reset: context.object_type().resets(subresource),
    };
    let versions = Versions::of(context);
    let needs_declared_fields = api.config.applies_need_declared_fields
        && matches!(patch, Patch::Apply { .. })
        && context.custom().is_some_and(|version| version.resource().webhook().is_none());

    // After a conflict the patch is applied again, to the newer object. The client gets the last
    // attempt's warnings about dropped fields.
    let dropped = parking_lot::Mutex::new(Vec::new());
    let make = |old: &Value| {
        let (new, warnings) =
            patch.apply_to(context.object_type(), &versions, context.validation, old, &writer)?;
        if needs_declared_fields
            && let Some(why) = undeclared_field(&versions, &api_version, old, &new)
        {
            return Err(Status::unknown(why));
        }
        update::check_name_and_namespace(context, name, &new)?;
        *dropped.lock() = warnings;
        Ok(new)
    };

    let change = Change {
        subresource,
        make: &make,
        tracked: matches!(patch, Patch::Apply { .. }),
        is_patch: sender == Sender::Client,
        is_pinned: match patch {
            Patch::Json(_) => false,
            Patch::Merge(body) | Patch::Strategic(body) | Patch::Apply { config: body, .. } => {
                update::named_version(body).is_some()
            }
        },
    };
    let mut written = update::try_run(api, context, name, change, &versions)
        .await
        .map_err(|failure| failure.with_warnings(dropped.lock().clone()))?;
    written.warnings.splice(0..0, dropped.into_inner());
    Ok(written)
}

impl Patch {
    /// The patched object, and warnings about dropped fields. Only a server-side apply writes
    /// managedFields.
    pub(crate) fn apply_to(
        &self,
        ty: ObjectType<'_>,
        versions: &dyn Converter,
        validation: FieldValidation,
        old: &Value,
        writer: &Writer<'_>,
    ) -> Result<(Value, Vec<String>), Status> {
        let schema = ty.schema()?;
        if let Self::Apply { config, force } = self {
            let config = relevant_part(ty, config, writer.subresource);
            let mut new = apply_across(versions, schema, Some(old), &config, writer, *force)
                .map_err(|error| apply_error(&config, &error))?;
            // After the apply: an empty value is owned, although it is not stored.
            decode::shape(ty, &mut new, &[], FieldValidation::Ignore)?;
            return Ok((new, Vec::new()));
        }

        let mut new = old.clone();
        self.patch_value(ty.kind, schema, &mut new)?;
        let warnings = ty.prune(&mut new, &[], validation).map_err(|error| {
            // The error quotes the object from before the pruning.
            let mut patched = old.clone();
            match (self, self.patch_value(ty.kind, schema, &mut patched)) {
                (Self::Strategic(patch), _) => invalid_result(
                    &redaction::quote(ty.kind, text_of(patch)),
                    &error.of_conversion(),
                ),
                (_, Ok(())) => {
                    invalid_result(&redaction::quote(ty.kind, &patched), &error.to_string())
                }
                (_, Err(status)) => status,
            }
        })?;
        Ok((new, warnings))
    }

    /// Whether it may bring a value from `data` or the annotations to a field outside of `data`.
    fn copies_values(&self) -> bool {
        let Self::Json(Value::Array(operations)) = self else { return false };
        operations.iter().any(|operation| {
            has(operation, "from") && !text(operation, "path").starts_with("/data/")
        })
    }

    fn patch_value(
        &self,
        kind: &Kind,
        schema: Schema<'_>,
        target: &mut Value,
    ) -> Result<(), Status> {
        match self {
            Self::Json(patch) => json_patch::apply(target, patch),
            Self::Merge(patch) => merge::apply(target, patch),
            Self::Strategic(patch) => strategic::apply(schema, target, patch),
            Self::Apply { .. } => Ok(()),
        }
        .map_err(|error| patch_error(kind, error))
    }
}

fn patch_error(kind: &Kind, error: PatchError) -> Status {
    match error {
        PatchError::Malformed(message) => Status::bad_request(message),
        PatchError::Failed(message) => Status::unknown(redaction::quote(kind, message)),
        PatchError::TooLarge { .. } => {
            Status::new(413, StatusReason::RequestEntityTooLarge, error.to_string())
        }
        PatchError::DoesNotApply(_) | PatchError::TestFailed(_) => {
            tracing::debug!(why = redaction::quote(kind, &error), "a patch does not apply");
            Status::unprocessable("the server rejected our request due to an error in our request")
        }
    }
}

/// 422 for a patch whose result does not fit the schema, in Kubernetes' words.
fn invalid_result(shown: &str, error: &str) -> Status {
    let finding = format!("Invalid value: {shown:?}: {error}");
    Status::unprocessable(format!(" \"\" is invalid: patch: {finding}")).cause(
        "FieldValueInvalid",
        &finding,
        "patch",
    )
}

fn apply_error(config: &Value, error: &ApplyError) -> Status {
    match error {
        ApplyError::Conflicts(conflicts) => Status::apply_conflicts(conflicts, error.to_string()),
        ApplyError::ManagedFieldsPresent => Status::bad_request(error.to_string()),
        ApplyError::Untyped(_) | ApplyError::Inconvertible(_) => {
            Status::unknown(error.of_object(config))
        }
    }
}

/// The part of a configuration that the resource may write: everything but status, or the
/// subresource's own part.
fn relevant_part(ty: ObjectType<'_>, config: &Value, subresource: &str) -> Value {
    let mut config = config.clone();
    let Value::Object(parts) = &mut config else { return config };
    let keep = |part: Option<&mut Value>, names: &[&str]| {
        if let Some(Value::Object(map)) = part {
            map.retain(|name, _| names.contains(&name.as_str()));
        }
    };
    match subresource {
        "" if ty.has_plain_status() => {}
        "" => drop(parts.remove("status")),
        "status" => parts.retain(|part, _| {
            matches!(part.as_str(), "apiVersion" | "kind" | "metadata" | "status")
        }),
        "ephemeralcontainers" => {
            parts.retain(|part, _| {
                matches!(part.as_str(), "apiVersion" | "kind" | "metadata" | "spec")
            });
            keep(parts.get_mut("metadata"), &["name", "namespace", "uid", "resourceVersion"]);
            keep(parts.get_mut("spec"), &["ephemeralContainers"]);
        }
        _ => {}
    }
    config
}
