//! Structural schemas (KEP-2335), compiled to a tree of [`Node`]s, and the walks of an object along
//! one.

mod correlation;
pub(crate) mod defaulting;
mod embedded;
pub(crate) mod field_path;
pub(crate) mod formats;
mod node;
mod place;
pub(crate) mod pruning;
pub(crate) mod rule;
pub(crate) mod rules;
mod scalars;
pub(crate) mod validation;

pub(crate) use node::{JsonType, Node};
pub(crate) use place::Place;
