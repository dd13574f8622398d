//! The scheduler's cache: nodes with their pods, and the other objects that plugins read.

mod cluster;
mod domains;
mod label_index;
mod multimap;
mod node_info;
mod objects;
mod placements;

pub use cluster::Cluster;
pub use domains::Domains;
pub use label_index::{LabelIndex, SelectorIndex};
pub use multimap::MultiMap;
pub use node_info::{NodeIndex, NodeInfo};
pub use objects::{Cached, Index, Objects, Resource, claim_class, key_of, key_of_reference};
