//! Worlds over a model of Raft: small and fast. The state machine and everything above it are the
//! code that ships.
//!
//! A [`world::World`] holds the machines, their [`disk`]s and the [`network`]; each runs a
//! [`raft::Raft`]. [`faults`] act on a world, a [`plan`] is drawn from a seed, and [`run`] puts
//! them together.

pub mod disk;
pub mod faults;
pub mod machine;
pub mod network;
pub mod plan;
pub mod raft;
pub mod run;
pub mod settings;
pub mod store;
pub mod world;
