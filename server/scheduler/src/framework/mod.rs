//! The scheduling framework: what a plugin is, and how the plugins of a profile choose a node.

mod cycle;
mod diagnosis;
mod plugin;
mod profile;
mod reservation;
pub mod score;

pub use cycle::{Cycle, Trial};
pub use diagnosis::Diagnosis;
pub use plugin::{
    Check, ClusterEvent, Plugin, Preemption, Prepared, Registration, Rejection, Remedy, Scope, arguments, duration,
    within,
};
pub use profile::{Enabled, PluginSet, Profile};
pub use reservation::{Action, Request, Reservation, Step};
