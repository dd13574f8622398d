//! What a node may do to pods: report on its own, delete and evict them, and mirror its static
//! pods.

use api_json::Value;
use api_kinds::core::node::NODE;
use api_kinds::equality::same;
use api_kinds::pod::POD;
use api_types::core::{Node, Pod, PodStatus};
use api_types::meta::OwnerReference;
use api_types::{Field, View};

use crate::pod::{self, MIRROR};
use crate::review::{Operation, Refusal, Review, require};

/// The fields of a status that name claims, which the node of the pod may then read.
const CLAIM_STATUSES: [Field<PodStatus, Value>; 2] = [
    PodStatus::RESOURCE_CLAIM_STATUSES.untyped(),
    PodStatus::EXTENDED_RESOURCE_CLAIM_STATUS.untyped(),
];

pub(super) fn check(review: &Review<'_>, object: &Value, node: &str) -> Result<(), Refusal> {
    match (review.subresource, review.operation) {
        ("", Operation::Create) => check_mirror(review, Pod::of(object), node),
        ("", Operation::Delete) => check_own(Pod::of(review.old), node, "delete"),
        ("status", _) => check_status(Pod::of(object), Pod::of(review.old), node),
        ("eviction", _) => check_own(&review.existing(&POD, review.name)?, node, "evict"),
        ("", _) => Err(Refusal::Forbidden(format!(
            "unexpected operation \"UPDATE\", node {node:?} can only create and delete mirror pods"
        ))),
        (other, _) => Err(Refusal::Forbidden(format!(
            "unexpected pod subresource {other:?}, only 'status' and 'eviction' are allowed"
        ))),
    }
}

fn check_own(pod: &Pod, node: &str, verb: &str) -> Result<(), Refusal> {
    require!(
        pod.spec().node_name() == node,
        "node {node:?} can only {verb} pods with spec.nodeName set to itself"
    );
    Ok(())
}

fn check_status(new: &Pod, old: &Pod, node: &str) -> Result<(), Refusal> {
    check_own(old, node, "update pod status for")?;
    let labels = |pod: &Pod| pod.metadata().labels().present().cloned().unwrap_or_default();
    require!(labels(new) == labels(old), "node {node:?} cannot update labels through pod status");
    for field in CLAIM_STATUSES {
        require!(
            same(new.status().get(field), old.status().get(field)),
            "node {node:?} cannot update status.{field}"
        );
    }
    Ok(())
}

fn check_mirror(review: &Review<'_>, pod: &Pod, node: &str) -> Result<(), Refusal> {
    require!(
        pod::is_mirror(pod),
        "pod does not have {MIRROR:?} annotation, node {node:?} can only create mirror pods"
    );
    check_own(pod, node, "create")?;

    let owners = pod.metadata().owner_references();
    require!(
        owners.len() <= 1,
        "node {node:?} can only create pods with a single owner reference set to itself"
    );
    let owner = owners.first().unwrap_or(OwnerReference::absent());
    let is_node = owner.api_version() == "v1" && owner.kind() == "Node" && owner.name() == node;
    require!(is_node, "node {node:?} can only create pods with an owner reference set to itself");
    require!(
        owner.controller() == Some(true),
        "node {node:?} can only create pods with a controller owner reference set to itself"
    );
    require!(
        owner.block_owner_deletion() != Some(true),
        "node {node:?} must not set blockOwnerDeletion on an owner reference"
    );

    let stored: Node = review.existing(&NODE, node)?;
    let named = owner.uid();
    let real = stored.metadata().uid();
    require!(named == real, "node {node} UID mismatch: expected {named} got {real}");

    match pod::referenced_resource(pod) {
        Some(resource) => Err(Refusal::Forbidden(format!(
            "node {node:?} can not create pods that reference {resource}"
        ))),
        None => Ok(()),
    }
}
