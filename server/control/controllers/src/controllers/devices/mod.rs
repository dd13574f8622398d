//! The controllers of dynamic resource allocation. The scheduler allocates devices; these create
//! the claims, release them, and evict the pods of tainted devices.

pub(super) mod pod_claims;
pub(super) mod release;
pub(super) mod taint_eviction;
pub(super) mod taint_rule_status;
mod taints;
