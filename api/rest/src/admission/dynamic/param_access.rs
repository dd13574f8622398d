//! A policy can quote its parameters in messages, so its author and the author of a binding must be allowed to read them.

use api_json::Value;
use api_kinds::path::{has, text};
use api_kinds::registry;

use super::binding::find_kind;
use crate::admission::request::Request;
use crate::authorization::{Attributes, chain};
use crate::storage::cached_forms::decoded;
use crate::{Api, Status};

/// For requests in the group of policies. What cannot be resolved yet takes the right to read everything.
pub(super) async fn check(api: &Api, request: &Request<'_>, object: &Value) -> Result<(), Status> {
    let (context, spec, old) = (request.context, &object["spec"], &request.old.unwrap_or_default()["spec"]);
    let is_unchanged = ["paramKind", "paramRef", "policyName"].into_iter().all(|field| spec[field] == old[field]);
    if is_unchanged || !(has(spec, "paramKind") || has(spec, "paramRef")) {
        return Ok(());
    }
    let snapshot = api.store.snapshot();
    let policies = registry::by_kind(&context.kind.api_version(), context.kind.kind.trim_end_matches("Binding"));
    let bound = policies.and_then(|kind| snapshot.get(kind.key("", text(spec, "policyName")).as_bytes()));
    let kind = find_kind(&snapshot, &bound.map_or(object, |entry| decoded(entry))["spec"]["paramKind"]);
    let (group, plural) = kind.map_or(("*", "*"), |(kind, _)| (kind.group, kind.plural));
    let [namespace, name] = ["namespace", "name"].map(|field| spec["paramRef"][field].as_str().unwrap_or("*"));
    let attributes = Attributes { verb: "get", group, version: "*", plural, namespace, name, ..Attributes::default() };
    if chain::authorize(api, &context.identity, attributes, context.deadline).await.allowed {
        return Ok(());
    }
    let why = format!(
        "user {:?} must have \"get\" permission on the parameters ({plural} in API group {group:?})",
        context.identity.user
    );
    Err(Status::forbidden(context.kind, request.name, &why))
}
