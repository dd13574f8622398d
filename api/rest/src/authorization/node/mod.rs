//! The Node authorizer: a node reads what its own pods need, and nothing else.

pub(super) mod authorizer;
pub(crate) mod graph;
mod references;
