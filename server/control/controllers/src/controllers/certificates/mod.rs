//! Certificate requests: those of kubelets are approved, those for the cluster's signers signed,
//! and old ones deleted.

pub(super) mod approver;
pub(super) mod cleaner;
mod profiles;
mod request;
pub(super) mod signer;
pub(super) mod trust_bundle;
