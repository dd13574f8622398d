//! `/scale`: the replicas of a workload as an autoscaling/v1 Scale, which is read, replaced and
//! patched like an object of its own.

use api_json::Value;
use api_kinds::scale::SCALE;
use api_schema::apply::{Builtin, Writer, show_managers, take_managers, track_update};
use api_types::View;
use api_types::autoscaling_v1::{Scale, ScaleSpec};
use api_types::meta::{ObjectMeta, PartialObjectMetadata};
use axum::response::Response;
use http::{Method, StatusCode};

use crate::handlers::decode;
use crate::handlers::patch::{self, Patch};
use crate::handlers::update::{self, Change};
use crate::request::{Context, Query, RequestBody};
use crate::response::json;
use crate::storage::write::Written;
use crate::storage::{codec, read};
use crate::{Api, Status, custom};

/// An update of a Scale.
enum ScaleChange {
    Replace(Value),
    Patch(Patch),
}

pub(super) async fn serve(
    api: &Api,
    context: &Context,
    method: &Method,
    name: &str,
    query: &Query,
    body: &RequestBody,
) -> Result<Response, Status> {
    let (change, mut warnings) = match *method {
        Method::GET => return read(api, context, name, query).await,
        Method::PUT => {
            let parsed = decode::object(&SCALE, body)?;
            let mut sent = parsed.value;
            decode::check_kind(&SCALE, &sent)?;
            let warnings =
                decode::shape(&SCALE, &mut sent, &parsed.duplicates, context.validation)?;
            update::check_name_and_namespace(context, name, &sent)?;
            (ScaleChange::Replace(sent), warnings)
        }
        Method::PATCH => {
            let (patch, warnings) = patch::read((&SCALE).into(), context, query, body)?;
            (ScaleChange::Patch(patch), warnings)
        }
        _ => return Err(Status::method_not_allowed()),
    };

    let written = write(api, context, name, &change).await?;
    warnings.extend(written.warnings);
    let object: Value = api_json::from_slice(&written.bytes).map_err(Status::internal)?;
    Ok(json(StatusCode::OK, shown(context, &object), &warnings))
}

/// Patches the Scale of a workload, for a controller.
pub(crate) async fn patch_scale(
    api: &Api,
    context: &Context,
    name: &str,
    patch: Patch,
) -> Result<Written, Status> {
    write(api, context, name, &ScaleChange::Patch(patch)).await
}

async fn write(
    api: &Api,
    context: &Context,
    name: &str,
    change: &ScaleChange,
) -> Result<Written, Status> {
    let dropped = parking_lot::Mutex::new(Vec::new());
    let make = |old: &Value| {
        let (new, warnings) = scaled(api, context, name, old, change)?;
        *dropped.lock() = warnings;
        Ok(new)
    };
    let change = Change { tracked: true, ..Change::new("scale", &make) };
    let mut written = update::run(api, context, name, change).await?;
    written.warnings.splice(0..0, dropped.into_inner());
    Ok(written)
}

async fn read(api: &Api, context: &Context, name: &str, query: &Query) -> Result<Response, Status> {
    let snapshot = read::snapshot_for(api, context, query).await?;
    let entry = snapshot
        .get(context.key(name).as_bytes())
        .ok_or_else(|| Status::not_found(context.kind, name))?;
    let object = codec::decode(context.kind, &*custom::served(api, context, entry).await?)?;
    Ok(json(StatusCode::OK, shown(context, &object), &[]))
}

/// The Scale of a workload, as JSON for a response. Kubernetes leaves out a 0 in the spec.
pub(crate) fn shown(context: &Context, object: &Value) -> String {
    let mut scale = Scale::from_json(context.object_type().scale_of(object));
    if scale.spec().replicas() == Some(0) {
        scale.spec_mut().remove(ScaleSpec::REPLICAS);
    }
    scale.json().to_string()
}

/// The workload with an updated Scale, and warnings about dropped fields.
fn scaled(
    api: &Api,
    context: &Context,
    name: &str,
    old: &Value,
    change: &ScaleChange,
) -> Result<(Value, Vec<String>), Status> {
    let api_version = SCALE.api_version();
    let writer = Writer {
        manager: &context.manager,
        api_version: &api_version,
        subresource: "scale",
        now_us: api.now_us(),
        reset: &[],
    };

    let ty = context.object_type();
    let mut before = ty.scale_of(old);
    show_managers(old, ty.replicas_path(), &mut before);
    let (mut after, warnings) = match change {
        ScaleChange::Replace(sent) => (sent.clone(), Vec::new()),
        ScaleChange::Patch(patch) => patch.apply_to(
            (&SCALE).into(),
            &Builtin(decode::schema(&SCALE)?),
            context.validation,
            &before,
            &writer,
        )?,
    };
    update::check_name_and_namespace(context, name, &after)?;
    if !matches!(change, ScaleChange::Patch(Patch::Apply { .. })) {
        track_update(decode::schema(&SCALE)?, Some(&before), &mut after, &writer);
    }

    let causes = (SCALE.strategy.validate)(&after);
    if !causes.is_empty() {
        return Err(Status::invalid(&SCALE, name, &causes));
    }

    let mut new = old.clone();
    ty.set_scale(&mut new, &after).map_err(Status::bad_request)?;
    for field in [ObjectMeta::UID, ObjectMeta::RESOURCE_VERSION] {
        let precondition = PartialObjectMetadata::of(&after).metadata().text(field);
        PartialObjectMetadata::of_mut(&mut new).metadata_mut().set(field, precondition);
    }
    take_managers(&mut new, ty.replicas_path(), &after, &context.kind.api_version());
    Ok((new, warnings))
}
