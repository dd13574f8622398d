//! What both kinds of worlds are made of: virtual time, tasks, random numbers, faults, and the
//! clients' view of the cluster.

pub mod client_history;
pub mod clock;
pub mod cluster;
pub mod fault;
pub mod link;
pub mod log_id;
pub mod rng;
pub mod state_image;
pub mod tasks;
pub mod trace;
