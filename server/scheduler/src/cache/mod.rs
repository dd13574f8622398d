//! The scheduler's cache: nodes with their pods, and the other objects that plugins read.

mod cluster;
mod domains;
mod multimap;
mod node_info;
mod objects;
mod placements;

pub use cluster::Cluster;
pub use domains::Domains;
pub use multimap::MultiMap;
pub use node_info::{NodeIndex, NodeInfo};
pub use objects::{Index, Objects, Resource, key_of, storage_class_of};
