//! Prewarming: connections to all voters are open before they are needed.
//!
//! On a slow network a new leader would otherwise spend several round trips on handshakes before it
//! sends its first entry, and its followers as many before they forward to it. By then they would
//! have taken it for dead.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use raft_state::store::{Member, StoreStatus};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::peer::connections::{Lane, Peers};
use crate::peer::discovery::{self, HelloError, SearchTimer};
use crate::peer::state_push::push;
use crate::peer::state_transfer::StateSender;

/// The lanes that a new leader and its followers need at once, beside [`Lane::Control`].
const LANES: [Lane; 2] = [Lane::Replication, Lane::Forward];

/// Interval between attempts to reach a peer.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Keeps connections to every voter open, for as long as this member runs. A broken one is opened
/// again at once, and a voter that is not reached is searched at other addresses.
pub(crate) async fn keep_connected(
    peers: Arc<Peers>,
    mut status: watch::Receiver<StoreStatus>,
    states: StateSender,
) {
    let mut known: Vec<Member> = Vec::new();
    // For each member: whether it votes, and the tasks for that role. Dropping them aborts them.
    let mut held: BTreeMap<u64, (bool, JoinSet<()>)> = BTreeMap::new();
    while let Ok(members) =
        status.wait_for(|status| status.members != known).await.map(|status| status.members.clone())
    {
        known = members;
        let others: Vec<&Member> =
            known.iter().filter(|member| member.id != peers.headers.id).collect();
        held.retain(|id, (voter, _)| {
            others.iter().any(|member| member.id == *id && member.voter == *voter)
        });
        for member in others {
            held.entry(member.id)
                .or_insert_with(|| (member.voter, spawn_tasks(&peers, member, &states)));
        }
    }
}

fn spawn_tasks(peers: &Arc<Peers>, member: &Member, states: &StateSender) -> JoinSet<()> {
    let id = member.id;
    let address = &member.peer_address;
    if !member.voter {
        return [discovery::follow(peers.clone(), id)].into_iter().collect();
    }
    let mut tasks: JoinSet<()> =
        LANES.into_iter().map(|lane| hold(peers.clone(), id, address.clone(), lane)).collect();
    tasks.spawn(hold_control(peers.clone(), id, address.clone(), states.clone()));
    tasks
}

/// Keeps the connection of one lane open.
async fn hold(peers: Arc<Peers>, member: u64, hint: String, lane: Lane) {
    let disconnected = peers.disconnected(member, lane);
    loop {
        match discovery::send_hello(&peers, member, &hint, lane).await {
            Ok(()) => disconnected.notified().await,
            Err(_) => tokio::time::sleep(RETRY_AFTER).await,
        }
    }
}

/// Keeps the connection of the control lane open, which decides whether a member counts as reached.
/// A member that answers with an invitation gets this one's state.
async fn hold_control(peers: Arc<Peers>, member: u64, hint: String, states: StateSender) {
    let disconnected = peers.disconnected(member, Lane::Control);
    let moved = peers.addresses.moved(member);
    let mut timer = SearchTimer::new();
    loop {
        let Err(error) = discovery::send_hello(&peers, member, &hint, Lane::Control).await else {
            peers.addresses.set_reached(member, Ok(()));
            timer = SearchTimer::new();
            tokio::select! {
                biased;
                () = disconnected.notified() => peers.addresses.set_reached(member, Err(Vec::new())),
                // If the member still answers at the membership's address, that address is kept.
                () = moved.notified() => drop(discovery::search(&peers, member).await),
            }
            continue;
        };

        let HelloError { failure, invitation } = error;
        if let Some(request) = invitation
            && let Err(status) = push(&peers, &states, member, &failure.0, &request).await
        {
            tracing::debug!(member, "the state is not sent: {}", status.message());
        }
        if timer.is_due() {
            match discovery::search(&peers, member).await {
                Ok(()) => {
                    // The member counts as reached only after the next hello on this lane.
                    peers.addresses.set_reached(member, Err(vec![failure]));
                    continue;
                }
                Err(failures) => peers.addresses.set_reached(member, Err(failures)),
            }
        }
        if tokio::time::timeout(RETRY_AFTER, moved.notified()).await.is_ok() {
            timer = SearchTimer::new();
        }
    }
}
