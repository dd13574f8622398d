//! Pods and nodes, reduced to what scheduling depends on.

mod class;
mod node;
mod pod;
mod reader;
mod resources;
mod terms;

pub use class::{ClassId, PodClass};
pub use node::{Node, Taint};
pub use pod::{Pod, PodKey};
pub use reader::PodReader;
pub use resources::Resources;
pub use terms::{NodeAffinity, NodeSelector, PodTerm, SpreadConstraint, Toleration};

use api_json::Value;

/// The strings of a list field.
pub fn strings<'a>(value: &'a Value, field: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    api_kinds::path::items(value, field).iter().filter_map(Value::as_str)
}
