//! Writes of the log that the disk has not finished.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// Writes in progress, and the duration of the latest finished one.
#[derive(Debug, Default)]
pub(crate) struct PendingWrites {
    tickets: Mutex<Tickets>,
    latest: Mutex<Duration>,
}

#[derive(Debug, Default)]
struct Tickets {
    /// How many were issued, which is also the newest ticket.
    issued: u64,
    /// When each write in progress began, by ticket.
    pending: BTreeMap<u64, Instant>,
}

impl PendingWrites {
    /// Records that a write begins. Returns the ticket for [`Self::end`].
    pub(crate) fn begin(&self) -> u64 {
        let Tickets { issued, pending } = &mut *self.tickets.lock();
        *issued += 1;
        pending.insert(*issued, Instant::now());
        *issued
    }

    /// Records that a write is durable, or has failed. Returns how long it took.
    pub(crate) fn end(&self, ticket: u64) -> Duration {
        let begun = self.tickets.lock().pending.remove(&ticket);
        let took = begun.map(|at| at.elapsed()).unwrap_or_default();
        *self.latest.lock() = took;
        took
    }

    /// How long the write took that ended last.
    pub(crate) fn latest(&self) -> Duration {
        *self.latest.lock()
    }

    /// The age of the oldest write in progress.
    pub(crate) fn waiting(&self) -> Option<Duration> {
        self.tickets.lock().pending.first_key_value().map(|(_, begun)| begun.elapsed())
    }

    /// How many writes have begun.
    pub(crate) fn begun(&self) -> u64 {
        self.tickets.lock().issued
    }

    /// The ticket of the oldest write in progress.
    pub(crate) fn oldest(&self) -> Option<u64> {
        self.tickets.lock().pending.first_key_value().map(|(ticket, _)| *ticket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_write_is_the_first_that_has_not_ended() {
        let writes = PendingWrites::default();
        assert_eq!(writes.oldest(), None);
        let (a, b) = (writes.begin(), writes.begin());
        assert_eq!(writes.oldest(), Some(a));
        writes.end(a);
        assert_eq!(writes.oldest(), Some(b));
        writes.end(b);
        assert_eq!(writes.oldest(), None);
    }
}
