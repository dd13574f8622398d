//! Hand-overs that take more than Raft's one message: across a bad link, and before a shutdown.

use std::collections::BTreeSet;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use raft_membership::MemberId;
use tokio::time::{Instant, timeout, timeout_at};

use crate::election::observation::Observation;
use crate::election::successor::{self, Goal};
use crate::members::view::MemberView;
use crate::node::context::Context;
use crate::peer::connections::{Lane, Peers};
use crate::peer::convert;
use crate::raft::types::{NodeId, RaftMetrics};

/// Asks a voter beyond a bad link to stand for election with the log that it has: the best of those
/// that are not `same_side`. That voter must answer in time, and have all committed entries.
/// Otherwise nothing is sent, and the result is `None`.
///
/// openraft's transfer would wait until the last entries have crossed that link. They are not
/// committed, and are proposed again. The request follows an answer of the voter at once, so it
/// finds the link working.
pub(super) async fn across(context: &Context, same_side: &BTreeSet<MemberId>) -> Option<()> {
    let Context { raft, peers, .. } = context;
    let metrics = raft.metrics();
    let begun = Instant::now();
    let round = peers.timeouts.round(0);
    let vote = metrics.borrow_watched().vote;
    let _no_entries = peers.pause.for_hand_over();

    let answering = || {
        let state = metrics.borrow_watched().clone();
        let seen = Observation::of(context, &state);
        let is_across = |voter: &MemberView| !same_side.contains(&voter.id);
        let to = successor::choose(&seen, Goal::SoonestElection, is_across)?;
        let voter = seen.cluster.members.get(&to)?;
        let has_answered = peers.followers.get(to.get()).answered > Some(begun);
        let is_ready = has_answered && state.vote == vote && seen.has_committed(voter);
        is_ready.then_some((to.get(), voter.address.peer.clone(), voter.matched))
    };
    while answering().is_none() {
        timeout_at(begun + round * 2, peers.followers.answered.notified()).await.ok()?;
    }
    let (to, address, matched) = answering()?;

    let request = TransferLeaderRequest::new(vote, to, matched);
    let request = convert::transfer_request_to_pb(&request, peers.headers.to(to));
    let mut client = peers.client(to, &address, Lane::Control).ok()?;
    let answer = timeout(round, client.transfer_leader(request)).await.ok()?.ok()?;
    if !answer.into_inner().refusal.is_empty() {
        return None;
    }
    drop(timeout(round, raft.metrics().wait_until(|state| state.vote != vote)).await);
    Some(())
}

/// The successor of a leader that stops. One that was `tried` and did not take over may be out of
/// reach, so it comes last.
pub(crate) fn successor_at_shutdown(
    context: &Context,
    metrics: &RaftMetrics,
    tried: &BTreeSet<NodeId>,
) -> Option<NodeId> {
    let seen = Observation::of(context, metrics);
    let is_untried = |voter: &MemberView| !tried.contains(&voter.id.get());
    successor::choose(&seen, Goal::SoonestElection, is_untried)
        .or_else(|| successor::choose(&seen, Goal::SoonestElection, |_| true))
        .map(MemberId::get)
}

/// The successor among the voters that autopilot or an order allows.
pub(crate) fn successor_among(
    context: &Context,
    candidates: &BTreeSet<MemberId>,
) -> Option<MemberId> {
    let metrics = context.raft.metrics().borrow_watched().clone();
    let seen = Observation::of(context, &metrics);
    let choose = |goal| successor::choose(&seen, goal, |voter| candidates.contains(&voter.id));
    choose(Goal::MostServed).or_else(|| choose(Goal::SoonestElection))
}

/// Whether the processes of all other voters have ended, as when a whole cluster is stopped.
pub(crate) async fn is_last_voter_running(state: &RaftMetrics, peers: &Peers) -> bool {
    let membership = state.membership_config.membership();
    let others: Vec<NodeId> = membership.voter_ids().filter(|id| *id != state.id).collect();
    for id in others {
        let Some(address) = membership.get_node(&id) else { return false };
        if !peers.is_refused(id, &address.peer).await {
            return false;
        }
    }
    true
}
