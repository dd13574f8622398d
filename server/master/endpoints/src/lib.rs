//! The routes `/metrics` and `/trireme/…`, and the types that their clients read.

pub mod ca_rotation;
pub mod master_discovery;
pub mod metrics_port;
pub mod monitoring;
pub mod node_renewal;
pub mod reencryption;
pub mod revocation_check;
pub mod upgrade;
