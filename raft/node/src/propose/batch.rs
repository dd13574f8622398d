//! Group commit: what waits at the leader shares a log entry.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use raft_trace::Span;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::context::Context;
use crate::feature_level::FeatureLevels;
use crate::log::payload;
use crate::metrics::increment;
use crate::propose::manager_window::ManagerWindow;
use crate::propose::pacing::{BatchPacing, longest_interval};
use crate::propose::window::Window;
use crate::state::pending_proposals::PendingProposals;
use crate::types::{Commands, RaftMetrics, is_quorum};

/// The [`Window`] of uncommitted entries. Other proposals gather meanwhile for the next entry: with
/// one in flight, a proposal waits for up to two round trips; with many, batches are small and
/// fsyncs frequent.
const ENTRIES_IN_FLIGHT: usize = 3;

/// A proposal that waits for the next log entry.
pub(crate) struct QueuedProposal {
    /// The encoded commands with their ids.
    pub(crate) encoded: Bytes,
    /// Gets the result, once.
    pub(crate) result: ResultSender,
    /// The span that it is part of, when it is traced.
    pub(crate) trace: Option<raft_trace::SpanContext>,
}

/// What became of an attempt to put a proposal into the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogResult {
    /// Its entry is committed.
    Committed,
    /// No entry has it by this attempt.
    NotLogged,
    /// It is in an entry that may still be committed.
    Unknown,
}

/// Sends the result of an attempt to who made it.
pub(crate) struct ResultSender {
    /// Names the proposal to the receiver.
    pub(crate) ticket: u64,
    /// Gets the ticket with the result.
    pub(crate) results: mpsc::UnboundedSender<(u64, LogResult)>,
    pub(crate) origin: Origin,
}

/// Who has made a proposal.
pub(crate) enum Origin {
    /// This member, where it is pending.
    Own(Arc<PendingProposals>),
    Follower,
}

impl ResultSender {
    /// Begins an attempt; false when nobody waits for the proposal any longer.
    fn begin_attempt(&self) -> bool {
        match &self.origin {
            Origin::Own(pending) => pending.begin_attempt(self.ticket),
            Origin::Follower => true,
        }
    }

    /// Ends an attempt that was begun, with its result.
    fn end_attempt(self, result: LogResult) {
        if result == LogResult::NotLogged
            && let Origin::Own(pending) = &self.origin
        {
            pending.cancel_attempt(self.ticket);
        }
        self.send(result);
    }

    fn send(self, result: LogResult) {
        // An error: the receiver tries again through another leader, or has given up.
        let _ = self.results.send((self.ticket, result));
    }
}

/// Proposes what is queued, many proposals at a time, for as long as the sender lives. On a member
/// that does not lead, every result is [`LogResult::NotLogged`].
pub(crate) async fn run(
    context: Context,
    mut queue: mpsc::UnboundedReceiver<QueuedProposal>,
    levels: Arc<FeatureLevels>,
    manager: Arc<ManagerWindow>,
) {
    let Context { raft, config, metrics, peers, mut backlog, .. } = { context };
    let batch_bytes = config.limits.batch_bytes;
    let write_lease = config.timing.write_lease();
    let window = Window::new(ENTRIES_IN_FLIGHT, batch_bytes);
    let mut pacing = BatchPacing::default();
    let mut left_over = None;
    let mut progress = raft.metrics();
    loop {
        let first = if left_over.is_some() { left_over.take() } else { queue.recv().await };
        let Some(first) = first else { return };
        let Some(mut slot) = window.reserve().await else { return };
        backlog.wait_for_room().await;
        // openraft refuses writes until a quorum has answered, and followers would send theirs
        // again and again.
        if awaits_quorum(&progress.borrow_watched(), write_lease) {
            drop(progress.wait_until(|now| !awaits_quorum(now, write_lease)).await);
        }
        let mut batch = vec![first];
        let mut bytes = batch[0].encoded.len();
        let round_trip = peers.timeouts.round_trip();
        let interval = || longest_interval(round_trip, manager.recent_clients());
        while let Some(proposal) = pacing.next(&mut queue, batch.len(), interval).await {
            if bytes + proposal.encoded.len() > batch_bytes {
                left_over = Some(proposal);
                break;
            }
            bytes += proposal.encoded.len();
            batch.push(proposal);
        }
        batch.retain(|proposal| proposal.result.begin_attempt());
        if batch.is_empty() {
            continue;
        }
        window.shrink(&mut slot, bytes, round_trip);
        let proposals = batch.iter().map(|proposal| &proposal.encoded);
        let payload = levels.payload(proposals);
        if payload::is_compressed(&payload) {
            increment(&metrics.compressed_entries);
        }
        let traces = batch.iter().filter_map(|proposal| proposal.trace);
        let spans: Vec<Span> = traces.map(|trace| commit_span(trace, batch.len())).collect();
        let mut results: Vec<ResultSender> =
            batch.into_iter().map(|proposal| proposal.result).collect();
        metrics.batch_proposals.record(results.len() as u64);
        let round = pacing.begin_round(results.len());
        let (responder, committed, completed) = ProgressResponder::new();
        let started = Instant::now();
        if raft.client_write_ff(Commands(payload), Some(responder)).await.is_err() {
            refuse_all(results, left_over, queue).await;
            return;
        }
        let metrics = metrics.clone();
        tokio::spawn(async move {
            let is_committed = committed.await.is_ok();
            drop((slot, round, spans));
            if is_committed {
                metrics.commit_us.record_elapsed(started);
                results.drain(..).for_each(|sender| sender.end_attempt(LogResult::Committed));
            }
            let result = match completed.await {
                Ok(Ok(_)) => LogResult::Committed,
                // Raft returns this only before it makes an entry.
                Ok(Err(ClientWriteError::ForwardToLeader(_))) => LogResult::NotLogged,
                Ok(Err(_)) | Err(_) => LogResult::Unknown,
            };
            for sender in results {
                sender.end_attempt(result);
            }
        });
    }
}

/// Whether this member leads, and no quorum has answered it within the lease.
fn awaits_quorum(now: &RaftMetrics, lease: Duration) -> bool {
    now.state == ServerState::Leader
        && now.last_quorum_acked.is_none_or(|at| openraft::Instant::elapsed(&*at) >= lease)
        && !is_quorum(&now.membership_config, |id| *id == now.id)
}

/// The span from the proposal of an entry to its commit, for one of the proposals that share the
/// entry.
fn commit_span(parent: raft_trace::SpanContext, proposals: usize) -> Span {
    let mut span = Span::child_of(parent, "commit");
    span.set_attribute("trireme.proposals", proposals as u64);
    span
}

/// Refuses all proposals, for Raft has stopped: their members send them to another leader.
async fn refuse_all(
    begun: Vec<ResultSender>,
    left_over: Option<QueuedProposal>,
    mut queue: mpsc::UnboundedReceiver<QueuedProposal>,
) {
    for sender in begun {
        sender.end_attempt(LogResult::NotLogged);
    }
    if let Some(proposal) = left_over {
        proposal.result.send(LogResult::NotLogged);
    }
    while let Some(proposal) = queue.recv().await {
        proposal.result.send(LogResult::NotLogged);
    }
}
