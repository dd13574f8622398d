//! The controllers, as functions without side effects.
//!
//! A controller turns a [`View`] of the cluster into a [`Plan`]: a list of API requests. The
//! manager (`server/control/manager`) sends them through the same defaulting, admission and
//! validation as any other request, stamped with its epoch. Nothing here awaits, reads a clock or
//! does I/O, so that a test or a simulation can drive all of it.
//!
//! A controller is one file in `controllers/` and one row in [`controllers::ALL`].

mod aggregated_cache;
pub mod change;
pub mod controller;
pub mod controllers;
pub mod intent;
pub mod key;
mod node_settings;
pub mod now;
pub mod objects;
pub mod runner;
mod size;
mod timers;
pub mod view;

pub use aggregated_cache::{CachedGroup, OwnerAddress};
pub use change::Change;
pub use controller::Controller;
pub use intent::{Deletion, Intent, Plan, Target};
pub use key::Key;
pub use node_settings::NodeSettings;
pub use now::{Answers, Memory, Moment, Now, Observation, Refusal};
pub use runner::{MissedWork, PendingPlan, Runner};
pub use timers::{TimerAge, Timers};
pub use view::{Index, View};
