//! Direct reads: small rounds ask their peer from the runtime on which their reads have arrived.
//!
//! The way through Raft's thread and back wakes two more threads. But that thread keeps its pace when the API is overloaded, and
//! paces large rounds. So it takes over when many reads come together, or when an answer is late.

use std::mem::take;
use std::sync::Arc;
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

/// Confirms reads, one round after the other.
pub(crate) struct DirectReads {
    confirmer: ReadIndexConfirmer,
    /// Locked during a round.
    requests: tokio::sync::Mutex<PeerRequests>,
    /// The reads that wait for the next round.
    next: Mutex<Vec<oneshot::Sender<u64>>>,
    /// Whether the last round had several reads.
    was_shared: AtomicBool,
    /// The runtime that has started the member. The connections run on it, and so callers elsewhere would gain nothing.
    runtime: runtime::Id,
}

impl DirectReads {
    pub(crate) fn new(confirmer: ReadIndexConfirmer, runtime: runtime::Id) -> Arc<Self> {
        let requests = confirmer.requests(Lane::DirectRead).into();
        Arc::new(Self { confirmer, requests, next: Mutex::default(), was_shared: AtomicBool::default(), runtime })
    }

    /// The index that a read which begins now must see applied; `None` when it must take the queue.
    pub(crate) async fn confirm(self: &Arc<Self>) -> Option<u64> {
        if !self.confirmer.is_quiet.load(Ordering::Relaxed) || Handle::current().id() != self.runtime {
            return None;
        }
        let (sender, index) = oneshot::channel();
        let is_first = {
            let mut next = self.next.lock();
            next.push(sender);
            next.len() == 1
        };
        if is_first {
            // In a task, for a reader that is cancelled, or not polled while its client is slow, must hold up no other.
            tokio::spawn(self.clone().run_round());
        }
        index.await.ok()
    }

    async fn run_round(self: Arc<Self>) {
        let confirmer = &self.confirmer;
        let mut requests = self.requests.lock().await;
        // For a read that is alone, this would only wake another thread.
        if self.was_shared.load(Ordering::Relaxed) {
            // A crowd comes in one by one when its own program waits for this processor. Where none waits, this returns at once.
            if confirmer.has_crowd() {
                std::thread::yield_now();
            }
            for _ in 0..YIELDS {
                tokio::task::yield_now().await;
            }
        }
        // A round may serve only reads that began before it.
        let mut reads = take(&mut *self.next.lock());
        if reads.is_empty() || !confirmer.is_quiet.load(Ordering::Relaxed) {
            return;
        }
        let (view, started) = (confirmer.leader.borrow().clone(), Instant::now());
        let index = timeout(PARTNER_WAIT, confirmer.round(&mut requests, &view)).await.ok().flatten();
        if planted!(StaleReadIndex) {
            reads.append(&mut self.next.lock());
        }
        self.was_shared.store(reads.len() > 1, Ordering::Relaxed);
        if index.is_none() || reads.len() > DIRECT_READS_MAX {
            confirmer.is_quiet.store(false, Ordering::Relaxed);
        }
        let Some(index) = index else {
            requests.failures += 1;
            return;
        };
        confirmer.record_round(started, reads.len());
        for read in reads {
            // An error: the reader has given up.
            let _ = read.send(index);
        }
    }
}
