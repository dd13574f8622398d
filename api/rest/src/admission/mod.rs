//! Admission: what may change or refuse a request between authorization and storage.
//!
//! A write goes through [`mutate`], the validation of its kind, [`refuse_invalid`], [`validate`]
//! and [`charge_and_commit`], which charges quotas. The built-in plugins are in `api/admission`.

mod chain;
mod claim_status;
mod dynamic;
mod event_rate_limit;
mod image_policy;
mod owner_references;
mod quota;
mod request;
mod server_fields;
pub(crate) mod settings;

pub(crate) use api_admission::Operation;
pub(crate) use dynamic::{expression_warnings, may_mutate, validate_expressions};
pub(crate) use quota::{QuotaSum, charge_and_commit, demand};
pub(crate) use request::Request;
pub(crate) use server_fields::date_taints;

use api_json::Value;
use api_kinds::resource::claim::{RESOURCE_CLAIM, RESOURCE_CLAIM_TEMPLATE};
use api_kinds::{Causes, Gate};
use api_types::View;

use crate::authorization::escalation;
use crate::request::Context;
use crate::{Api, Status};

/// The mutating phase. Returns warnings.
pub(crate) async fn mutate(
    api: &Api,
    request: &Request<'_>,
    object: &mut Value,
) -> Result<Vec<String>, Status> {
    mutate_new(api, request, object, &mut None).await
}

/// Like [`mutate`], for an object whose managedFields are held separately, as JSON in `managers`.
/// They are moved into the object if a webhook or policy may see them.
pub(crate) async fn mutate_new(
    api: &Api,
    request: &Request<'_>,
    object: &mut Value,
    managers: &mut Option<Vec<u8>>,
) -> Result<Vec<String>, Status> {
    let mut warnings = Vec::new();
    chain::mutate(api, request, object, &mut warnings).await?;
    dynamic::mutate(api, request, object, managers, &mut warnings).await?;
    if api.config.admission.is_enabled("AlwaysDeny") && !request.context.trusted {
        return Err(Status::forbidden(
            request.context.kind,
            request.name,
            "admission control is denying all modifications",
        ));
    }

    // The image policy runs after all mutations, so that it sees the final images, and before
    // validation, because it may annotate the pod.
    if let Some(policy) = &api.config.admission_settings.image_policy {
        Box::pin(image_policy::review(api, policy, request, object)).await?;
    }
    server_fields::set(api, request, object);
    Ok(warnings)
}

/// Refuses an object that has validation errors (`found`). For a claim, it adds errors about what
/// its user or namespace may not have, because Kubernetes reports all of them at once.
pub(crate) async fn refuse_invalid(
    api: &Api,
    request: &Request<'_>,
    object: &Value,
    found: Causes,
) -> Result<(), Status> {
    let Context { kind, identity, .. } = request.context;
    let mut causes = Causes::new();

    // A spec is immutable, so validation refuses an update of it without a permission check.
    let may_gain_access = request.old.is_none() || request.subresource == "status";
    if may_gain_access && (kind.is(&RESOURCE_CLAIM) || kind.is(&RESOURCE_CLAIM_TEMPLATE)) {
        causes = Box::pin(chain::check_admin_access(api, request, object)).await?;
        if request.subresource == "status"
            && !identity.is_administrator()
            && api.config.gates.enabled(Gate::DRAResourceClaimGranularStatusAuthorization)
        {
            causes.extend(Box::pin(claim_status::check(api, request, View::of(object))).await);
        }
    }

    if !found.is_empty() {
        causes.extend(kind.reported(found, object, request.old));
    }
    if causes.is_empty() { Ok(()) } else { Err(Status::invalid(kind, request.name, &causes)) }
}

/// The validating phase, on the object as it will be stored. Returns warnings.
pub(crate) async fn validate(
    api: &Api,
    request: &Request<'_>,
    object: &Value,
) -> Result<Vec<String>, Status> {
    let mut warnings = Vec::new();
    if request.operation != Operation::Delete {
        escalation::check(api, request.context, object, request.old).await?;
    }
    chain::validate(api, request, object, &mut warnings).await?;

    let Context { kind, identity, dry_run, .. } = request.context;
    if matches!(request.operation, Operation::Create | Operation::Update) {
        if let Some(limits) = &api.config.admission_settings.event_limits
            && !*dry_run
        {
            limits.admit(kind, &identity.user, object, api.now_us()).map_err(|why| {
                Status::too_many_requests(&format!("Too many requests: {why}"), None)
            })?;
        }
        if !identity.is_administrator()
            && api.config.admission.is_enabled("OwnerReferencesPermissionEnforcement")
        {
            request.context.require_confirmed()?;
            Box::pin(owner_references::check(api, request, object)).await?;
        }
    }

    dynamic::validate(api, request, object, &mut warnings).await?;
    if *dry_run {
        quota::check(api, request, object)?;
    }
    Ok(warnings)
}

/// Both phases, for a request whose object is not stored. Returns warnings.
pub(crate) async fn admit(
    api: &Api,
    request: &Request<'_>,
    object: &mut Value,
) -> Result<Vec<String>, Status> {
    let mut warnings = mutate(api, request, object).await?;
    warnings.extend(validate(api, request, object).await?);
    Ok(warnings)
}

/// Like [`admit`], for requests where changes to the object have no effect: deletions and
/// connections.
pub(crate) async fn review(
    api: &Api,
    request: &Request<'_>,
    mut object: Value,
) -> Result<Vec<String>, Status> {
    admit(api, request, &mut object).await
}
