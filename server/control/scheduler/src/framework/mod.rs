//! The scheduling framework: what a plugin is, and how the plugins of a profile choose a node.

mod cycle;
mod diagnosis;
mod plugin;
mod plugin_set;
mod profile;
mod reservation;
pub mod score;

pub use cycle::{Cycle, DryRun};
pub use diagnosis::Diagnosis;
pub use plugin::{
    ClusterEvent, Plugin, PluginState, PostFilterResult, PreFilterResult, Preemption, Registration,
    Rejection, Scope, arguments, duration, within,
};
pub use plugin_set::PluginSet;
pub use profile::{Enabled, Profile};
pub use reservation::{Action, Request, Reservation, Step};
