//! What a node may do to pods: report on its own, delete and evict them, and mirror its static pods.

use api_json::Value;
use api_kinds::core::node::NODE;
use api_kinds::equality::same;
use api_kinds::path::{items, text};
use api_kinds::pod::POD;

use crate::pod::{self, MIRROR};
use crate::review::{Operation, Refusal, Review, require};

/// The fields of a status that name claims, which the node of the pod may then read.
const CLAIM_STATUSES: [&str; 3] =
    ["resourceClaimStatuses", "extendedResourceClaimStatus", "nodeAllocatableResourceClaimStatuses"];

pub(super) fn check(review: &Review<'_>, object: &Value, node: &str) -> Result<(), Refusal> {
    let message = match (review.subresource, review.operation) {
        ("", Operation::Create) => return check_mirror(review, object, node),
        ("", Operation::Delete) => return check_own(review.old, node, "delete"),
        ("status", _) => return check_status(object, review.old, node),
        ("eviction", _) => return check_own(&review.existing(&POD, review.name)?, node, "evict"),
        ("", _) => format!("unexpected operation \"UPDATE\", node {node:?} can only create and delete mirror pods"),
        (other, _) => format!("unexpected pod subresource {other:?}, only 'status' and 'eviction' are allowed"),
    };
    Err(Refusal::Forbidden(message))
}

fn check_own(pod: &Value, node: &str, verb: &str) -> Result<(), Refusal> {
    require!(pod["spec"]["nodeName"] == node, "node {node:?} can only {verb} pods with spec.nodeName set to itself");
    Ok(())
}

fn check_status(new: &Value, old: &Value, node: &str) -> Result<(), Refusal> {
    check_own(old, node, "update pod status for")?;
    let labels = |pod: &Value| pod["metadata"]["labels"].as_object().cloned().unwrap_or_default();
    require!(labels(new) == labels(old), "node {node:?} cannot update labels through pod status");
    for field in CLAIM_STATUSES {
        require!(same(&new["status"][field], &old["status"][field]), "node {node:?} cannot update status.{field}");
    }
    Ok(())
}

fn check_mirror(review: &Review<'_>, pod: &Value, node: &str) -> Result<(), Refusal> {
    require!(pod::is_mirror(pod), "pod does not have {MIRROR:?} annotation, node {node:?} can only create mirror pods");
    check_own(pod, node, "create")?;
    let owners = items(&pod["metadata"], "ownerReferences");
    require!(owners.len() <= 1, "node {node:?} can only create pods with a single owner reference set to itself");
    let owner = owners.first().unwrap_or_default();
    let is_node = owner["apiVersion"] == "v1" && owner["kind"] == "Node" && owner["name"] == node;
    require!(is_node, "node {node:?} can only create pods with an owner reference set to itself");
    require!(
        owner["controller"] == true,
        "node {node:?} can only create pods with a controller owner reference set to itself"
    );
    require!(
        owner["blockOwnerDeletion"] != true,
        "node {node:?} must not set blockOwnerDeletion on an owner reference"
    );
    let stored = review.existing(&NODE, node)?;
    let (named, real) = (text(owner, "uid"), text(&stored["metadata"], "uid"));
    require!(named == real, "node {node} UID mismatch: expected {named} got {real}");
    match pod::referenced_resource(pod) {
        Some(resource) => {
            Err(Refusal::Forbidden(format!("node {node:?} can not create pods that reference {resource}")))
        }
        None => Ok(()),
    }
}
