//! Authentication: the identity of a request, by front proxy, client certificate or bearer token,
//! and impersonation.

pub(crate) mod bearer_token;
mod bootstrap_token;
pub(crate) mod front_proxy;
mod impersonation;
mod legacy_token;
mod middleware;
pub(crate) mod oidc;
mod request_identity;
mod service_account;
pub(crate) mod state;
pub(crate) mod static_tokens;
pub(crate) mod token_check;
mod validity;
pub(crate) mod watch_token;
mod webhook;

pub(crate) use impersonation::impersonate;
pub(crate) use middleware::Impersonator;
pub use middleware::{identified, impersonated};
pub(crate) use request_identity::{authenticate, authenticate_token};
