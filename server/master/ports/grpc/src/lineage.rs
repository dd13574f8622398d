//! The lineage in the watches of caches. Two restores of one backup use the same revisions for
//! different changes, so a revision alone does not say what a cache has.

use raft_node::Node;
use raft_state::store::Store;
use tonic::Status;

/// The id of this cluster's lineage; 0 until a leader has stored one.
pub(super) fn id(node: &Node) -> u64 {
    let lineage = node.snapshot().cluster_metadata().lineage(node.cluster_id());
    lineage.map_or(0, |lineage| lineage.id.0)
}

/// Refuses a watch that goes on from the state of another cluster.
pub(super) fn check(node: &Node, expected: u64) -> Result<(), Status> {
    if expected == 0 || expected == id(node) {
        return Ok(());
    }
    Err(Status::out_of_range("the revision is one of another lineage; read the content again"))
}
