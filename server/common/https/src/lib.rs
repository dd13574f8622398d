//! The HTTPS server of API and metrics ports: TLS, the identity of a connection, HTTP/1.1 and
//! HTTP/2, and middleware.
//!
//! All of it runs for every connection or request. No public function is generic, and the server's
//! future is boxed: hyper's and axum's generic code is compiled here, at this crate's level of
//! optimisation, and in no caller.

pub mod catch_up;
pub mod client_authentication;
pub mod connection_identity;
mod containment;
pub mod drained_body;
pub mod https_server;
pub mod middleware;
mod write_batching;
