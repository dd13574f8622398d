//! Elections: when a member stands, whom it votes for, and when a leader gives way.
//!
//! openraft's timeouts are fixed when it starts. These must follow the network and the disks, so
//! the election timer runs here.
//!
//! - A follower stands when its timer runs out (`timer.rs`), or at once when the leader's process
//!   is gone (`fast_failover.rs`). A pre-vote comes first (`voter.rs`).
//! - The leader's `watchdog.rs` takes an `observation.rs` at every tick. `quorum_check.rs` says
//!   whether it still has a quorum. `symptoms.rs` says what is wrong with it, and asks
//!   `successor.rs` who would do better. `handover_policy` picks one symptom to act on.
//! - A leader also gives way when it stops, when it is to stop voting, and on
//!   `trireme cluster transfer` (`handover.rs`).
//!
//! All of this only chooses the moment of an election. Raft's own rules make each one safe.

use std::sync::Arc;

use tokio::sync::mpsc;

use crate::election::voter::{Event, Voter};
use crate::node::context::Context;
use crate::raft::types::NodeId;

mod fast_failover;
pub(crate) mod handover;
mod handover_policy;
pub(crate) mod leader;
mod observation;
mod quorum_check;
pub(crate) mod quorum_loss;
mod reach;
mod stall_timer;
mod successor;
mod symptoms;
pub(crate) mod timeouts;
mod timer;
pub(crate) mod voter;
mod watchdog;

/// Starts the election timer, fast failover, the watchdog, and the log messages about a lost
/// quorum.
///
/// `broken_streams` names peers whose append stream to this member broke.
pub(crate) fn start(
    context: &Context,
    voter: Arc<Voter>,
    events: mpsc::UnboundedReceiver<Event>,
    broken_streams: mpsc::UnboundedReceiver<NodeId>,
) {
    tokio::spawn(fast_failover::run(context.clone(), voter.clone(), broken_streams));
    tokio::spawn(timer::run(context.clone(), voter, events));
    tokio::spawn(watchdog::run(context.clone()));
    let Context { peers, leader_contact, status, .. } = context.clone();
    if peers.has_connections() {
        tokio::spawn(quorum_loss::watch(peers, leader_contact, status));
    }
}
