//! Pods and nodes, reduced to what scheduling depends on.

mod class;
mod node;
mod pod;
mod reader;
mod resources;
mod terms;

pub use api_kinds::selector::NodeSelector;
pub use class::{ClassId, PodClass};
pub use node::{Node, Taint};
pub(crate) use pod::VolumeClaim;
pub use pod::{Pod, PodKey};
pub use reader::{PodReader, RESIZE_EVALUATED, RESIZE_EVALUATED_REASON};
pub use resources::Resources;
pub use terms::{NodeAffinity, PodTerm, SpreadConstraint, Toleration};

/// The labels of an object.
pub type Labels = api_types::MapOf<String>;
