//! Tests of the log and the state on disk.

mod damage;
mod snapshot_install;
mod state;
