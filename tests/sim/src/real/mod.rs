//! Worlds over raft/node as it ships, openraft included: everything from the proposal of a client
//! to apply, over a simulated network, disk and clock.
//!
//! Each process has a tokio runtime of its own with its own clock, which the world advances by a
//! millisecond at a time. A crash drops the runtime with all its tasks, wherever they are. The
//! [`network`] carries calls between members frame by frame; the log is on a [`disk`] that loses
//! what was not synced. Workloads and checkers are those of the model worlds.

pub mod crash_point;
pub mod directory_copy;
pub mod disk;
pub mod disk_loss;
pub mod environment;
pub mod failover;
pub mod faults;
pub mod lasting;
pub mod log_writer;
pub mod machine;
pub mod network;
pub mod plan;
pub mod run;
pub mod scripts;
pub mod settings;
pub mod state_files;
pub mod store;
pub mod subprocess;
pub mod world;
