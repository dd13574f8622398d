//! This member's part in elections: its answers to pre-votes and votes, and its own candidacy.
//!
//! A working leader is protected by the pre-vote alone. A candidate that has passed it has raised
//! its term, and so deposes the leader in any case. openraft's own lease has a fixed length, and is
//! overridden here; no read depends on it.

use std::sync::atomic::Ordering;

use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};
use tokio::sync::{Mutex, mpsc};
use tonic::Status;

use crate::node::context::Context;
use crate::raft::types::{LeaderId, NodeId, TypeConfig, Vote};
use crate::raft::{raft_stopped, read_state};

/// No member has this id: a transfer of leadership to it only ends openraft's lease.
const NOBODY: NodeId = 0;

/// Something that moves the election timer.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Event {
    /// The process of this leader is gone.
    LeaderDied(NodeId),
    /// Another member is about to stand: it has this member's pre-vote, or the leader has chosen
    /// it.
    OtherStands,
    /// A member has lost the leader, and its log is too short for this member's vote.
    ShorterLogStands,
}

/// Votes and stands for this member.
pub(crate) struct Voter {
    context: Context,
    /// Held while a vote is with the Raft core, and while this member decides to stand. openraft
    /// stands in the term after its current vote, so right after granting one it would unseat the
    /// winner.
    voting: Mutex<()>,
    events: mpsc::UnboundedSender<Event>,
}

type Answer = Result<VoteResponse<TypeConfig>, Status>;

impl Voter {
    pub(crate) fn new(context: Context, events: mpsc::UnboundedSender<Event>) -> Self {
        Self { context, voting: Mutex::default(), events }
    }

    pub(crate) fn notify(&self, event: Event) {
        // Sending fails only while this member stops.
        let _ = self.events.send(event);
    }

    /// Answers whether this member would vote for a candidate.
    pub(crate) async fn pre_vote(&self, request: VoteRequest<TypeConfig>) -> Answer {
        let mut answer = self.context.raft.pre_vote(request.clone()).await.map_err(raft_stopped)?;

        // A leader that asks has restarted or stepped down.
        let is_from_leader = request.vote.leader_id.node_id == answer.vote.leader_id.node_id;
        // Without this: a member is cut off from the leader alone, stands, and deposes a leader
        // that serves all others.
        let is_vacant = is_from_leader || !self.has_leader(answer.vote);
        // Raft's election restriction (5.4.1). The vote itself checks it again.
        let is_up_to_date = request.last_log_id >= answer.last_log_id;
        answer.vote_granted = is_vacant && is_up_to_date && request.vote >= answer.vote;
        tracing::debug!(
            candidate = request.vote.leader_id.node_id,
            is_granted = answer.vote_granted,
            is_vacant,
            is_up_to_date,
            "answering a pre-vote"
        );

        if answer.vote_granted {
            self.notify(Event::OtherStands);
        } else if is_vacant && !is_up_to_date && answer.vote.committed {
            self.notify(Event::ShorterLogStands);
        }
        Ok(answer)
    }

    /// Answers a request for this member's vote, once that is durable.
    pub(crate) async fn vote(&self, mut request: VoteRequest<TypeConfig>) -> Answer {
        let _voting = self.voting.lock().await;
        // openraft ignores its lease for a candidate that the leader has chosen.
        request.leadership_transfer_from = self.current_vote().await;
        self.context.raft.vote(request).await.map_err(raft_stopped)
    }

    /// Begins a pre-vote, unless this member has voted or heard a leader since its timer was set
    /// for `expired`. Returns its vote.
    pub(super) async fn stand(&self, expired: LeaderId) -> Option<LeaderId> {
        let _voting = self.voting.lock().await;
        let vote = self.current_vote().await?;
        let has_voted_since = vote.leader_id > expired;
        let has_leader = self.has_leader(vote);
        if has_voted_since || has_leader || !self.context.gate.is_open() {
            tracing::debug!(has_voted_since, has_leader, "not standing for election");
            return Some(vote.leader_id);
        }

        let end_lease = TransferLeaderRequest::new(vote, NOBODY, None);
        self.context.raft.handle_transfer_leader(end_lease).await.ok()?.ok()?;
        let with_pre_vote = true;
        self.context.raft.trigger().elect(with_pre_vote).await.ok()?;
        Some(vote.leader_id)
    }

    /// The metrics show a vote only once it is durable.
    async fn current_vote(&self) -> Option<Vote> {
        read_state(&self.context.raft, |state| *state.vote_ref()).await
    }

    /// Whether the leader of this vote works: this member with its quorum, or another that it has
    /// heard within the lease.
    fn has_leader(&self, vote: Vote) -> bool {
        let Context { peers, leader_contact, .. } = &self.context;
        let leads = vote.committed && vote.leader_id.node_id == self.context.id();
        if leads {
            return !peers.followers.lacks_quorum.load(Ordering::Relaxed)
                && !peers.pause.is_silent();
        }
        leader_contact
            .last(vote.leader_id)
            .is_some_and(|heard| heard.elapsed() < peers.timeouts.lease())
    }
}
