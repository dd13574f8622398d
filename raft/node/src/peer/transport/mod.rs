//! The transport of the peer protocol: sockets, TLS and HTTP/2.

use std::time::Duration;

pub(crate) mod channel;
pub(crate) mod external;
pub(crate) mod link;
pub(crate) mod resolver;
pub(crate) mod socket;
pub(crate) mod tls;
pub(crate) mod tls_channel;

/// HTTP/2's window: large enough that replication does not wait for window updates.
pub(crate) const WINDOW_BYTES: u32 = 16 << 20;

/// Interval and timeout of HTTP/2's pings, which find a hung process or proxy. A ping may queue
/// behind megabytes on a narrow link.
pub(crate) const PING_TIME: Duration = Duration::from_secs(30);
