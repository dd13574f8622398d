//! ServiceAccount tokens: JSON Web Tokens that the cluster signs and verifies, bound to an account
//! and perhaps to a pod, Secret or node; they end with whatever they are bound to.
//!
//! Claims are Kubernetes' own, so that every client that reads them there reads them here. Others
//! verify signatures by the keys that OpenID Connect discovery publishes.

pub(crate) mod claims;
mod issuer;
pub(crate) mod jwt;
mod keys;
pub mod short_rsa;

pub use issuer::Issuer;
pub use keys::{Algorithm, PublicKey, TokenKeys};
