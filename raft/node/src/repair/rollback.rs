//! Rollback detection: a member whose disk went back in time, because a VM snapshot or a volume was restored.
//!
//! Such a member has forgotten votes that it gave and entries that it acknowledged, so it must not go on under its id.
//! Its disk is sound and does not show it. But the other members remember how much of its log it had stored
//! (`peer/stored_logs.rs`). A member asks them at its start, and neither votes nor stands until it has their answers. While it
//! runs, the leader tells it in every consistency check.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::StreamExt;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use tokio::time::{sleep, timeout};

use crate::context::Context;
use crate::election::voter::Voter;
use crate::fence::Fence;
use crate::peer::connections::Peers;
use crate::peer::hello::hello;
use crate::peer::stored_logs::check_rollback;
use crate::raft::read_state;
use crate::types::{MemberAddress, is_quorum};

/// How long a start waits for answers. With one, a rebuild needs no restart. Without, [`confirm`] keeps asking.
const TIMEOUT: Duration = Duration::from_millis(250);

/// Interval between questions to a member that does not answer.
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// A voter that stays silent for this long, after a quorum has answered, counts as lost. A cluster must survive that, and nothing
/// tells a lost machine from a silent one. It covers the longest supported round trip with several lost packets.
const LOST_AFTER: Duration = Duration::from_secs(10);

/// Asks the others whether this member, whose log has so many entries, had stored more. Returns why it must not start,
/// if it must not.
pub(crate) async fn check(peers: &Peers, entries: u64, others: &[MemberAddress]) -> Option<String> {
    let headers = &peers.headers;
    let hellos = others.iter().map(|(other, address)| {
        let answer = hello(peers, &headers.cluster, headers.id, entries, *other, address);
        timeout(TIMEOUT, answer)
    });
    let answers = join_all(hellos).await.into_iter().flatten().flatten();
    check_rollback(entries, answers.map(|answer| answer.stored).max()?)
}

/// Lets this member take part in elections once no other voter remembers a longer log of it, or it has caught up with a leader.
pub(crate) async fn confirm(context: Context, voter: Arc<Voter>, fence: Fence) {
    let mut status = context.status.clone();
    let is_confirmed = tokio::select! {
        biased;
        asked = ask_voters(&context, &fence) => asked.is_some(),
        ready = status.wait_for(|status| status.ready) => ready.is_ok(),
    };
    voter.abstains.store(!is_confirmed, Ordering::Relaxed);
}

/// `None` when this member has lost entries, or stops.
async fn ask_voters(context: &Context, fence: &Fence) -> Option<()> {
    let membership = read_state(&context.raft, |state| state.membership_state.effective().clone()).await?;
    let others = membership.voter_ids().filter(|id| *id != context.id());
    let questions = others.filter_map(|id| Some(ask(&context.peers, id, &membership.get_node(&id)?.peer)));
    let mut questions: FuturesUnordered<_> = questions.collect();
    let mut answered = BTreeSet::from([context.id()]);
    while !questions.is_empty() {
        let patience = if is_quorum(&membership, |id| answered.contains(id)) { LOST_AFTER } else { Duration::MAX };
        let Ok(Some((id, stored))) = timeout(patience, questions.next()).await else {
            tracing::warn!(?answered, "the other voters are silent: voting without their check for a restored disk");
            break;
        };
        let entries = read_state(&context.raft, |state| state.log_ids.last().map_or(0, |id| id.index + 1)).await?;
        if let Some(why) = check_rollback(entries, stored) {
            fence.fence(&why);
            return None;
        }
        answered.insert(id);
    }
    Some(())
}

/// Asks a member until it says how many entries this one had stored. A process that has ended remembers none.
async fn ask(peers: &Peers, id: u64, hint: &str) -> (u64, u64) {
    loop {
        let address = peers.addresses.address(id, hint);
        match hello(peers, &peers.headers.cluster, peers.headers.id, 0, id, &address).await {
            Ok(answer) => return (id, answer.stored),
            Err(_) if peers.is_refused(id, hint).await => return (id, 0),
            Err(_) => sleep(RETRY_AFTER).await,
        }
    }
}
