//! The node agent, as a state machine without side effects: which containers to start and stop, and what status to report.
//!
//! The caller passes in the pods of the API, the observations of its container runtime, and the time. It gets actions for the
//! runtime and the status for the API. [`sync`], [`spec`] and [`policy`] are for real containers, [`lifecycle`] for simulated ones.
//!
//! Invariants:
//! - a container starts only after all init containers before it have succeeded;
//! - a pod with a deletion timestamp starts no container, and is removed from the API only when none runs;
//! - a pod that is Succeeded or Failed stays so.

pub mod lifecycle;
pub mod node;
pub mod pod;
pub mod policy;
pub mod spec;
pub mod status;
pub mod sync;

pub use lifecycle::{Action, Observation, PodRun, Step};
pub use pod::Pod;
