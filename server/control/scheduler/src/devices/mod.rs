//! Dynamic resource allocation with structured parameters (KEP-4381): finds devices for
//! ResourceClaims.

mod allocation;
pub mod allocator;
mod attributes;
mod capacity;
pub mod extended;
pub mod inventory;
pub mod pre_bind;
pub mod requests;

use crate::model::Node;

/// The declared feature of the nodes that honor `skipNodeOperations`.
const OPTIONAL_NODE_OPERATIONS: &str = "DRAOptionalNodeOperations";

/// Whether a node can use devices that have `skipNodeOperations`.
pub fn can_skip_operations(node: &Node) -> bool {
    node.declared_features.iter().any(|feature| feature.as_str() == OPTIONAL_NODE_OPERATIONS)
}
