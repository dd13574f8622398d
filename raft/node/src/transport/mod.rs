//! The transport of the peer protocol: sockets, TLS, and how calls share a connection.

pub(crate) mod channel;
pub(crate) mod framing;
pub(crate) mod link;
pub(crate) mod resolver;
pub(crate) mod socket;
pub(crate) mod tls;
pub(crate) mod tls_channel;
