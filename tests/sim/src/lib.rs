//! A deterministic simulator: a whole cluster in one thread, from one seed.
//!
//! A seed draws a plan: the size of the cluster, timings, faults, workloads. A simulated world then
//! runs the plan in virtual time. There are two kinds of worlds: [`real`] runs raft/node as it
//! ships, and [`model`] a faster model of Raft. The state machine, the event feed, the
//! retry window and all above them are the code that ships in both, up to the API, the manager with
//! its controllers and scheduler, and the decisions of nodes ([`kube`]). A
//! [`checkers::monitor::Monitor`] sees every applied entry and every answer, and reports properties
//! that do not hold. The same seed gives the same world, step by step.

pub mod checkers;
pub mod common;
pub mod kube;
pub mod model;
pub mod overrides;
pub mod real;
pub mod simulation;
pub mod sweep;
pub mod workloads;
