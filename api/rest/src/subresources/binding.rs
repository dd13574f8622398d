//! `pods/binding`: sets the node of a pod, once.

use std::sync::Arc;

use api_kinds::meta;
use api_kinds::pod::binding::{BINDING, validate_annotations};
use api_kinds::ratchet::new_causes;
use api_types::core::{Binding, Pod, PodCondition, PodSpec, PodStatus};
use api_types::meta::ObjectMeta;
use api_types::{ConditionStatus, View, typed};
use axum::response::Response;
use http::Method;
use planted_bugs::planted;
use raft_state::{Entry, Expect, Revision};

use crate::admission::{self, Operation, Request};
use crate::handlers::decode;
use crate::request::{Context, RequestBody, Resource};
use crate::storage::codec::EncodedObject;
use crate::storage::partial_object::PartialObject;
use crate::storage::retry::{self, AnswerBasis};
use crate::storage::write::{self, WriteError};
use crate::{Api, Status};

/// Whether a path is the `bindings` of a namespace, the older way to bind a pod.
pub(crate) fn is_bindings(resource: &Resource<'_>) -> bool {
    (resource.group, resource.version, resource.plural, resource.name) == ("", "v1", "bindings", "")
        && !resource.namespace.is_empty()
}

/// Without a name in the path, the Binding names the pod.
pub(crate) async fn serve(
    api: &Api,
    context: &Context,
    method: &Method,
    name: Option<&str>,
    body: &RequestBody,
) -> Result<Response, Status> {
    if *method != Method::POST {
        return Err(Status::method_not_allowed());
    }

    let (binding, warnings) = decode::of_subresource::<Binding>(context, BINDING.schema, body)?;
    let name = &name.unwrap_or(binding.metadata().name()).to_owned();
    if binding.metadata().name() != name {
        return Err(Status::bad_request("name in URL does not match name in Binding object"));
    }
    let causes = (BINDING.strategy.validate)(binding.json());
    if !causes.is_empty() {
        return Err(Status::invalid(&BINDING, name, &causes));
    }

    let revision = apply_binding(api, context, name, binding).await?;
    Ok(super::created(&revision.to_string(), &warnings))
}

/// Binds a pod to a node. Refused when it is bound already, is being deleted, or has another uid.
pub(crate) async fn bind(
    api: &Api,
    context: &Context,
    name: &str,
    uid: &str,
    node: &str,
) -> Result<Revision, Status> {
    let binding = typed!(Binding {
        api_version: "v1",
        kind: "Binding",
        metadata: { name, namespace: context.namespace, uid },
        target: { kind: "Node", name: node },
    });
    apply_binding(api, context, name, binding).await
}

/// Admits a Binding and carries it out. The change of the pod passes no admission of its own, as in
/// Kubernetes.
async fn apply_binding(
    api: &Api,
    context: &Context,
    name: &str,
    mut binding: Binding,
) -> Result<Revision, Status> {
    let request = Request::subresource(context, Operation::Create, name, "binding");
    admission::admit(api, &request, binding.json_mut()).await?;

    let binding = &binding;
    let once = |entry: Arc<Entry>| async move {
        let encoded =
            encode_bound(api, context, name, binding, &entry).map_err(WriteError::OnSnapshot)?;
        if context.dry_run {
            return Ok((entry.mod_revision, AnswerBasis::Snapshot));
        }
        let revision =
            write::put(api, context, name, Expect::At(entry.mod_revision), &encoded).await?;
        Ok((revision, AnswerBasis::Committed))
    };
    retry::on_conflict(api, context, name, false, once)
        .await
        .map_err(|error| error.status(context.kind, name))
}

/// The stored pod with its Binding. Its containers, volumes and managedFields are not decoded.
fn encode_bound(
    api: &Api,
    context: &Context,
    name: &str,
    binding: &Binding,
    entry: &Entry,
) -> Result<EncodedObject, Status> {
    let kind = context.kind;
    let stored = entry.value();
    let has_annotations = !binding.metadata().annotations().is_empty();
    let mut wanted = vec![PodSpec::NODE_NAME.name(), PodSpec::SCHEDULING_GATES.name()];
    if has_annotations {
        // An annotation may name a container.
        wanted.extend([PodSpec::CONTAINERS.name(), PodSpec::INIT_CONTAINERS.name()]);
    }
    let partial = PartialObject::decode(&stored, &wanted).map_err(Status::internal)?;
    let old = &partial.decoded;
    let new = bound(Pod::of(old), binding, api.now_us())
        .map_err(|why| Status::conflict_of("pods/binding", name, &why))?;

    let causes = new_causes(new.json(), old, &mut |object| meta::validate(kind, object));
    if !causes.is_empty() {
        return Err(Status::invalid(kind, name, &kind.reported(causes, new.json(), Some(old))));
    }
    if has_annotations {
        let causes = validate_annotations(new.json(), old);
        if !causes.is_empty() {
            return Err(Status::invalid(&BINDING, name, &causes));
        }
    }
    partial.encode(kind, new.json())
}

/// The pod with the node, the labels and the annotations of a Binding. The error is the client's
/// message about why it cannot be bound.
fn bound(old: &Pod, binding: &Binding, now_us: i64) -> Result<Pod, String> {
    let name = old.metadata().name();
    let uid = binding.metadata().uid();
    let stored_uid = old.metadata().uid();
    let node = old.spec().node_name();
    if !uid.is_empty() && stored_uid != uid {
        return Err(format!(
            "Precondition failed: UID in precondition: {uid}, UID in object meta: {stored_uid}"
        ));
    }
    if old.metadata().deletion_timestamp().is_present() {
        return Err(format!("pod {name} is being deleted, cannot be assigned to a host"));
    }
    if !node.is_empty() && !planted!(BindingTwice) {
        return Err(format!("pod {name} is already assigned to node {node:?}"));
    }
    if !old.spec().scheduling_gates().is_empty() {
        return Err(format!("pod {name} has non-empty .spec.schedulingGates"));
    }

    let mut new = old.clone();
    new.spec_mut().set_node_name(binding.target().name());
    for field in [ObjectMeta::LABELS, ObjectMeta::ANNOTATIONS] {
        for (key, value) in binding.metadata().get(field).iter() {
            new.metadata_mut().entry(field).insert(key, value);
        }
    }

    let status = new.status_mut();
    status.remove(PodStatus::NOMINATED_NODE_NAME);
    let scheduled = typed!(PodCondition {
        type: "PodScheduled",
        status: ConditionStatus::True,
        last_probe_time: null,
    });
    status.conditions_mut().remove_condition(scheduled.type_());
    status.conditions_mut().set_condition(scheduled, now_us);
    Ok(new)
}
