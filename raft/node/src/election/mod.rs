//! Elections beyond what openraft does by itself: who counts as dead, who should lead next, and when a leader must give
//! way.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use tokio::sync::mpsc;

use crate::context::Context;
use crate::election::fast_failover::{FastFailover, Rivals};
use crate::election::watchdog::Watchdog;
use crate::log::pending_writes::PendingWrites;

pub(crate) mod failure_detector;
pub(crate) mod fast_failover;
mod flapping;
pub(crate) mod heartbeats;
pub(crate) mod quorum_loss;
mod stall_timer;
pub(crate) mod successor;
pub(crate) mod watchdog;

/// Starts the heartbeats, fast failover, the watchdog, and the log messages about a lost quorum.
///
/// `broken_streams` names peers whose append stream to this member broke. The watchdog sets `pause_request` when the
/// leader is to fall silent for one election.
pub(crate) fn start(
    context: &Context,
    pending_writes: Arc<PendingWrites>,
    broken_streams: mpsc::UnboundedReceiver<u64>,
    rivals: Arc<Rivals>,
    pause_request: Arc<AtomicBool>,
) {
    let Context { config, raft, peers, leader, leader_contact, status, exit, .. } = context.clone();
    tokio::spawn(heartbeats::run(context.clone()));
    let failover = FastFailover {
        raft: raft.clone(),
        peers: peers.clone(),
        leader,
        leader_contact: leader_contact.clone(),
        rivals,
    };
    tokio::spawn(failover.run(broken_streams));
    let (timing, status_of_watchdog) = (config.timing, status.clone());
    let watchdog = Watchdog {
        raft,
        peers: peers.clone(),
        pending_writes,
        status: status_of_watchdog,
        timing,
        pause_request,
        exit,
    };
    tokio::spawn(watchdog.run());
    if peers.has_connections() {
        tokio::spawn(quorum_loss::watch(peers, leader_contact, status));
    }
}
