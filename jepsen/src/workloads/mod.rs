//! Workloads: what clients do, one a file, one row each in [`ALL`].

mod append;
pub mod bank;
mod cas;
pub mod controllers;
mod counter;
mod crds;
mod front_door;
mod history;
mod lease;
pub mod ledger;
mod lock;
mod nodes;
mod object_client;
mod objects;
pub mod quota;
mod rbac;
mod ready;
mod register;
mod restore;
mod set;
mod toggle;
mod undo;
mod watch;
mod watcher;
pub mod workload;

use workload::Workload;

pub static ALL: &[&Workload] = &[
    &register::WORKLOAD,
    &cas::WORKLOAD,
    &objects::WORKLOAD,
    &set::WORKLOAD,
    &watch::WORKLOAD,
    &controllers::WORKLOAD,
    &nodes::WORKLOAD,
    &rbac::WORKLOAD,
    &quota::WORKLOAD,
    &crds::WORKLOAD,
    &append::WORKLOAD,
    &counter::WORKLOAD,
    &bank::WORKLOAD,
    &ledger::WORKLOAD,
    &lease::WORKLOAD,
    &lock::WORKLOAD,
    &restore::WORKLOAD,
    &history::WORKLOAD,
    &undo::WORKLOAD,
    &ready::WORKLOAD,
    &front_door::WORKLOAD,
];

/// The workloads that `--sample` leaves out, with their planted bugs.
pub const BEYOND_SAMPLE: [&str; 6] =
    ["counter", "front-door", "history", "ready", "restore", "undo"];
/// Those of them that run in Docker all the same: they use the cluster as a program in Compose
/// does.
pub const IN_DOCKER: [&str; 2] = ["counter", "front-door"];

/// Finds a workload by its name.
pub fn find(name: &str) -> Option<&'static Workload> {
    ALL.iter().copied().find(|workload| workload.name == name)
}
