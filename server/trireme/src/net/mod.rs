//! HTTP servers and clients, over TCP and TLS.

pub mod connection_task;
pub mod containment;
mod drained_body;
pub mod graceful_shutdown;
pub mod http_client;
pub mod https_server;
pub mod tcp;
