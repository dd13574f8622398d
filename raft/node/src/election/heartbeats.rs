//! The leader's heartbeats.
//!
//! openraft would send them from its ticks, of which it has five for each heartbeat, on every member. So its ticks run
//! only while a member may stand for election.

use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;
use tokio::time::MissedTickBehavior;

use crate::leader::LeaderContact;
use crate::raft::Raft;

/// Sends a heartbeat in each interval while this member leads others and is not paused. Runs until Raft stops.
pub(crate) async fn run(raft: Raft, contact: Arc<LeaderContact>, is_paused: watch::Receiver<bool>, interval: Duration) {
    let mut server = raft.server_metrics();
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let leads_others = {
            let now = server.borrow_watched();
            now.state == ServerState::Leader && now.membership_config.nodes().any(|(id, _)| *id != now.id)
        };
        if !leads_others {
            if server.changed().await.is_err() {
                return;
            }
            ticks.reset_immediately();
        } else if !*is_paused.borrow() {
            contact.pulse.notify_waiters();
            if raft.trigger().heartbeat().await.is_err() {
                return;
            }
        }
    }
}
