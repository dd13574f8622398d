//! Lone reads: on a quiet member a read asks its peer by itself, from the runtime on which it has arrived.
//!
//! The way through Raft's thread and back wakes two more threads. But that thread lets reads share a round, and keeps its pace when
//! the API is overloaded. So it takes over when reads come together, or when an answer is late.

use std::sync::atomic::Ordering;

use tokio::runtime::{self, Handle};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::peer::connections::Lane;
use crate::read::read_index::{PARTNER_WAIT, PeerRequests, ReadIndexConfirmer};

/// Confirms one read at a time.
pub(crate) struct LoneReads {
    confirmer: ReadIndexConfirmer,
    requests: Mutex<PeerRequests>,
    /// The runtime that has started the member. The connections run on it, and so callers elsewhere would gain nothing.
    runtime: runtime::Id,
}

impl LoneReads {
    pub(crate) fn new(confirmer: ReadIndexConfirmer, runtime: runtime::Id) -> Self {
        Self { requests: Mutex::new(confirmer.requests(Lane::LoneRead)), confirmer, runtime }
    }

    /// The index that a read which begins now must see applied; `None` when it must take the queue.
    pub(crate) async fn confirm(&self) -> Option<u64> {
        let confirmer = &self.confirmer;
        if !confirmer.is_quiet.load(Ordering::Relaxed) || Handle::current().id() != self.runtime {
            return None;
        }
        let mut requests = self.requests.try_lock().ok()?;
        let (view, started) = (confirmer.leader.borrow().clone(), Instant::now());
        // Boxed, for the future of every request would be as large as this one.
        let index = timeout(PARTNER_WAIT, Box::pin(confirmer.round(&mut requests, &view))).await.ok().flatten();
        if index.is_some() {
            confirmer.record_round(started, 1);
        } else {
            confirmer.is_quiet.store(false, Ordering::Relaxed);
            requests.failures += 1;
        }
        index
    }
}
