//! The commands that work with a cluster's past: `history`, `undo` and `fork`. They are clients of
//! the API, with the caller's rights.

mod cluster;
pub mod fork;
pub mod history;
mod purge;
mod report;
mod terminal;
pub mod undo;
