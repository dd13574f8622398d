//! Worlds in which disks are emptied, partly deleted, restored, filled and damaged, beside crashes,
//! partitions and membership changes.
//!
//! No consensus survives every such history. The [`schedule`] draws freely, and the injector skips
//! each fault that would leave the fault model of `jepsen/README.md`. So every finding is a
//! broken promise.

mod availability;
mod damage;
mod disk_copy;
pub mod faults;
pub mod injector;
mod member_changes;
mod quorum;
pub mod schedule;
mod witnesses;
pub mod world;
