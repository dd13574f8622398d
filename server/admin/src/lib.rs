//! The administrator's commands: `certs`, `cluster`, `health`, `keys`, `snapshot` and `top`.

pub mod certs;
pub mod cluster;
pub mod health;
pub mod keys;
mod kubeconfig;
mod output;
pub mod snapshot;
pub mod top;
