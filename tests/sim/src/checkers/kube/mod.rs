//! Properties of Kubernetes' objects.

pub mod at_rest;
pub mod bindings;
pub mod budgets;
pub mod capacity;
pub mod claims;
pub mod dead_endpoints;
pub mod deployments;
pub mod garbage;
pub mod job_counts;
pub mod ordinals;
pub mod pod_runs;
pub mod quotas;
pub mod replica_set;
