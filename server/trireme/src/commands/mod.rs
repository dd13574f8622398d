//! Commands of the command line, except those that run a service: `master`, `agent`, `front_door`.

pub mod certs;
pub mod cluster;
pub mod dev;
pub mod health;
pub mod keys;
pub mod local;
pub mod network;
mod output;
pub mod snapshot;
pub mod top;
