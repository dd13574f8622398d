//! The leader's heartbeats, and its rest.
//!
//! openraft would send them from its ticks, of which it has five for each heartbeat, on every member. So its ticks run
//! only while a member may stand for election.
//!
//! Heartbeats are most of what an idle cluster costs. While few entries are written, and every member answers in time, the
//! leader *rests*: it sends fewer heartbeats, each of which asks its receiver to wait longer for the next.

use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::context::Context;
use crate::election::flapping::FlappingDetector;
use crate::metrics::increment;
use crate::peer::acks::SendTime;

/// A leader does not rest while it writes more than so many entries in a [`WINDOW`]. The leases of 50 nodes are fewer.
const ENTRIES_MAX: u64 = 5;
const WINDOW: Duration = Duration::from_secs(1);

/// In delays: the rest that a heartbeat announces. With the second one, a leader may be about as late as without a rest before
/// its followers stand for election.
const ANNOUNCED: u32 = 2;

/// Tells from the end of the log whether the leader is busy.
struct Activity {
    /// When the current window began, and where the log ended then.
    window: (Instant, u64),
    busy_until: Instant,
}

impl Activity {
    /// A new leader is busy.
    fn new(now: Instant, last_index: u64) -> Self {
        Self { window: (now, last_index), busy_until: now + WINDOW }
    }

    fn is_busy(&mut self, now: Instant, last_index: u64) -> bool {
        let (begun, index) = self.window;
        if last_index.saturating_sub(index) > ENTRIES_MAX {
            *self = Self::new(now, last_index);
        } else if now >= begun + WINDOW {
            self.window = (now, last_index);
        }
        now < self.busy_until
    }
}

/// Sends heartbeats while this member leads others and is not paused. Runs until Raft stops.
pub(crate) async fn run(context: Context) {
    let Context { raft, peers, leader_contact, config, .. } = &context;
    let (mut server, metrics) = (raft.server_metrics(), raft.metrics());
    let (mut activity, mut last_sent) = (None, peers.acks.now());
    let mut flapping = FlappingDetector::default();
    loop {
        let leads_others = {
            let now = server.borrow_watched();
            now.state == ServerState::Leader && now.membership_config.nodes().any(|(id, _)| *id != now.id)
        };
        if !leads_others {
            activity = None;
            peers.rest_ms.store(0, Ordering::Relaxed);
            if server.changed().await.is_err() {
                return;
            }
            continue;
        }
        let (begun, is_paused) = (Instant::now(), peers.pause.is_silent());
        let is_quiet = {
            let now = metrics.borrow_watched();
            if !is_paused {
                flapping.observe(&context, &now);
            }
            let last_index = now.last_log_index.unwrap_or(0);
            let is_busy = activity.get_or_insert_with(|| Activity::new(begun, last_index)).is_busy(begun, last_index);
            !is_busy && now.last_applied.map(|id| id.index) >= now.last_log_index
        };
        let rests = is_quiet && !is_paused && all_allow_rest(&context, last_sent);
        let delay = if rests { config.timing.rest_delay() } else { Duration::ZERO };
        peers.rest_ms.store(u32::try_from((delay * ANNOUNCED).as_millis()).unwrap_or(u32::MAX), Ordering::Relaxed);
        if rests {
            leader_contact.rest(delay * ANNOUNCED);
            increment(&context.metrics.heartbeats_at_rest);
        }
        if !is_paused {
            last_sent = peers.acks.now();
            leader_contact.pulse.notify_waiters();
            if raft.trigger().heartbeat().await.is_err() {
                return;
            }
        }
        let due = begun + config.timing.heartbeat;
        // An answer that is late ends the rest: it is read only with the next heartbeat, and the lease needs it.
        let answered = peers.acks.wait_until(|| all_allow_rest(&context, last_sent));
        let is_delayed = rests && timeout_at(due, answered).await.is_ok();
        sleep_until(if is_delayed { due + delay } else { due }).await;
    }
}

/// Whether every other member has answered the last heartbeat, and allows a rest.
fn all_allow_rest(context: &Context, last_sent: SendTime) -> bool {
    let metrics = context.raft.metrics();
    let now = metrics.borrow_watched();
    let mut others = now.membership_config.nodes().map(|(id, _)| *id).filter(|id| *id != now.id);
    others.all(|peer| context.peers.acks.allows_rest(peer, now.vote.leader_id, last_sent))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_is_busy_for_a_second_after_a_burst_of_entries() {
        let begun = Instant::now();
        let mut activity = Activity::new(begun, 100);
        for (what, at_ms, last_index, expected) in [
            ("a new leader", 990, 101, true),
            ("a second later", 1000, 101, false),
            ("a few entries", 1900, 106, false),
            ("the next window begins", 2000, 106, false),
            ("as few in it", 2500, 111, false),
            ("one more", 2600, 112, true),
            ("none since", 3590, 112, true),
            ("for a second", 3600, 112, false),
        ] {
            assert_eq!(activity.is_busy(begun + Duration::from_millis(at_ms), last_index), expected, "{what}");
        }
    }
}
