//! The controllers of nodes, and of the pods on nodes that fail.

pub(super) mod failover;
pub(super) mod lifecycle;
pub(super) mod pod_gc;
pub(super) mod taint_eviction;
mod taints;
pub(super) mod ttl;
pub(super) mod zones;
