//! Group commit: what waits at the leader shares a log entry.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use openraft::ServerState;
use openraft::alias::WatchReceiverOf;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use raft_state::Feature;
use raft_trace::Span;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::node::context::Context;
use crate::node::metrics::{Metrics, increment};
use crate::peer::connections::Peers;
use crate::raft::Raft;
use crate::raft::types::{Commands, RaftMetrics, TypeConfig, is_quorum};
use crate::requests::propose::manager_window::ManagerWindow;
use crate::requests::propose::pacing::{BatchPacing, longest_interval};
use crate::requests::propose::window::{Slot, Window};
use crate::storage::log::payload;
use crate::storage::state::apply_backlog::ApplyBacklog;
use crate::storage::state::lowering::lower;
use crate::storage::state::pending_proposals::PendingProposals;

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

/// Sends the result of an attempt to the member that made the proposal.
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
        // Sending fails if the receiver tries again through another leader, or has given up.
        let _ = self.results.send((self.ticket, result));
    }
}

/// Proposes what is queued, many proposals at a time, for as long as the sender lives. On a member
/// that does not lead, every result is [`LogResult::NotLogged`].
pub(crate) async fn run(
    context: Context,
    queue: mpsc::UnboundedReceiver<QueuedProposal>,
    manager: Arc<ManagerWindow>,
) {
    let Context { raft, config, metrics, peers, backlog, .. } = { context };
    let batch_bytes = config.limits.batch_bytes;
    let mut group_commit = GroupCommit {
        progress: raft.metrics(),
        raft,
        peers,
        metrics,
        manager,
        backlog,
        batch_bytes,
        write_lease: config.timing.write_lease(),
        window: Window::new(ENTRIES_IN_FLIGHT, batch_bytes),
        pacing: BatchPacing::default(),
        queue,
        left_over: None,
    };

    while let Some(first) = group_commit.next_proposal().await {
        let Some(slot) = group_commit.wait_for_room().await else { return };
        let batch = group_commit.gather(first).await;
        if batch.proposals.is_empty() {
            continue;
        }
        if group_commit.append(batch, slot).await.is_err() {
            return group_commit.refuse_all().await;
        }
    }
}

struct GroupCommit {
    raft: Raft,
    progress: WatchReceiverOf<TypeConfig, RaftMetrics>,
    peers: Arc<Peers>,
    metrics: Arc<Metrics>,
    manager: Arc<ManagerWindow>,
    backlog: ApplyBacklog,
    batch_bytes: usize,
    write_lease: Duration,
    window: Window,
    pacing: BatchPacing,
    queue: mpsc::UnboundedReceiver<QueuedProposal>,
    /// The proposal that did not fit into the last entry. It begins the next.
    left_over: Option<QueuedProposal>,
}

/// The proposals of one log entry. Their attempts have begun.
struct Batch {
    proposals: Vec<QueuedProposal>,
    bytes: usize,
    /// The round trip to the followers when the batch began.
    round_trip: Duration,
}

/// The Raft core takes no more entries.
struct RaftStopped;

impl GroupCommit {
    async fn next_proposal(&mut self) -> Option<QueuedProposal> {
        match self.left_over.take() {
            Some(proposal) => Some(proposal),
            None => self.queue.recv().await,
        }
    }

    /// Waits until another entry may begin. Proposals gather meanwhile.
    async fn wait_for_room(&mut self) -> Option<Slot> {
        let slot = self.window.reserve().await?;
        self.backlog.wait_for_room().await;

        // openraft refuses writes until a quorum has answered, and followers would send theirs
        // again and again.
        let lease = self.write_lease;
        if awaits_quorum(&self.progress.borrow_watched(), lease) {
            drop(self.progress.wait_until(|metrics| !awaits_quorum(metrics, lease)).await);
        }
        Some(slot)
    }

    /// Takes proposals until the entry is full, or no more are expected soon.
    async fn gather(&mut self, first: QueuedProposal) -> Batch {
        let mut bytes = first.encoded.len();
        let mut proposals = vec![first];
        let round_trip = self.peers.timeouts.round_trip();
        let interval = || longest_interval(round_trip, self.manager.recent_clients());
        while let Some(next) = self.pacing.next(&mut self.queue, proposals.len(), interval).await {
            if bytes + next.encoded.len() > self.batch_bytes {
                self.left_over = Some(next);
                break;
            }
            bytes += next.encoded.len();
            proposals.push(next);
        }

        // A proposal whose client has given up must stay out: that client was told "not applied".
        proposals.retain(|proposal| proposal.result.begin_attempt());
        Batch { proposals, bytes, round_trip }
    }

    /// Hands an entry to Raft, and leaves a task that reports its result.
    async fn append(&mut self, batch: Batch, mut slot: Slot) -> Result<(), RaftStopped> {
        let Batch { mut proposals, bytes, round_trip } = batch;
        let count = proposals.len();
        debug_assert!(count > 0, "an entry without proposals is only a sync");
        self.window.shrink(&mut slot, bytes, round_trip);

        if !self.peers.headers.levels.allow(Feature::REQUEST_POSITIONS) {
            for proposal in &mut proposals {
                proposal.encoded = lower(&proposal.encoded);
            }
        }
        let payload = payload::join(proposals.iter().map(|proposal| &proposal.encoded));
        if payload::is_compressed(&payload) {
            increment(&self.metrics.compressed_entries);
        }
        self.metrics.batch_proposals.record(count as u64);
        let traces = proposals.iter().filter_map(|proposal| proposal.trace);
        let spans: Vec<Span> = traces.map(|trace| commit_span(trace, count)).collect();
        let mut senders: Vec<_> = proposals.into_iter().map(|proposal| proposal.result).collect();

        let round = self.pacing.begin_round(count);
        let (responder, committed, completed) = ProgressResponder::new();
        let started = Instant::now();
        if self.raft.client_write_ff(Commands(payload), Some(responder)).await.is_err() {
            end_attempts(senders, LogResult::NotLogged);
            return Err(RaftStopped);
        }

        let metrics = self.metrics.clone();
        tokio::spawn(async move {
            let is_committed = committed.await.is_ok();
            // The next entry need not wait until this one is applied.
            drop((slot, round, spans));
            if is_committed {
                metrics.commit_us.record_elapsed(started);
                end_attempts(std::mem::take(&mut senders), LogResult::Committed);
            }
            let result = match completed.await {
                Ok(Ok(_)) => LogResult::Committed,
                // Raft returns this only before it makes an entry.
                Ok(Err(ClientWriteError::ForwardToLeader(_))) => LogResult::NotLogged,
                Ok(Err(_)) | Err(_) => LogResult::Unknown,
            };
            end_attempts(senders, result);
        });
        Ok(())
    }

    /// Refuses all further proposals: their members send them to another leader.
    async fn refuse_all(mut self) {
        while let Some(proposal) = self.next_proposal().await {
            proposal.result.send(LogResult::NotLogged);
        }
    }
}

fn end_attempts(senders: Vec<ResultSender>, result: LogResult) {
    for sender in senders {
        sender.end_attempt(result);
    }
}

/// Whether this member leads, and no quorum has answered it within the lease.
fn awaits_quorum(metrics: &RaftMetrics, lease: Duration) -> bool {
    metrics.state == ServerState::Leader
        && metrics.last_quorum_acked.is_none_or(|at| openraft::Instant::elapsed(&*at) >= lease)
        && !is_quorum(&metrics.membership_config, |id| *id == metrics.id)
}

/// The span from the proposal of an entry to its commit, for one of the proposals that share the
/// entry.
fn commit_span(parent: raft_trace::SpanContext, proposals: usize) -> Span {
    let mut span = Span::child_of(parent, "commit");
    span.set_attribute("trireme.proposals", proposals as u64);
    span
}
