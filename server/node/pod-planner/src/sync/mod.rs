//! The reconciliation of one pod with a container runtime: `step(pod, observed)` gives actions,
//! `report` its status.
//!
//! Both depend on what the runtime shows, not on a record of what the agent did. So an agent that
//! restarts goes on where the last one stopped, and touches no running container.

pub mod fencing;
mod observed;
mod plan;
pub mod probe;
mod progress;
pub mod report;
pub mod resize;
#[cfg(test)]
mod tests;

pub use observed::{Failure, Fencing, Instance, Kill, Observed, Sandbox, State, Target};
pub use plan::{Action, Plan, active_deadline_us, grace_s, is_ending, step};
pub use probe::Health;
