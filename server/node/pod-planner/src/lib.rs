//! The node agent, as a state machine without side effects: which containers to start and stop, and
//! what status to report.
//!
//! The caller passes in the pods of the API, the observations of its container runtime, and the
//! time. It gets actions for the runtime and the status for the API. Real and simulated nodes both
//! run [`sync`].
//!
//! Invariants:
//! - a container starts only after all init containers before it have succeeded;
//! - a pod with a deletion timestamp starts no container, and is removed from the API only when
//!   none runs;
//! - a pod that is Succeeded or Failed stays so.

pub mod node;
pub mod policy;
pub mod resources;
pub mod spec;
pub mod sync;
pub mod usage;
