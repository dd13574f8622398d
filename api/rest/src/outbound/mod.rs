//! Outbound requests: what the API dials for its users. Webhooks, aggregated APIs, kubelets,
//! proxied pods.
//!
//! A [`Dialer`] sends one request to one [`Peer`]; the shell has the one with sockets. An
//! [`Endpoint`] adds what every caller needs: the lookup of a Service, a timeout, and a size limit.
//! Nothing here follows a redirect.

mod endpoint;
pub(crate) mod forward;
pub(crate) mod service_resolver;

pub use crate::dialer::{
    ClientCertificate, CredentialSource, Credentials, DialError, Dialer, InProcess, NoNetwork,
    Peer, Proxy, Tls, Trust,
};
pub use endpoint::Endpoint;
pub(crate) use endpoint::read_limited;
