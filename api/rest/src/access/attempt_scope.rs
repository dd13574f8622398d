//! Which requests get a [`FirstAttempt`]: a tenant's writes whose only effect is their command.

use api_kinds::apiextensions::CUSTOM_RESOURCE_DEFINITION;
use api_kinds::core::service::SERVICE;
use axum::body::HttpBody;
use axum::extract::Request;

use super::first_attempt::FirstAttempt;
use crate::authorization::Attributes;
use crate::authorization::read_barrier::is_recent;
use crate::request::query::query_of;
use crate::request::{Resource, request_id};
use crate::{Api, Identity, custom};

/// The body is kept for a second attempt, and counts twice against the tenant's allowance.
const BODY_BYTES_MAX: u64 = 64 << 10;

/// Returns `None` for a request that must pass the read barrier. Call it before anything is looked
/// up for the request.
pub(super) fn begin(
    api: &Api,
    path: &str,
    attributes: Attributes<'_>,
    request: &Request,
) -> Option<FirstAttempt> {
    // A member that may be cut off proposes nothing, so that its clients know that nothing was
    // written.
    let is_possible = is_suitable(attributes, request)
        && !api.config.admission_settings.has_side_effects()
        && is_recent(api);
    if !is_possible {
        return None;
    }

    let resource = Resource::parse(path)?;
    let snapshot = api.store.snapshot();
    let (kind, versions) = match resource.kind() {
        // Services and Nodes have commands without a precondition, and kinds without watches are
        // not stored.
        Some(kind) if kind.is(&SERVICE) || !kind.namespaced() || !kind.verbs.contains(&"watch") => {
            return None;
        }
        Some(kind) => (kind, Vec::new()),
        None => {
            let version = custom::by_resource(&snapshot, &resource)
                .filter(|found| found.resource().webhook().is_none())?;
            let definition = CUSTOM_RESOURCE_DEFINITION
                .key("", &format!("{}.{}", resource.plural, resource.group));
            (version.kind(), vec![(definition.into(), version.resource().revision())])
        }
    };
    FirstAttempt::begin(&api.first_attempts, kind, attributes, snapshot.policies(), versions)
}

fn is_suitable(attributes: Attributes<'_>, request: &Request) -> bool {
    let is_plain_write = matches!(
        (attributes.verb, attributes.subresource),
        ("create" | "delete", "") | ("update" | "patch", "" | "status")
    );
    is_plain_write
        && request.extensions().get::<Identity>().is_none_or(is_tenant)
        && request.body().size_hint().upper().is_some_and(|bytes| bytes <= BODY_BYTES_MAX)
        && !query_of(request).contains("dryRun")
        && !request.headers().contains_key(&request_id::HEADER)
}

/// Administrators need no barrier, and the rights of nodes depend on their pods.
pub(super) fn is_tenant(identity: &Identity) -> bool {
    !identity.is_administrator() && identity.node().is_none()
}
