//! Connections to etcd's API on three members, for `./x bench scale` and the training load.

pub mod client;
pub mod measured_store;
