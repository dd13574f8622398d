//! The authorization webhook: another server answers a SubjectAccessReview.

use std::time::Instant;

use api_json::{Value, json};
use api_kinds::path::{remove, text};
use api_kinds::selector::{FieldTerm, Operator, Requirement, Selector, parse_fields};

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
    let review = json!({"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "spec": spec});
    match webhook::review(api, asked, &review, "allowed", deadline).await {
        Ok(status) => {
            let denied = status["denied"] == true;
            Decision {
                allowed: status["allowed"] == true && !denied,
                denied,
                reason: text(&status, "reason").to_owned(),
            }
        }
        Err(error) => {
            tracing::warn!(%error, "the authorization webhook failed");
            Decision::no_opinion("the authorization webhook failed")
        }
    }
}

fn spec(identity: &Identity, a: Attributes<'_>) -> Value {
    let mut spec = identity.user_info();
    spec["user"] = remove(&mut spec, "username").into();
    if !a.is_resource() {
        spec["nonResourceAttributes"] = json!({"path": a.path, "verb": a.verb});
        return spec;
    }
    let names = ["namespace", "verb", "group", "version", "resource", "subresource", "name"];
    let values = [a.namespace, a.verb, a.group, a.version, a.plural, a.subresource, a.name];
    spec["resourceAttributes"] = names.into_iter().zip(values).filter(|(_, value)| !value.is_empty()).collect();
    let fields: Vec<Value> = parse_fields(a.field_selector).iter().flatten().map(of_field).collect();
    let labels = Selector::parse(a.label_selector).into_iter().flat_map(|all| all.0).filter_map(of_label).collect();
    for (name, requirements) in [("fieldSelector", fields), ("labelSelector", labels)] {
        if !requirements.is_empty() {
            spec["resourceAttributes"][name] = json!({"requirements": requirements});
        }
    }
    spec
}

fn of_field(term: &FieldTerm) -> Value {
    let operator = if term.equal { "In" } else { "NotIn" };
    json!({"key": term.field, "operator": operator, "values": [term.value]})
}

/// What a review cannot express is left out, which asks for more and so is safe.
fn of_label(requirement: Requirement) -> Option<Value> {
    let (operator, values) = match requirement.operator {
        Operator::Equals(value) => ("In", vec![value]),
        Operator::NotEquals(value) => ("NotIn", vec![value]),
        Operator::In(values) => ("In", values),
        Operator::NotIn(values) => ("NotIn", values),
        Operator::Exists => ("Exists", Vec::new()),
        Operator::DoesNotExist => ("DoesNotExist", Vec::new()),
        Operator::Gt(_) | Operator::Lt(_) => return None,
    };
    Some(json!({"key": requirement.key, "operator": operator, "values": values}))
}
