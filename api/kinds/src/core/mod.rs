//! Kinds of the core group except Pod, and Lease.

pub mod component_status;
pub mod config_map;
pub mod endpoints;
pub mod event;
pub mod failover;
pub mod lease;
pub mod limit_range;
pub mod namespace;
pub mod node;
pub mod pod_template;
pub mod replication_controller;
pub mod resource_quota;
pub mod secret;
pub mod service;
pub mod service_account;
pub mod serving;
