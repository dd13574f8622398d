//! OpenID Connect: ID tokens of other issuers, by kube-apiserver's structured configuration.

pub(super) mod authenticator;
pub(crate) mod configuration;
mod expression;
mod key_set;
mod mapping;
