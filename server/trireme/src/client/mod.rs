//! How commands, nodes and masters reach the API: the client of `api-kube`, kubeconfigs, and the readiness probe.

pub mod kubeconfig;
pub mod readiness;

pub use api_kube::{Client, Error, Options};
