//! The built-in admission plugins of kube-apiserver, as functions of a request and the state of the
//! cluster.
//!
//! A [`Chain`] runs the enabled plugins over a [`Review`]: their mutating half before the object is
//! validated, their validating half after. Everything that needs I/O is left to `api/rest`: the
//! [`Permission`]s that plugins require, webhooks, policies, and the write that charges a
//! [`quota`].

mod admin_access;
mod chain;
mod claim;
mod plugins;
mod pod;
mod pod_security;
pub mod quota;
mod review;
pub mod settings;
mod settings_error;
#[cfg(test)]
mod tests;

pub use admin_access::validate_admin_access;
pub use chain::{Chain, ChainError};
pub use plugins::SERVICE_TRAFFIC;
pub use pod::mounted_secrets;
pub use pod_security::{default_rule, pod_sources};
pub use review::{Cluster, Operation, Outcome, Permission, Refusal, Review};
pub use settings_error::SettingsError;
