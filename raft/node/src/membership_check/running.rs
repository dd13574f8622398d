//! The membership check while Raft runs: opens the gate, and keeps watching for a removal or a disk
//! that went back in time.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::VoteRequest;
use raft_membership::{Ballot, Decision, Log, MemberId};

use crate::membership_check::facts;
use crate::membership_check::inquiry::Inquiry;
use crate::node::context::Context;
use crate::raft::read_state;
use crate::raft::types::{Vote, ballot, is_only_voter, position};
use crate::repair::fence::Fence;

/// Runs until this member stops, is fenced, or learns that it was removed.
pub(crate) async fn run(
    context: Context,
    mut inquiry: Inquiry,
    fence: Fence,
    is_removed: Arc<AtomicBool>,
) {
    let mut status = context.status.clone();
    while let Some(log) = read_log(&context).await {
        let stored_vote = log.vote;
        let log = inquiry.judged(log);
        let decision = inquiry.decide(&log);
        if let Decision::Activate(vote) = decision
            && vote > stored_vote
            && raise_vote(&context, vote).await.is_none()
        {
            return;
        }

        let has_taken_part = context.gate.is_open();
        inquiry.advance(&decision);
        match decision {
            // It may have acknowledged writes that no other member has.
            Decision::Fence(loss) if has_taken_part || log.is_only_voter => {
                return fence.diverged(&loss.to_string());
            }
            Decision::Fence(loss) => return fence.fence(&loss.to_string()),
            Decision::Leave => {
                tracing::error!(
                    id = context.id(),
                    "this member was removed from the cluster; its id cannot be used again"
                );
                return is_removed.store(true, Ordering::Release);
            }
            _ => {}
        }

        tokio::select! {
            biased;
            () = inquiry.listen(&context.peers, &log) => {}
            changed = status.wait_for(|status| status.ready != log.is_ready) => {
                if changed.is_err() {
                    return;
                }
            }
        }
    }
}

/// `None` when Raft has stopped.
async fn read_log(context: &Context) -> Option<Log<String>> {
    // openraft logs an error for a request to a stopped core.
    context.raft.metrics().borrow_watched().running_state.as_ref().ok()?;
    let (vote, last, membership) = read_state(&context.raft, |state| {
        (
            state.vote_ref().leader_id,
            state.log_ids.last().copied(),
            state.membership_state.effective().clone(),
        )
    })
    .await?;

    let issued = context.reader.snapshot().cluster_metadata().last_id();
    let last_id = membership.nodes().map(|(id, _)| *id).fold(issued, u64::max);
    Some(Log {
        vote: ballot(vote),
        last: position(last),
        masters: facts::masters(membership.membership(), context.id(), &context.peers.addresses),
        is_only_voter: is_only_voter(&membership, context.id()),
        is_ready: context.status.borrow().ready,
        last_id: MemberId::new(last_id),
        lineage: facts::lineage(context),
    })
}

/// Stores a higher vote, as Raft does for any higher term that it sees. No candidate learns of it,
/// so it elects nobody. `None` when Raft does not answer.
async fn raise_vote(context: &Context, to: Ballot) -> Option<()> {
    let (own, last) =
        read_state(&context.raft, |state| (*state.vote_ref(), state.log_ids.last().copied()))
            .await?;
    let mut request = VoteRequest::new(Vote::new(to.term, to.candidate_number()), last);
    request.leadership_transfer_from = Some(own);
    context.raft.vote(request).await.ok().map(drop)
}
