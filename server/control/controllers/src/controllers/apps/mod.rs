//! The controllers of workloads that keep pods running.

mod counts;
pub(super) mod daemon_set;
pub(super) mod deployment;
pub(super) mod replica_set;
pub(super) mod replication_controller;
mod revisions;
pub(super) mod stateful_set;
