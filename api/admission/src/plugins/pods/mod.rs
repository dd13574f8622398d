//! The plugins about pods.

pub(super) mod always_pull_images;
pub(super) mod anti_affinity;
pub(super) mod node_selector;
pub(super) mod priority;
pub(super) mod resize;
pub(super) mod runtime_class;
pub(super) mod security;
pub(super) mod service_account;
pub(super) mod toleration_restriction;
pub(super) mod tolerations;
pub(super) mod topology_labels;
