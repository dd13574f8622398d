//! The authorization webhook: another server answers a SubjectAccessReview.

use std::time::Instant;

use api_kinds::selector::{FieldTerm, Operator, Requirement, Selector, parse_fields};
use api_types::authentication::UserInfo;
use api_types::authorization::{
    ResourceAttributes, SubjectAccessReview, SubjectAccessReviewSpec, SubjectAccessReviewStatus,
};
use api_types::meta::{FieldSelectorRequirement, LabelSelectorRequirement};
use api_types::{View, fill, typed};

use super::attributes::{Attributes, Decision};
use crate::access::{ReviewWebhook, webhook};
use crate::{Api, Identity};

/// A webhook that fails has no opinion, so the request is refused.
pub(super) async fn decide(
    api: &Api,
    asked: &ReviewWebhook,
    identity: &Identity,
    attributes: Attributes<'_>,
    deadline: Instant,
) -> Decision {
    let spec = spec(identity, attributes);
    let review =
        typed!(SubjectAccessReview { api_version: "authorization.k8s.io/v1", kind: "SubjectAccessReview", spec });
    let verdict = (SubjectAccessReview::STATUS, SubjectAccessReviewStatus::ALLOWED);
    match webhook::review(api, asked, &review, verdict, deadline).await {
        Ok(status) => {
            let denied = status.denied() == Some(true);
            Decision { allowed: status.allowed() == Some(true) && !denied, denied, reason: status.reason().to_owned() }
        }
        Err(error) => {
            tracing::warn!(%error, "the authorization webhook failed");
            Decision::no_opinion("the authorization webhook failed")
        }
    }
}

fn spec(identity: &Identity, a: Attributes<'_>) -> SubjectAccessReviewSpec {
    // The spec has the fields of a UserInfo, but another name for the user.
    let mut user = identity.user_info();
    user.remove(UserInfo::USERNAME);
    let mut spec = SubjectAccessReviewSpec::from_json(user.into_json());
    spec.set_user(&identity.user);
    if !a.is_resource() {
        fill!(spec, non_resource_attributes: { path: a.path, verb: a.verb });
        return spec;
    }
    let resource = spec.resource_attributes_mut();
    for (field, value) in [
        (ResourceAttributes::NAMESPACE, a.namespace),
        (ResourceAttributes::VERB, a.verb),
        (ResourceAttributes::GROUP, a.group),
        (ResourceAttributes::VERSION, a.version),
        (ResourceAttributes::RESOURCE, a.plural),
        (ResourceAttributes::SUBRESOURCE, a.subresource),
        (ResourceAttributes::NAME, a.name),
    ] {
        if !value.is_empty() {
            resource.set(field, value);
        }
    }
    for term in parse_fields(a.field_selector).iter().flatten() {
        resource.field_selector_mut().requirements_mut().push(of_field(term));
    }
    for requirement in Selector::parse(a.label_selector).into_iter().flat_map(|all| all.0).filter_map(of_label) {
        resource.label_selector_mut().requirements_mut().push(requirement);
    }
    spec
}

fn of_field(term: &FieldTerm) -> FieldSelectorRequirement {
    let operator = if term.equal { "In" } else { "NotIn" };
    typed!(FieldSelectorRequirement { key: term.field, operator, values: [term.value] })
}

/// What a review cannot express is left out, which asks for more and so is safe.
fn of_label(requirement: Requirement) -> Option<LabelSelectorRequirement> {
    let (operator, values) = match requirement.operator {
        Operator::Equals(value) => ("In", vec![value]),
        Operator::NotEquals(value) => ("NotIn", vec![value]),
        Operator::In(values) => ("In", values),
        Operator::NotIn(values) => ("NotIn", values),
        Operator::Exists => ("Exists", Vec::new()),
        Operator::DoesNotExist => ("DoesNotExist", Vec::new()),
        Operator::Gt(_) | Operator::Lt(_) => return None,
    };
    Some(typed!(LabelSelectorRequirement { key: requirement.key, operator, values }))
}
