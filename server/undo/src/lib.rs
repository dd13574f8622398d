//! Undo: a plan from the history of objects, and the requests that carry it out. Requests and time go through [`api::Api`], so
//! that `trireme undo` and the simulator run the same code.

pub mod api;
mod apply;
#[cfg(test)]
mod apply_tests;
pub mod change;
pub mod diff;
mod kinds;
mod plan;
mod survey;
#[cfg(test)]
mod tests;

pub use apply::apply;
pub use plan::{Action, Plan, Step, is_noise};
pub use survey::{last_change, note_lost_data, settled_plan};
