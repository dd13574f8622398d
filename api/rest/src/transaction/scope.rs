//! Which objects a transaction may name.

use api_kinds::Kind;
use api_kinds::apiextensions::CUSTOM_RESOURCE_DEFINITION;
use api_kinds::core::namespace::NAMESPACE;
use api_kinds::core::resource_quota::RESOURCE_QUOTA;
use api_kinds::core::service::SERVICE;

use crate::handlers::review;
use crate::request::Resource;
use crate::{Api, Status, aggregation, subresources};

/// The kinds whose write has effects beside its own key, and those effects.
const WITH_EFFECTS: [(&Kind, &str); 4] = [
    (&SERVICE, "they allocate addresses and ports"),
    (&NAMESPACE, "they decide whether other objects may be written"),
    (&CUSTOM_RESOURCE_DEFINITION, "they decide whether other objects may be written"),
    (&RESOURCE_QUOTA, "other writes are charged to them"),
];

/// The subresources that write a part of their object, and nothing else.
const PARTS: [&str; 6] = ["", "status", "scale", "resize", "ephemeralcontainers", "approval"];

/// Refuses a write that the transaction's one command could not hold.
pub(super) fn check_write(api: &Api, path: &str) -> Result<(), Status> {
    let resource = stored_resource(api, path)?;
    let Resource { plural, subresource, .. } = resource;
    let refuse = |what: &str, why: &str| {
        let message = format!("a transaction cannot write {what}: {why}; use a call of its own");
        Err(Status::bad_request(message))
    };
    let is_named = |kind: &Kind| (kind.group, kind.plural) == (resource.group, plural);
    if let Some((_, effects)) = WITH_EFFECTS.iter().find(|(kind, _)| is_named(kind)) {
        return refuse(plural, effects);
    }
    if !PARTS.contains(&subresource) {
        return refuse(&format!("{plural}/{subresource}"), "it is not a part of the object");
    }
    Ok(())
}

/// Refuses a condition on anything but one stored object.
pub(super) fn check_condition(api: &Api, path: &str) -> Result<(), Status> {
    let Resource { name, subresource, .. } = stored_resource(api, path)?;
    if name.is_empty() || !subresource.is_empty() {
        return Err(Status::bad_request("a condition needs a name, and no subresource"));
    }
    Ok(())
}

/// The resource of a path, unless the masters do not store its objects.
fn stored_resource<'a>(api: &Api, path: &'a str) -> Result<Resource<'a>, Status> {
    let resource = Resource::parse(path).ok_or_else(Status::no_such_path)?;
    let is_virtual = review::serves(&resource)
        || subresources::is_bindings(&resource)
        || resource.kind().is_some_and(|kind| !kind.verbs.contains(&"watch"));
    if is_virtual || aggregation::for_path(api, path).is_some() {
        let plural = resource.plural;
        let message = format!("a transaction cannot use {plural}: the masters do not store them");
        return Err(Status::bad_request(message));
    }
    Ok(resource)
}
