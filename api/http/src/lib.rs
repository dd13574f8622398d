//! The HTTP client, on hyper: TCP, proxies, TLS and HTTP/1.1.
//!
//! A [`Route`] opens a connection, and [`http1`] sends requests on it. [`HttpClient`] does both for
//! a URL. Callers decide how long to keep a connection: hyper-util's client pools by URL, but one
//! address can be reached through several tunnels and with several certificates.

mod authorities;
mod client;
mod error;
pub mod http1;
mod proxy;
mod proxy_rules;
mod route;
mod stream;
mod verifier;

pub use authorities::Authorities;
pub use client::{HttpClient, StallLimits, body, body_within};
pub use error::{Error, ProxyError};
pub use proxy::Proxy;
pub use proxy_rules::ProxyRules;
pub use route::{Route, Tls};
pub use stream::{Address, Stream, connect_any};
pub use verifier::Verifier;
