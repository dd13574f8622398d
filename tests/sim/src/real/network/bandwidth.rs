//! Bandwidth of links, and TCP's slow start on their connections.

use std::collections::BTreeMap;

/// Bodies travel in parts of this size, as HTTP/2's frames do, so that a receiver sees a large
/// message make progress.
pub(super) const PART_BYTES: usize = 16 << 10;
/// Linux's initial congestion window: ten packets.
const INITIAL_WINDOW_BYTES: u64 = 14_600;
/// A link buffers this much. The rest of a large message waits at its sender, where it delays no
/// other connection.
const QUEUE_US: u64 = 20_000;

/// The sender, the receiver, and the number of a connection between them.
pub(super) type ConnectionId = (u64, u64, u64);

#[derive(Default)]
struct Connection {
    window_bytes: u64,
    busy_until_us: u64,
}

/// What the links and connections still have to send.
pub(super) struct Bandwidth {
    mbit_per_s: u64,
    link_busy_until_us: BTreeMap<(u64, u64), u64>,
    connections: BTreeMap<ConnectionId, Connection>,
}

impl Bandwidth {
    pub(super) fn new(mbit_per_s: u64) -> Self {
        Self { mbit_per_s, link_busy_until_us: BTreeMap::new(), connections: BTreeMap::new() }
    }

    /// Queues a frame, and returns the time until it has left.
    pub(super) fn send(
        &mut self,
        id: ConnectionId,
        bytes: u64,
        now_us: u64,
        round_trip_us: u64,
    ) -> u64 {
        let link_us = self.link_busy_until_us.entry((id.0, id.1)).or_default();
        *link_us = now_us.max(*link_us) + bytes * 8 / self.mbit_per_s;
        if bytes < PART_BYTES as u64 {
            return QUEUE_US.min(*link_us - now_us);
        }
        let connection = self.connections.entry(id).or_default();
        if connection.window_bytes == 0
            || now_us > connection.busy_until_us + super::RESEND_US + round_trip_us
        {
            connection.window_bytes = INITIAL_WINDOW_BYTES;
        }
        let paced_us =
            now_us.max(connection.busy_until_us) + bytes * round_trip_us / connection.window_bytes;
        connection.window_bytes += bytes;
        connection.busy_until_us = paced_us.max(*link_us);
        connection.busy_until_us - now_us
    }
}
