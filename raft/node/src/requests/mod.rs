//! What clients ask for: writes, linearizable reads and leases.

pub(crate) mod burst;
pub(crate) mod leases;
pub(crate) mod propose;
pub(crate) mod read;
