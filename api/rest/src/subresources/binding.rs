//! `pods/binding`: sets the node of a pod, once.

use api_json::Value;
use api_kinds::pod::binding::BINDING;
use api_types::core::{Binding, Pod, PodCondition, PodStatus};
use api_types::meta::ObjectMeta;
use api_types::{ConditionStatus, View, typed};
use axum::response::Response;
use http::Method;
use planted_bugs::planted;

use crate::admission::{self, Operation, Request};
use crate::handlers::decode;
use crate::handlers::update::{self, Change};
use crate::request::{Context, RequestBody, Resource};
use crate::storage::write::Written;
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
    apply_binding(api, context, name, binding).await?;
    Ok(super::created(&warnings))
}

/// Binds a pod to a node. Refused when it is bound already, is being deleted, or has another uid.
pub(crate) async fn bind(api: &Api, context: &Context, name: &str, uid: &str, node: &str) -> Result<Written, Status> {
    let binding = typed!(Binding {
        api_version: "v1",
        kind: "Binding",
        metadata: { name, namespace: context.namespace, uid },
        target: { kind: "Node", name: node },
    });
    apply_binding(api, context, name, binding).await
}

/// Gives the pod the node, the labels and the annotations of a Binding.
async fn apply_binding(api: &Api, context: &Context, name: &str, mut binding: Binding) -> Result<Written, Status> {
    admission::admit(api, &Request::subresource(context, Operation::Create, name, "binding"), binding.json_mut())
        .await?;
    let (uid, node, now_us) = (binding.metadata().uid(), binding.target().name(), api.now_us());
    let make = |old: &Value| {
        let old = Pod::of(old);
        let refuse = |why: &str| Err(Status::conflict_of("pods/binding", name, why));
        let (stored_uid, bound) = (old.metadata().uid(), old.spec().node_name());
        if !uid.is_empty() && stored_uid != uid {
            return refuse(&format!(
                "Precondition failed: UID in precondition: {uid}, UID in object meta: {stored_uid}"
            ));
        }
        if old.metadata().deletion_timestamp().is_present() {
            return refuse(&format!("pod {name} is being deleted, cannot be assigned to a host"));
        }
        if !bound.is_empty() && !planted!(BindingTwice) {
            return refuse(&format!("pod {name} is already assigned to node {bound:?}"));
        }
        if !old.spec().scheduling_gates().is_empty() {
            return refuse(&format!("pod {name} has non-empty .spec.schedulingGates"));
        }
        let mut new = old.clone();
        new.spec_mut().set_node_name(node);
        for field in [ObjectMeta::LABELS, ObjectMeta::ANNOTATIONS] {
            for (key, value) in binding.metadata().get(field).iter() {
                new.metadata_mut().entry(field).insert(key, value);
            }
        }
        let status = new.status_mut();
        status.remove(PodStatus::NOMINATED_NODE_NAME);
        let scheduled =
            typed!(PodCondition { type: "PodScheduled", status: ConditionStatus::True, last_probe_time: null });
        status.conditions_mut().remove_condition(scheduled.type_());
        status.conditions_mut().set_condition(scheduled, now_us);
        Ok(new.into_json())
    };
    update::run(api, context, name, Change { subresource: "binding", make: &make, tracked: true, is_patch: false })
        .await
}
