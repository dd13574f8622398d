//! The controllers of the cluster's address ranges, and of the Service for its DNS.

pub(super) mod cluster_dns;
pub(super) mod node_ipam;
pub(super) mod service_cidr;
