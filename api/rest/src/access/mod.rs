//! Access control as a whole: its options, and the filters that join authentication, audit, flow
//! control and authorization.

mod attempt_scope;
pub(crate) mod config_file;
mod cross_site;
pub(crate) mod defaults;
pub(crate) mod filters;
pub(crate) mod first_attempt;
pub(crate) mod kubeconfig;
mod options;
pub(crate) mod ttl_cache;
pub(crate) mod webhook;

pub use config_file::ConfigError;
pub use cross_site::cross_site_refusal;
pub use kubeconfig::{ConfigFiles, ReviewWebhook, Webhook, WebhookUsers};
pub use options::{AccessOptions, Audit, AuditLog, RequestHeaders};

pub use crate::audit::annotations::{annotate, annotate_with};
pub use crate::audit::grpc_call::{AuditedCall, FAILED_WRITE};
pub use crate::audit::policy::AuditPolicy;
pub use crate::authentication::front_proxy::FrontProxy;
pub use crate::authentication::oidc::configuration::{
    ActiveAuthentication, AnonymousChanged, AuthenticationConfiguration,
};
pub use crate::authentication::static_tokens::StaticTokens;
pub use crate::authentication::watch_token::WatchToken;
pub use crate::authorization::abac::AbacPolicy;
pub use crate::authorization::authorizers::{Authorizer, Authorizers, WebhookAuthorizer};
pub use crate::authorization::configuration::read_authorizers;
pub use crate::authorization::key_grants::{Grantee, KeyVerb};
pub use crate::metrics::access::CertificateExpiry;
