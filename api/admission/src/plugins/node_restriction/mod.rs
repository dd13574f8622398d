//! NodeRestriction: a node may change itself and what belongs to its pods. The Node authorizer decides by the path of a
//! request; this plugin by its object.

mod credentials;
mod node;
mod pods;

use api_json::Value;
use api_kinds::equality::same;
use api_kinds::path::copy;

use crate::review::{Plugin, Refusal, Review, require};

/// In the mutating phase, so that it judges what the node has sent, and not what webhooks add.
pub(super) const PLUGIN: Plugin =
    Plugin { mutate: |review, object| check(review, object), ..Plugin::new("NodeRestriction", &[]) };

fn check(review: &mut Review<'_>, object: &Value) -> Result<(), Refusal> {
    let Some(node) = review.node else { return Ok(()) };
    require!(!node.is_empty(), "could not determine node from user \"system:node:\"");
    match review.kind.builtin_name() {
        "Node" => node::check(review, object, node)?,
        "Pod" => pods::check(review, object, node)?,
        "PersistentVolumeClaim" => check_claim(review, object, node)?,
        "ServiceAccount" if review.subresource == "token" => credentials::check_token(review, &object["spec"], node)?,
        "PodCertificateRequest" => credentials::check_pod_certificate(review, &object["spec"], node)?,
        "CertificateSigningRequest" if review.creates() => credentials::check_node_certificate(object, node)?,
        "Lease" => {
            require!(
                review.namespace == "kube-node-lease",
                "can only access leases in the \"kube-node-lease\" system namespace"
            );
            require!(review.name == node, "can only access node lease with the same name as the requesting node");
        }
        "CSINode" => require!(review.name == node, "can only access CSINode with the same name as the requesting node"),
        "ResourceSlice" => {
            let (verb, slice) = if review.creates() { ("create", object) } else { ("change", review.old) };
            require!(
                slice["spec"]["nodeName"] == node,
                "can only {verb} ResourceSlice with the same NodeName as the requesting node"
            );
        }
        _ => {}
    }
    Ok(())
}

/// A node reports the progress of an expansion, and nothing else.
fn check_claim(review: &Review<'_>, claim: &Value, node: &str) -> Result<(), Refusal> {
    require!(review.updates("status"), "may only update PVC status");
    let (old, mut rest) = (review.old, claim.clone());
    for field in ["capacity", "conditions", "allocatedResources", "allocatedResourceStatuses"] {
        copy(&mut rest["status"], &old["status"], field);
    }
    for field in ["resourceVersion", "managedFields"] {
        copy(&mut rest["metadata"], &old["metadata"], field);
    }
    require!(
        ["metadata", "spec", "status"].iter().all(|part| same(&rest[part], &old[part])),
        "node {node:?} is not allowed to update fields other than status.quantity and status.conditions"
    );
    Ok(())
}
