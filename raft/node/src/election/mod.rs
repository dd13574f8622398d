//! Elections: when a member stands, whom it votes for, and when a leader gives way.
//!
//! openraft's timeouts are fixed when it starts. These must follow the network and the disks, so
//! the election timer runs here.

use std::sync::Arc;

use tokio::sync::mpsc;

use crate::context::Context;
use crate::election::voter::{Event, Voter};

mod fast_failover;
pub(crate) mod handover;
mod handover_policy;
mod observation;
mod quorum_check;
pub(crate) mod quorum_loss;
mod reach;
mod stall_timer;
mod successor;
mod symptoms;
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
    broken_streams: mpsc::UnboundedReceiver<u64>,
) {
    tokio::spawn(fast_failover::run(context.clone(), voter.clone(), broken_streams));
    tokio::spawn(timer::run(context.clone(), voter, events));
    tokio::spawn(watchdog::run(context.clone()));
    let Context { peers, leader_contact, status, .. } = context.clone();
    if peers.has_connections() {
        tokio::spawn(quorum_loss::watch(peers, leader_contact, status));
    }
}
