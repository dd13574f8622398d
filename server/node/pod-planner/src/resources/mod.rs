//! What containers get for themselves: devices of plugins, claims of DRA drivers and exclusive
//! CPUs, aligned on NUMA nodes.

pub mod claims;
pub mod cpus;
pub mod devices;
mod ledger;
pub mod numa;
mod sharing;
#[cfg(test)]
mod tests;

pub use ledger::{Ledger, unexpected};
