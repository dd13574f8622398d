//! Tests of the log and the state on disk.

mod damage;
mod history;
mod memory;
mod salvage;
mod snapshot_install;
mod state;
