//! scheduling.k8s.io: priorities, and the kinds of gang scheduling.

pub(crate) mod delegation;
pub mod pod_group;
mod priority_class;
pub mod v1alpha3;
pub mod workload;

pub use priority_class::{PRIORITY_CLASS, SYSTEM_CLASSES, system_class};
