//! Decisions about the node as a whole: which pods it takes, and which it gives up under pressure.

pub mod admission;
pub mod eviction;
pub mod image_access;
mod preemption;
pub mod pressure;
pub mod reclaim;
