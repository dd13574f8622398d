//! Direct reads: a read asks its peer from the runtime on which it has arrived, for itself and for those that wait with it.
//!
//! The way through Raft's thread and back wakes two more threads. But that thread keeps its pace when the API is overloaded, and
//! paces large rounds. So it takes over when many reads come together, or when an answer is late.

use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use planted_bugs::planted;
use tokio::runtime::{self, Handle};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::peer::connections::Lane;
use crate::read::read_index::{DIRECT_READS_MAX, PARTNER_WAIT, PeerRequests, ReadIndexConfirmer};

/// While reads share rounds, a round first lets the runtime's other tasks run so many times: the requests that have arrived join it.
const YIELDS: usize = 3;

/// Confirms reads, one round after the other. The first read of a round runs it.
pub(crate) struct DirectReads {
    confirmer: ReadIndexConfirmer,
    /// Locked during a round.
    requests: tokio::sync::Mutex<PeerRequests>,
    next: NextRound,
    /// Whether the last round had several reads.
    was_shared: AtomicBool,
    /// The runtime that has started the member. The connections run on it, and so callers elsewhere would gain nothing.
    runtime: runtime::Id,
}

/// The reads that wait for the next round beside its first one; `None` until there is a first one.
#[derive(Default)]
struct NextRound(Mutex<Option<Vec<oneshot::Sender<u64>>>>);

enum Place<'a> {
    First(OpenRound<'a>),
    Joined(oneshot::Receiver<u64>),
}

impl NextRound {
    fn join(&self) -> Place<'_> {
        let mut next = self.0.lock();
        let Some(joined) = &mut *next else {
            *next = Some(Vec::new());
            return Place::First(OpenRound(Some(self)));
        };
        let (sender, index) = oneshot::channel();
        joined.push(sender);
        Place::Joined(index)
    }
}

/// Reads may join a round until this is closed or dropped. When its first read is cancelled, the others get no index.
struct OpenRound<'a>(Option<&'a NextRound>);

impl OpenRound<'_> {
    fn close(&mut self) -> Vec<oneshot::Sender<u64>> {
        self.0.take().and_then(|next| next.0.lock().take()).unwrap_or_default()
    }
}

impl Drop for OpenRound<'_> {
    fn drop(&mut self) {
        self.close();
    }
}

impl DirectReads {
    pub(crate) fn new(confirmer: ReadIndexConfirmer, runtime: runtime::Id) -> Self {
        let requests = confirmer.requests(Lane::DirectRead).into();
        Self { confirmer, requests, next: NextRound::default(), was_shared: AtomicBool::default(), runtime }
    }

    /// The index that a read which begins now must see applied; `None` when it must take the queue.
    pub(crate) async fn confirm(&self) -> Option<u64> {
        if !self.confirmer.is_quiet.load(Ordering::Relaxed) || Handle::current().id() != self.runtime {
            return None;
        }
        match self.next.join() {
            Place::Joined(index) => index.await.ok(),
            // Boxed, for the future of every request would be as large as this one.
            Place::First(open) => Box::pin(self.run_round(open)).await,
        }
    }

    async fn run_round(&self, mut open: OpenRound<'_>) -> Option<u64> {
        let confirmer = &self.confirmer;
        let mut requests = self.requests.lock().await;
        // For a read that is alone, this would only wake another thread.
        if self.was_shared.load(Ordering::Relaxed) {
            for _ in 0..YIELDS {
                tokio::task::yield_now().await;
            }
        }
        if !confirmer.is_quiet.load(Ordering::Relaxed) {
            return None;
        }
        // A round may serve only reads that began before it.
        let mut joined = if planted!(StaleReadIndex) { Vec::new() } else { open.close() };
        let (view, started) = (confirmer.leader.borrow().clone(), Instant::now());
        let index = timeout(PARTNER_WAIT, confirmer.round(&mut requests, &view)).await.ok().flatten();
        if planted!(StaleReadIndex) {
            joined = open.close();
        }
        self.was_shared.store(!joined.is_empty(), Ordering::Relaxed);
        if index.is_none() || joined.len() >= DIRECT_READS_MAX {
            confirmer.is_quiet.store(false, Ordering::Relaxed);
        }
        requests.failures += usize::from(index.is_none());
        let index = index?;
        confirmer.record_round(started, 1 + joined.len());
        for read in joined {
            // An error: the reader has given up.
            let _ = read.send(index);
        }
        Some(index)
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    #[test]
    fn a_read_joins_only_a_round_that_has_not_begun() {
        let next = NextRound::default();
        let (Place::First(mut first), Place::Joined(mut early)) = (next.join(), next.join()) else {
            panic!("the first read opens a round, and the second joins it");
        };
        let joined = first.close();
        let (Place::First(second), Place::Joined(mut late)) = (next.join(), next.join()) else {
            panic!("a read after its beginning opens the next round");
        };
        for read in joined {
            read.send(7).expect("it waits");
        }
        drop(first);
        assert_eq!((early.try_recv(), late.try_recv()), (Ok(7), Err(TryRecvError::Empty)));
        drop(second);
        assert_eq!(late.try_recv(), Err(TryRecvError::Closed), "a cancelled first read holds up nobody");
        assert!(matches!(next.join(), Place::First(_)));
    }
}
