//! Handing leadership over: to whom, and across a bad link.

use std::collections::BTreeSet;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use tokio::time::{Instant, timeout, timeout_at};

use crate::peer::connections::{Lane, Peers};
use crate::peer::convert;
use crate::raft::Raft;
use crate::types::{LogId, RaftMetrics};

/// The last entry of this leader's log that a member has stored.
pub(crate) fn matched(now: &RaftMetrics, id: u64) -> Option<LogId> {
    *now.replication.as_ref()?.get(&id)?
}

/// The other voter with the longest log; of equal ones the one that answered last.
pub(crate) fn choose_successor(now: &RaftMetrics) -> Option<u64> {
    choose_successor_except(now, &BTreeSet::new())
}

/// The same among the voters that are not in `except`.
pub(crate) fn choose_successor_except(now: &RaftMetrics, except: &BTreeSet<u64>) -> Option<u64> {
    let answered = now.heartbeat.as_ref()?;
    let others =
        now.membership_config.voter_ids().filter(|id| *id != now.id && !except.contains(id));
    others.max_by_key(|id| (matched(now, *id), answered.get(id).copied().flatten().map(|at| *at)))
}

/// Whether the processes of all other voters have ended, as when a whole cluster is stopped.
pub(crate) async fn is_last_voter_running(now: &RaftMetrics, peers: &Peers) -> bool {
    let membership = now.membership_config.membership();
    let others: Vec<u64> = membership.voter_ids().filter(|id| *id != now.id).collect();
    for id in others {
        let Some(address) = membership.get_node(&id) else { return false };
        if !peers.is_refused(id, &address.peer).await {
            return false;
        }
    }
    true
}

/// Asks a voter beyond a bad link to stand for election with the log that it has: the best of those
/// that are not `near`. Returns it, unless none answers in time or has all that is committed.
///
/// openraft's transfer would wait until the last entries have crossed that link. They are not
/// committed, and are proposed again. The request follows an answer of the voter at once, so it
/// finds the link working.
pub(crate) async fn hand_across(raft: &Raft, peers: &Peers, near: &BTreeSet<u64>) -> Option<u64> {
    let metrics = raft.metrics();
    let begun = Instant::now();
    let patience = peers.timeouts.round(0);
    let vote = metrics.borrow_watched().vote;
    let _no_entries = peers.pause.for_hand_over();
    let answering = || {
        let now = metrics.borrow_watched();
        let to = choose_successor_except(&now, near)?;
        let matched = matched(&now, to);
        let address = now.membership_config.membership().get_node(&to)?.peer.clone();
        let has_answered = peers.followers.get(to).answered > Some(begun);
        (has_answered && now.vote == vote && matched >= now.local_committed)
            .then_some((to, address, matched))
    };
    while answering().is_none() {
        timeout_at(begun + patience * 2, peers.followers.answered.notified()).await.ok()?;
    }
    let (to, address, matched) = answering()?;
    let request = convert::transfer_request_to_pb(
        &TransferLeaderRequest::new(vote, to, matched),
        peers.headers.to(to),
    );
    let mut client = peers.client(to, &address, Lane::Control).ok()?;
    let answer = timeout(patience, client.transfer_leader(request)).await.ok()?.ok()?;
    if !answer.into_inner().refusal.is_empty() {
        return None;
    }
    drop(timeout(patience, raft.metrics().wait_until(|now| now.vote != vote)).await);
    Some(to)
}
