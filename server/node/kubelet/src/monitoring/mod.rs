//! What the node shows to monitoring: its pages of metrics, and its configuration. All is computed
//! during the request.

pub mod cadvisor;
pub mod configz;
pub mod metrics;
