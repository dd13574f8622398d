//! Configuration: where settings come from, and what is wrong with them.

pub mod access;
pub mod duration;
pub mod errors;
mod settings;
mod webhook;

pub use settings::{ConfigFile, ShowArgs, merge, run};
