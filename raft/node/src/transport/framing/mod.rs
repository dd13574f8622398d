//! The framing of calls between members: gRPC's messages and statuses, without HTTP/2.
//!
//! Members send small messages on a few streams that stay open, and HTTP/2 costs more than such a message. Here one task serves
//! a connection and all its calls. TLS negotiates it by [`ALPN`]; a peer that does not offer it gets HTTP/2.
//!
//! The calls of a connection share one window: a call whose messages nobody reads holds up the others in that direction.

mod body;
pub(crate) mod client;
mod connection;
mod frame;
pub(crate) mod server;
#[cfg(test)]
mod tests;

/// The name of this framing in the TLS handshake.
pub(crate) const ALPN: &[u8] = b"trireme-peer/1";

/// So many bytes of messages may be on their way or unread, so that replication does not wait for window updates.
pub(crate) const WINDOW_BYTES: u32 = 16 << 20;
