//! Stalled clients: while requests wait for memory, a client that does not read its response is disconnected.
//!
//! Ending the response would not be enough, because the HTTP server keeps the bytes that it has taken until the connection closes.

use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

/// A client has stalled when it takes no piece of a response for this long. With the socket's buffers, that is a rate below about 20 kB/s.
const STALL_TIME: Duration = Duration::from_secs(10);
/// The least time between two searches, each of which looks at every open response.
pub(crate) const SEARCH_EVERY: Duration = Duration::from_secs(1);

/// A response that has been read for less than this keeps few replaced versions.
const SLOW_TIME: Duration = Duration::from_secs(2);

/// A client's connection, which the pool can ask its server to close.
#[derive(Clone, Default)]
pub struct Connection(Arc<Notify>);

impl Connection {
    /// Waits until the connection must be closed.
    pub async fn stalled(&self) {
        self.0.notified().await;
    }
}

/// How one response is being read.
pub(crate) struct Progress {
    connection: Connection,
    unread: Mutex<Unread>,
}

struct Unread {
    pieces: usize,
    /// When the client last took a piece, or had none to take.
    since: Instant,
    /// Since when the response has had more to send.
    busy_since: Option<Instant>,
}

impl Progress {
    pub(crate) fn offer_piece(&self) {
        let mut unread = self.unread.lock();
        if unread.pieces == 0 {
            unread.since = Instant::now();
        }
        unread.busy_since.get_or_insert_with(Instant::now);
        unread.pieces += 1;
    }

    pub(crate) fn take_piece(&self) {
        let mut unread = self.unread.lock();
        unread.pieces -= 1;
        unread.since = Instant::now();
    }

    pub(crate) fn set_idle(&self) {
        self.unread.lock().busy_since = None;
    }
}

/// The open responses of a pool.
#[derive(Default)]
pub(crate) struct Stalls {
    responses: Mutex<Vec<Weak<Progress>>>,
    searched_at: Mutex<Option<Instant>>,
}

impl Stalls {
    pub(crate) fn register(&self, connection: Connection) -> Arc<Progress> {
        let progress = Arc::new(Progress {
            connection,
            unread: Mutex::new(Unread { pieces: 0, since: Instant::now(), busy_since: None }),
        });
        let mut responses = self.responses.lock();
        // Cleaning only before the list would grow costs a constant for each insertion.
        if responses.len() == responses.capacity() {
            responses.retain(|response| response.strong_count() > 0);
            let live = responses.len();
            responses.reserve(live);
        }
        responses.push(Arc::downgrade(&progress));
        progress
    }

    pub(crate) fn disconnect_slowest(&self) -> bool {
        let responses = self.responses.lock();
        let busy = responses.iter().filter_map(Weak::upgrade).filter_map(|response| {
            let since = response.unread.lock().busy_since?;
            (since.elapsed() >= SLOW_TIME).then_some((since, response))
        });
        let Some((_, slowest)) = busy.min_by_key(|(since, _)| *since) else { return false };
        slowest.set_idle();
        slowest.connection.0.notify_one();
        true
    }

    /// Disconnects all stalled clients.
    pub(crate) fn disconnect(&self) {
        let now = Instant::now();
        let Some(mut searched_at) = self.searched_at.try_lock() else { return };
        if searched_at.is_some_and(|then| now < then + SEARCH_EVERY) {
            return;
        }
        *searched_at = Some(now);
        for response in self.responses.lock().iter().filter_map(Weak::upgrade) {
            let unread = response.unread.lock();
            if unread.pieces > 0 && now >= unread.since + STALL_TIME {
                response.connection.0.notify_one();
            }
        }
    }
}
