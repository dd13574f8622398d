//! The administrator's commands: `certs`, `cluster`, `doctor`, `export`, `health`, `keys`,
//! `kubeconfig`, `snapshot` and `top`.

pub mod certs;
pub mod cluster;
mod cluster_report;
pub mod doctor;
pub mod export;
pub mod health;
pub mod keys;
pub mod moment;
pub mod output;
pub mod snapshot;
pub mod top;
pub mod user_kubeconfig;
pub mod version;

pub use trireme_cluster_flags as kubeconfig;
