//! Decoding request bodies into objects of their kind.

use api_json::{Map, Value};
use api_kinds::Kind;
use api_schema::{FieldValidation, Schema, cbor, check, no_object, parse, protobuf, unrecognized};
use api_types::View;
use api_types::meta::PartialObjectMetadata;

use crate::request::{Context, ObjectType, RequestBody};
use crate::{Status, redaction};

/// The media type of objects in protobuf.
pub(crate) const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";

/// Parses a body as JSON, YAML, protobuf or CBOR, whatever kind it is of.
pub(crate) fn body(incoming: &RequestBody) -> Result<parse::Parsed, Status> {
    match incoming.content_type.as_str() {
        "" | "application/json" => {
            parse::json(&incoming.bytes).map_err(|error| Status::bad_request(error.to_string()))
        }
        "application/yaml"
        | "application/apply-patch+yaml"
        | "text/yaml"
        | "application/apply-patch" => {
            parse::yaml(&incoming.bytes).map_err(|error| Status::bad_request(error.to_string()))
        }
        PROTOBUF => from_protobuf(incoming, None),
        cbor::MEDIA_TYPE | cbor::APPLY_MEDIA_TYPE => {
            cbor::parse(&incoming.bytes).map_err(Status::bad_request)
        }
        _ => {
            Err(Status::unsupported_media_type(&["application/json", "application/yaml", PROTOBUF]))
        }
    }
}

/// Decodes the body of a subresource or a review, which is an object of the type with this name.
/// Returns it with warnings about dropped fields.
pub(crate) fn of_type(
    name: &str,
    incoming: &RequestBody,
    validation: FieldValidation,
) -> Result<(Value, Vec<String>), Status> {
    let schema =
        Schema::named(name).ok_or_else(|| Status::internal(format!("no schema {name}")))?;
    let parse::Parsed { value: mut object, duplicates } = body(incoming)?;

    let kind = schema.root.short_name();
    let names_other_kind =
        object["kind"].as_str().is_some_and(|named| !named.is_empty() && named != kind);
    if !object.is_object() || names_other_kind {
        return Err(Status::bad_request(format!("the body is not a {kind}")));
    }

    let warnings = check(schema, &mut object, &duplicates, validation)
        .map_err(|error| Status::bad_request(error.of_kind("v1", kind)))?;
    Ok((object, warnings))
}

/// As [`of_type`], for the body of a subresource, which must not name another namespace than its
/// path.
pub(crate) fn of_subresource<T: View>(
    context: &Context,
    name: &str,
    incoming: &RequestBody,
) -> Result<(T, Vec<String>), Status> {
    let (object, warnings) = of_type(name, incoming, context.validation)?;
    check_namespace(context, &object)?;
    Ok((T::from_json(object), warnings))
}

/// Refuses an object with another namespace than its path.
pub(crate) fn check_namespace(context: &Context, object: &Value) -> Result<(), Status> {
    let namespace = PartialObjectMetadata::of(object).metadata().namespace();
    if context.kind.namespaced() && !namespace.is_empty() && namespace != context.namespace {
        return Err(Status::bad_request(
            "the namespace of the provided object does not match the namespace sent on the request",
        ));
    }
    Ok(())
}

fn from_protobuf(
    incoming: &RequestBody,
    expected: Option<Schema<'static>>,
) -> Result<parse::Parsed, Status> {
    let value = protobuf::read(&incoming.bytes, expected)
        .map_err(|error| Status::bad_request(error.to_string()))?;
    Ok(parse::Parsed { value, duplicates: Vec::new() })
}

/// Parses `metav1.DeleteOptions`. In protobuf the envelope may leave out its type.
pub(crate) fn delete_options(incoming: &RequestBody) -> Result<Value, Status> {
    let schema = Schema::named("io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions");
    let parsed = match incoming.content_type.as_str() {
        PROTOBUF => from_protobuf(incoming, schema)?,
        "" | "application/json" => parse::json(&incoming.bytes).map_err(|why| {
            Status::bad_request(format!("couldn't get version/kind; json parse error: {why}"))
        })?,
        _ => body(incoming)?,
    };
    let mut options = parsed.value;
    if let Some(schema) = schema {
        check(schema, &mut options, &[], FieldValidation::Ignore)
            .map_err(|error| Status::bad_request(error.to_string()))?;
    }
    Ok(options)
}

/// Parses a body that is an object of a kind.
pub(crate) fn object(kind: &Kind, incoming: &RequestBody) -> Result<parse::Parsed, Status> {
    let malformed = |error| {
        Status::bad_request(unrecognized(
            kind.kind,
            &incoming.bytes,
            &redaction::syntax(kind, error),
        ))
    };
    let mut parsed = match incoming.content_type.as_str() {
        "" | "application/json" => parse::json(&incoming.bytes).map_err(malformed)?,
        "application/yaml" | "text/yaml" => parse::yaml(&incoming.bytes).map_err(malformed)?,
        cbor::MEDIA_TYPE => cbor::parse(&incoming.bytes)
            .map_err(|why| Status::bad_request(redaction::quote(kind, why)))?,
        _ if kind.is_custom() => {
            return Err(Status::unsupported_media_type(&["application/json", "application/yaml"]));
        }
        PROTOBUF => from_protobuf(incoming, Some(schema(kind)?))?,
        _ if kind.sealed => {
            return Err(Status::unsupported_media_type(&[
                "application/json",
                "application/yaml",
                PROTOBUF,
            ]));
        }
        _ => return body(incoming),
    };

    // An empty document is an object without fields.
    if parsed.value.is_null() {
        parsed.value = Value::Object(Map::new());
    }
    if parsed.value.is_object() { Ok(parsed) } else { Err(malformed(no_object(&parsed.value))) }
}

/// Decodes the body of a create or an update; returns it with warnings about dropped fields.
pub(crate) fn sent_object(
    context: &Context,
    incoming: &RequestBody,
) -> Result<(Value, Vec<String>), Status> {
    let mut parsed = object(context.kind, incoming)?;
    check_kind(context.kind, &parsed.value)?;
    let warnings =
        shape(context.object_type(), &mut parsed.value, &parsed.duplicates, context.validation)?;
    Ok((parsed.value, warnings))
}

/// The schema of a built-in kind.
pub(crate) fn schema(kind: &Kind) -> Result<Schema<'static>, Status> {
    Schema::of(kind).ok_or_else(|| Status::internal(format!("no schema {}", kind.schema)))
}

/// Prunes an object by its schema; returns warnings about dropped fields.
pub(crate) fn shape<'a>(
    ty: impl Into<ObjectType<'a>>,
    object: &mut Value,
    duplicates: &[parse::Duplicate],
    validation: FieldValidation,
) -> Result<Vec<String>, Status> {
    let ty = ty.into();
    ty.prune(object, duplicates, validation)
        .map_err(|error| Status::bad_request(error.of_kind(ty.kind.version, ty.kind.kind)))
}

/// Refuses an object of another kind than its path names. Only one of a built-in kind may omit its
/// `apiVersion` and `kind`.
pub(crate) fn check_kind(kind: &Kind, object: &Value) -> Result<(), Status> {
    let api_version = object["apiVersion"].as_str().unwrap_or_default();
    let found = object["kind"].as_str().unwrap_or_default();
    let expected = kind.api_version();
    let fits =
        |given: &str, wanted: &str| given == wanted || (given.is_empty() && !kind.is_custom());
    if fits(api_version, &expected) && fits(found, kind.kind) {
        return Ok(());
    }
    Err(Status::bad_request(format!(
        "the API version in the data ({api_version}, {found}) does not match the expected API version ({expected}, {})",
        kind.kind
    )))
}
