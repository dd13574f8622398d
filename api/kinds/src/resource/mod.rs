//! resource.k8s.io/v1: dynamic resource allocation. All limits in these modules are Kubernetes'
//! own.

mod capacity;
pub mod claim;
mod claim_status;
mod device;
pub mod device_class;
pub mod device_taint_rule;
mod fields;
pub mod slice;

use crate::Kind;

const BASE: Kind = Kind { group: "resource.k8s.io", returns_deleted: true, ..Kind::BASE };
