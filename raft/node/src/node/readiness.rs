//! The status of this member, published to the layers above: who leads, and whether this member is
//! ready to serve.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use raft_membership::Position;
use raft_state::store::StoreStatus;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::election::leader::LeaderView;
use crate::maintenance::write_refusal::CurrentRefusal;
use crate::node::context::Context;
use crate::node::metrics::increment;
use crate::raft::types::{Fatal, NodeId, RaftMetrics, is_only_voter, members, position};
use crate::requests::read::read_index::ReadIndexQueue;
use crate::requests::read::readiness::ReadinessProbe;

/// Interval between updates while the status is changing.
const BUSY_PAUSE: Duration = Duration::from_millis(10);

/// Interval between updates while the status is steady. Only a lost quorum is noticed by the clock
/// alone.
const IDLE_PAUSE: Duration = Duration::from_millis(250);

/// Watches the Raft core and publishes what follows from it.
pub(crate) struct StatusPublisher {
    pub(crate) context: Context,
    pub(crate) read_index: ReadIndexQueue,
    pub(crate) write_refusal: Arc<CurrentRefusal>,
    pub(crate) status: watch::Sender<StoreStatus>,
    pub(crate) leader: watch::Sender<LeaderView>,
    /// The position of the latest membership. openraft's own channel changes with every message of
    /// the leader.
    pub(crate) membership: watch::Sender<Position>,
    /// Set before Raft is stopped on purpose.
    pub(crate) is_stopping: Arc<AtomicBool>,
    /// Other members say that this one was removed.
    pub(crate) is_removed: Arc<AtomicBool>,
    /// The last term in which this member led.
    pub(crate) won_term: u64,
}

/// Whether this member serves clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Health {
    /// It has not been ready since its start, and can expect to be soon.
    CatchingUp,
    Ready,
    /// It lacks a quorum, or lags.
    NotReady,
}

/// Follows this member's contact with a quorum, and its reads.
struct HealthMonitor {
    probe: ReadinessProbe,
    started: Instant,
    last_check: Instant,
    /// When this member last heard a quorum, or a leader that had one.
    last_in_touch: Option<Instant>,
    was_ready: bool,
}

impl HealthMonitor {
    fn new(probe: ReadinessProbe) -> Self {
        let now = Instant::now();
        Self { probe, started: now, last_check: now, last_in_touch: None, was_ready: false }
    }

    /// `pause` is how long the caller meant to wait since the last check.
    fn check(&mut self, context: &Context, raft: &RaftMetrics, pause: Duration) -> Health {
        let limit = context.peers.timeouts.quorum_loss();
        // A process that was itself stopped has heard nobody meanwhile. Otherwise: it resumes,
        // reads old heartbeats from its buffers, and reports ready with the state from before the
        // stop.
        let was_stopped = self.last_check.elapsed() >= limit + pause;
        self.last_check = Instant::now();

        let as_follower = *context.leader_contact.last_with_quorum.lock();
        self.last_in_touch = self.last_in_touch.max(last_quorum(raft)).max(as_follower);
        let in_touch = self.last_in_touch.is_some_and(|at| at.elapsed() < limit);

        let is_ready = self.probe.check(in_touch && !was_stopped && context.gate.is_open(), limit);
        if is_ready != context.status.borrow().ready {
            tracing::debug!(
                is_ready,
                in_touch,
                was_stopped,
                applied = ?raft.last_applied,
                "readiness changes: it takes contact with a quorum, and a recent read"
            );
        }
        self.was_ready |= is_ready;

        let is_starting = raft.last_applied.is_none() || self.started.elapsed() < limit;
        if is_ready {
            Health::Ready
        } else if !self.was_ready && (in_touch || is_starting) {
            Health::CatchingUp
        } else {
            Health::NotReady
        }
    }
}

impl StatusPublisher {
    /// Runs until Raft stops. When Raft stopped by itself, the process exits.
    pub(crate) async fn run(mut self) {
        let mut role_changes = self.context.raft.server_metrics();
        let metrics = self.context.raft.metrics();
        let mut applied = self.context.applied.clone();
        let probe = ReadinessProbe::new(self.read_index.clone(), applied.clone());
        let mut monitor = HealthMonitor::new(probe);

        let mut pause = Duration::ZERO;
        loop {
            let is_running = tokio::select! {
                biased;
                changed = role_changes.changed() => changed.is_ok(),
                () = self.write_refusal.changed(), if pause == IDLE_PAUSE => true,
                Ok(()) = applied.changed(), if pause == IDLE_PAUSE => true,
                () = tokio::time::sleep(pause) => true,
            };
            let raft = metrics.borrow_watched().clone();
            match &raft.running_state {
                Ok(()) if is_running => {}
                // The core is gone and has not said why.
                Ok(()) => return self.report_stop(&Fatal::Panicked),
                Err(fatal) => return self.report_stop(fatal),
            }

            let headers = &self.context.peers.headers;
            headers.membership.write().clone_from(&raft.committed_membership_config);
            let health = monitor.check(&self.context, &raft, pause);
            applied.mark_unchanged();
            let is_changed = self.publish(&raft, health);

            let is_applied = Some(applied.borrow().index) >= raft.last_log_index;
            let is_idle = health == Health::Ready && is_applied && !is_changed;
            pause = if is_idle { IDLE_PAUSE } else { BUSY_PAUSE };
        }
    }

    fn report_stop(&self, fatal: &Fatal) {
        self.status.send_modify(|status| {
            status.leads = false;
            status.ready = false;
        });
        if !self.is_stopping.load(Ordering::Acquire) {
            self.context.exit.now(&format!("the Raft core died: {fatal}"));
        }
    }

    /// Returns whether the status has changed.
    fn publish(&mut self, raft: &RaftMetrics, health: Health) -> bool {
        let view = leader_view(raft);
        let leader = view.leader;
        self.publish_leader(view);

        let latest = position(*raft.membership_config.log_id());
        self.membership.send_if_modified(|old| std::mem::replace(old, latest) != latest);
        self.context.metrics.set_replication_lag(replication_lag(raft));

        let limit = self.context.peers.timeouts.quorum_loss();
        let applied = *self.context.applied.borrow();
        let removed = self.is_removed.load(Ordering::Acquire);
        self.publish_status(StoreStatus {
            id: raft.id,
            name: self.context.config.name.clone(),
            leader,
            term: raft.current_term,
            leads: last_quorum(raft).is_some_and(|at| at.elapsed() < limit),
            ready: health == Health::Ready && !removed,
            is_catching_up: health == Health::CatchingUp,
            applied_index: applied.index,
            revision: applied.revision,
            epoch: applied.epoch,
            members: members(&raft.membership_config),
            removed,
            refusal: self.write_refusal.current(),
        })
    }

    fn publish_leader(&self, view: LeaderView) {
        self.leader.send_if_modified(|old| {
            if old.leader != view.leader {
                increment(&self.context.metrics.leader_changes);
                tracing::info!(term = view.term, leader = view.leader, "the leader changed");
            }
            let is_changed = *old != view;
            *old = view;
            is_changed
        });
    }

    fn publish_status(&mut self, new: StoreStatus) -> bool {
        if new.leads && self.won_term != new.term {
            self.won_term = new.term;
            increment(&self.context.metrics.elections_won);
        }

        let mut is_further = false;
        let is_changed = self.status.send_if_modified(|old| {
            // Under load these two change all the time, so they wake nobody.
            is_further = old.applied_index != new.applied_index || old.revision != new.revision;
            old.applied_index = new.applied_index;
            old.revision = new.revision;
            if *old == new {
                return false;
            }

            if old.ready != new.ready || old.leads != new.leads || old.members != new.members {
                self.context.peers.headers.revocations.set_members(&new);
            }
            *old = new;
            true
        });
        is_changed || is_further
    }
}

fn leader_view(raft: &RaftMetrics) -> LeaderView {
    // A candidate's vote for itself, which no quorum has granted, names no leader.
    let leader = raft.current_leader.filter(|leader| *leader != raft.id || is_leader(raft));
    let address = leader.and_then(|id| raft.membership_config.get_node(&id));
    let address = address.map(|address| address.peer.clone()).unwrap_or_default();
    LeaderView { term: raft.current_term, leader, address }
}

fn is_leader(raft: &RaftMetrics) -> bool {
    raft.state == ServerState::Leader && raft.current_leader == Some(raft.id)
}

/// When a quorum last followed this member; `None` when it does not lead. The correctness of reads
/// and writes never depends on this.
fn last_quorum(raft: &RaftMetrics) -> Option<Instant> {
    if !is_leader(raft) {
        return None;
    }
    let age = if is_only_voter(&raft.membership_config, raft.id) {
        Duration::ZERO
    } else {
        openraft::Instant::elapsed(&*raft.last_quorum_acked?)
    };
    Instant::now().checked_sub(age)
}

/// Log entries that each other member lacks. A member that has not answered this leader yet is left
/// out: it may have them all.
fn replication_lag(raft: &RaftMetrics) -> BTreeMap<NodeId, u64> {
    let last = raft.last_log_index.unwrap_or(0);
    let Some(replication) = &raft.replication else { return BTreeMap::new() };
    let known = replication.iter().filter_map(|(id, matched)| Some((*id, matched.as_ref()?.index)));
    known
        .filter(|(id, _)| *id != raft.id)
        .map(|(id, matched)| (id, last.saturating_sub(matched)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::types::log_id;

    #[test]
    fn lag_is_known_only_of_members_that_have_answered() {
        let check = |matched: [(u64, Option<u64>); 3], expected: &[(u64, u64)]| {
            let replication =
                matched.map(|(id, index)| (id, index.map(|index| log_id(1, 1, index)))).into();
            let raft = RaftMetrics {
                last_log_index: Some(90),
                replication: Some(replication),
                ..RaftMetrics::new_initial(1)
            };
            assert_eq!(replication_lag(&raft), expected.iter().copied().collect(), "{matched:?}");
        };
        check([(1, Some(90)), (2, Some(90)), (3, Some(80))], &[(2, 0), (3, 10)]);
        check([(1, Some(90)), (2, Some(90)), (3, None)], &[(2, 0)]);
    }
}
