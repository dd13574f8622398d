//! certificates.k8s.io/v1: requests for certificates, and bundles of trust anchors.

pub(crate) mod key_pair;
pub mod pod_request;
pub mod signer;
pub mod signing_request;
pub mod trust_bundle;
pub mod x509;

const GROUP: &str = "certificates.k8s.io";
