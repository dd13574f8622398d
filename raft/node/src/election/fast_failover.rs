//! Fast failover: an election without waiting for the election timeout, when the leader's process
//! is known to be dead.
//!
//! When the connection to the leader broke and its machine refuses new ones, no process listens
//! there. Silence is no proof: then the timer decides. A pre-vote still comes first, so that a
//! quorum must agree.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::election::voter::{Event, Voter};
use crate::node::context::Context;
use crate::raft::types::NodeId;

/// How long, and how often, the leader is probed. Its listening socket may close a moment after its
/// connections.
const PROBE_FOR: Duration = Duration::from_millis(100);
const PROBE_EVERY: Duration = Duration::from_millis(5);

/// Runs for as long as the member does. `broken_streams` names peers whose append stream to this
/// member broke.
pub(super) async fn run(
    context: Context,
    voter: Arc<Voter>,
    mut broken_streams: mpsc::UnboundedReceiver<NodeId>,
) {
    while let Some(peer) = broken_streams.recv().await {
        if is_dead_leader(&context, peer).await {
            tracing::info!(leader = peer, "the leader's process is gone");
            context.leader_contact.forget(peer);
            voter.notify(Event::LeaderDied(peer));
            // Its other streams broke too.
            while broken_streams.try_recv().is_ok() {}
        }
    }
}

async fn is_dead_leader(context: &Context, peer: NodeId) -> bool {
    let broken = Instant::now();
    while broken.elapsed() < PROBE_FOR {
        let view = context.leader.borrow().clone();
        if view.leader != Some(peer) || context.leader_contact.is_fresh(peer, broken.elapsed()) {
            return false;
        }
        if context.peers.is_refused(peer, &view.address).await {
            return true;
        }
        tokio::time::sleep(PROBE_EVERY).await;
    }
    false
}
