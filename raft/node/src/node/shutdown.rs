//! The end of a member: it hands leadership over, answers the calls that wait, and stops.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, timeout_at};

use crate::election::handover::{is_last_voter_running, successor_at_shutdown};
use crate::maintenance::snapshot_policy::blocks_downgrade;
use crate::node::context::Context;
use crate::node::{Node, STOPPING};

/// How long a stopping member waits for the outcomes of proposals that it has taken, beyond what
/// links and disks need.
const FINISH_PROPOSALS: Duration = Duration::from_millis(250);

/// How long a stopping member waits for the snapshot and the purge that follow a fall of the feature
/// level. They take about a second.
const PURGE_FOR_DOWNGRADE: Duration = Duration::from_secs(5);

/// How long a stopping member waits for its threads: one may be in the middle of a write.
const STOP_THREADS: Duration = Duration::from_secs(5);

impl Node {
    /// [Hands leadership over](Self::hand_over) if this member has it, and then stops. Calls that
    /// still wait end with `Stopping`. For a write, the error says whether it may still be applied.
    pub async fn shutdown(&self) {
        if self.threads.lock().is_none() {
            return;
        }

        self.prepare_downgrade().await;
        // Writes that were taken go on through the successor, so their clients see no error.
        self.hand_over().await;
        self.is_stopping.store(true, Ordering::Release);
        self.finish_proposals().await;
        self.end_calls();

        // Sending fails if the port is closed already.
        let _ = self.closing.send(true);
        self.end_watches();
        if let Err(error) = self.context.raft.shutdown().await {
            tracing::warn!("the Raft core did not stop cleanly: {error}");
        }

        let reader = self.context.reader.clone();
        if let Err(error) = tokio::task::spawn_blocking(move || reader.flush()).await {
            tracing::warn!("flushing the state to disk: {error}");
        }
        self.stop_threads().await;
        tracing::info!(id = self.id(), "this member has stopped");
    }

    /// Ends every watch for good, so that clients continue at another member. Reads and writes are
    /// served as before.
    pub fn end_watches(&self) {
        self.context.reader.stop(STOPPING);
        self.watches_ended.send_replace(true);
    }

    /// Waits for [`Node::end_watches`]: for other requests that last as long as watches.
    pub async fn wait_for_end_of_watches(&self) {
        // This cannot fail, because `self` holds the sender.
        let _ = self.watches_ended.subscribe().wait_for(|ended| *ended).await;
    }

    /// Ends every call that still waits for the cluster, and refuses new ones, so that clients get
    /// an answer while there is time and go on at another member. This one stays a member until
    /// [`Node::shutdown`].
    pub fn end_calls(&self) {
        self.is_stopping.store(true, Ordering::Release);
        self.pending.close();
        self.ending.send_replace(true);
    }

    /// Stops everything at once, as SIGKILL would: nobody is told. For tests.
    #[doc(hidden)]
    pub async fn kill(&self) {
        self.is_stopping.store(true, Ordering::Release);
        self.stop_threads().await;
        self.pending.close();
        self.context.reader.stop("the member was killed");
    }

    async fn stop_threads(&self) {
        let Some(threads) = self.threads.lock().take() else { return };
        // Stopping blocks, so it runs on another thread.
        let stopped = tokio::task::spawn_blocking(move || threads.stop(STOP_THREADS)).await;
        if let Err(error) = stopped {
            tracing::warn!("ending this member's threads: {error}");
        }
    }

    /// Hands leadership over if this member has it, and waits until the successor is seen: at most
    /// for one election and [`Timing::handover`](crate::Timing::handover).
    pub async fn hand_over(&self) {
        let Context { raft, config, peers, mut status, .. } = self.context.clone();
        peers.pause.decline_leadership();

        // The successor first finishes its writes.
        let election =
            peers.timeouts.round(0) + peers.timeouts.sync_time() * 2 + peers.timeouts.round_trip();
        let deadline = Instant::now() + election + config.timing.handover;
        let mut tried = BTreeSet::new();
        loop {
            let metrics = raft.metrics().borrow_watched().clone();
            if metrics.current_leader != Some(metrics.id) || !status.borrow().leads {
                return;
            }
            let Some(to) = successor_at_shutdown(&self.context, &metrics, &tried) else {
                tracing::debug!("not handing leadership over: there is no other voter");
                return;
            };
            tried.insert(to);
            tracing::info!(to, "handing leadership over");
            if raft.trigger().transfer_leader(to).await.is_err() {
                return;
            }

            // The transfer is one message without an answer: it has worked when another leader is
            // seen.
            let other_leads =
                status.wait_for(|status| status.leader.is_some_and(|id| id != metrics.id));
            let ended = async {
                tokio::select! {
                    biased;
                    _ = other_leads => {}
                    true = is_last_voter_running(&metrics, &peers) => {}
                }
            };
            let attempt_end = deadline.min(Instant::now() + election);
            if timeout_at(attempt_end, Box::pin(ended)).await.is_ok() {
                return;
            }
            if Instant::now() >= deadline {
                tracing::warn!("the leadership transfer timed out");
                return;
            }
        }
    }

    /// Waits until the log has nothing that the release before cannot read, if that may start next.
    async fn prepare_downgrade(&self) {
        let deadline = Instant::now() + PURGE_FOR_DOWNGRADE;
        let mut progress = self.context.raft.metrics();
        while let Some(entry) = blocks_downgrade(&self.context) {
            if !matches!(timeout_at(deadline, progress.changed()).await, Ok(Ok(()))) {
                return tracing::warn!(
                    entry,
                    "the release before cannot read this member's log yet"
                );
            }
        }
    }

    /// Waits a little for the outcomes of proposals that were taken, perhaps through the new
    /// leader.
    async fn finish_proposals(&self) {
        let deadline = Instant::now() + FINISH_PROPOSALS + self.context.peers.timeouts.round(0);
        while !self.pending.waiting().is_empty() && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.is_stopping.store(true, Ordering::Release);
        if let Some(threads) = self.threads.lock().take() {
            threads.abandon();
        }
    }
}
