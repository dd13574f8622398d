//! The status of this member, published to the layers above: who leads, and whether this member is ready to serve.
//!
//! The same task asks the failure detector whether this member may stand for election, and whether it may lead.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::ServerState;
use openraft::alias::InstantOf;
use openraft::async_runtime::watch::WatchReceiver;
use raft_state::store::{Member, StoreStatus};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::context::Context;
use crate::election::failure_detector::FailureDetector;
use crate::leader::{LeaderContact, LeaderView};
use crate::maintenance::write_refusal::CurrentRefusal;
use crate::metrics::increment;
use crate::read::read_index::ReadIndexQueue;
use crate::read::readiness::Readiness;
use crate::types::{Fatal, RaftMetrics, TypeConfig};

/// In leases: a member that has heard no leader with a quorum for so long is not ready. An election takes about two
/// leases, and requests are retried through it, so it is no reason to send clients elsewhere.
const OUT_OF_TOUCH: u32 = 4;

/// How long the only voter rests. It has nobody to hear, and whatever changes its status wakes it.
const ALONE_PAUSE: Duration = Duration::from_secs(1);

/// Watches the Raft core and publishes what follows from it.
pub(crate) struct StatusPublisher {
    pub(crate) context: Context,
    pub(crate) read_index: ReadIndexQueue,
    pub(crate) write_refusal: Arc<CurrentRefusal>,
    pub(crate) status: watch::Sender<StoreStatus>,
    pub(crate) leader: watch::Sender<LeaderView>,
    /// Set before Raft is stopped on purpose.
    pub(crate) is_stopping: Arc<AtomicBool>,
    /// Other members say that this one was removed.
    pub(crate) is_removed: Arc<AtomicBool>,
    /// Set by the watchdog when the leader is to pause for one election.
    pub(crate) pause_request: Arc<AtomicBool>,
}

/// When the leader, and the leader's quorum, were heard last.
#[derive(Default)]
struct LastHeard {
    leader: Option<Instant>,
    quorum: Option<InstantOf<TypeConfig>>,
}

impl LastHeard {
    /// Whether a follower heard its leader, or a leader its quorum, since the last call. A candidate has no leader to
    /// hear. Silence during a rest counts as being heard.
    fn update(&mut self, now: &RaftMetrics, contact: &LeaderContact, leads: bool) -> bool {
        let leader = now.current_leader.and_then(|leader| contact.last(leader));
        let quorum = now.last_quorum_acked.map(|at| *at);
        let is_heard = if leads { quorum > self.quorum } else { leader > self.leader };
        self.leader = self.leader.max(leader);
        self.quorum = self.quorum.max(quorum);
        is_heard || !contact.rest_left().is_zero()
    }
}

impl StatusPublisher {
    /// Runs until Raft stops. When Raft stopped by itself, the process exits.
    pub(crate) async fn run(self) {
        let (raft, timing) = (&self.context.raft, self.context.config.timing);
        let mut changes = raft.server_metrics();
        let metrics = raft.metrics();
        // What the log held at the start must be applied before this member serves.
        let start = metrics.borrow_watched().last_log_index;
        let (started, mut is_recovered, mut was_ready) = (Instant::now(), false, false);
        let out_of_touch = timing.election_max * OUT_OF_TOUCH;
        let (mut last_in_touch, mut last_run) = (None, Instant::now());
        let mut readiness = Readiness::new(self.read_index.clone(), self.context.applied.clone());
        let interval = (timing.heartbeat / 2).max(Duration::from_millis(5));
        let mut detector = FailureDetector::new(&timing, interval, Instant::now());
        let mut heard = LastHeard::default();
        let mut applied = self.context.applied.clone();
        let (mut pause, mut is_at_rest, mut was_heard) = (Duration::ZERO, false, false);
        loop {
            // At rest this task has no timer that runs out: it shares the wake-up of each heartbeat.
            let is_running = tokio::select! {
                biased;
                changed = changes.changed() => changed.is_ok(),
                () = self.context.leader_contact.pulse.notified(), if is_at_rest => true,
                () = self.write_refusal.changed(), if is_at_rest => true,
                Ok(()) = applied.changed(), if is_at_rest => true,
                () = tokio::time::sleep(pause) => true,
            };
            let now = metrics.borrow_watched().clone();
            let stopped = match &now.running_state {
                Err(fatal) => Some(fatal.clone()),
                Ok(()) if is_running => None,
                // The core is gone and has not said why.
                Ok(()) => Some(Fatal::Panicked),
            };
            if let Some(fatal) = stopped {
                self.report_stop(&fatal);
                return;
            }
            let is_heard = self.detect_failure(&mut detector, &mut heard, &now);
            is_recovered |= now.cluster_committed.is_some()
                && now.cluster_committed.map(|c| c.index) >= start
                && now.last_applied >= now.cluster_committed;
            // A process that was itself stopped has heard nobody meanwhile, whatever waits in its buffers.
            let was_stopped = last_run.elapsed() >= out_of_touch + pause;
            last_run = Instant::now();
            if self.has_leader(&now) {
                last_in_touch = Some(last_run);
            }
            let in_touch = last_in_touch.is_some_and(|at| at.elapsed() < out_of_touch);
            if was_stopped || !in_touch {
                readiness.reset();
            }
            let is_ready = is_recovered && in_touch && readiness.check();
            was_ready |= is_ready;
            let is_catching_up =
                !was_ready && (in_touch || now.last_applied.is_none() || started.elapsed() < out_of_touch);
            applied.mark_unchanged();
            let is_changed = self.publish(&now, is_ready, is_catching_up);
            // A leader that was woken between two heartbeats has heard the answers before the next one.
            let is_answered = is_heard || (was_heard && is_leader(&now));
            was_heard = is_heard;
            is_at_rest =
                is_ready && is_answered && !is_changed && now.last_applied.map(|id| id.index) >= now.last_log_index;
            pause = match is_at_rest {
                false => interval,
                true if is_only_voter(&now) => ALONE_PAUSE,
                true => timing.heartbeat + interval + self.context.leader_contact.rest_left(),
            };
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

    /// Allows Raft to stand for election and to send heartbeats, or forbids it, as the failure detector says. Returns
    /// whether all who should be heard were, since the last call.
    fn detect_failure(&self, detector: &mut FailureDetector, heard: &mut LastHeard, now: &RaftMetrics) -> bool {
        let (config, leads) = (self.context.raft.runtime_config(), is_leader(now));
        if is_only_voter(now) {
            // The only voter has nobody to hear. What was forbidden while there were others is allowed again.
            config.elect(true);
            config.tick(!leads);
            self.context.peers.pause.set_silent(false);
            return true;
        }
        detector.set_term(now.current_term);
        detector.set_committed(now.local_committed.map(|id| id.index));
        if self.pause_request.swap(false, Ordering::Relaxed) {
            detector.pause(Instant::now());
        }
        let is_heard = heard.update(now, &self.context.leader_contact, leads);
        let permissions = detector.observe(Instant::now(), is_heard, leads);
        config.elect(permissions.elect);
        config.tick(permissions.elect && !leads);
        self.context.peers.pause.set_silent(!permissions.lead);
        is_heard
    }

    /// Whether this member leads with a quorum, or hears a leader.
    fn has_leader(&self, now: &RaftMetrics) -> bool {
        if is_leader(now) {
            return self.has_lease(now);
        }
        let lease = self.context.config.timing.election_max;
        now.current_leader.is_some_and(|leader| self.context.leader_contact.is_fresh(leader, lease))
    }

    /// Returns whether the status has changed.
    fn publish(&self, now: &RaftMetrics, is_ready: bool, is_catching_up: bool) -> bool {
        let metrics = &self.context.metrics;
        let membership = now.membership_config.membership();
        let is_leader = is_leader(now);
        let leads = is_leader && self.has_lease(now);
        // A candidate's vote for itself, which no quorum has granted, names no leader.
        let leader = now.current_leader.filter(|leader| is_leader || *leader != now.id);
        let view = LeaderView {
            term: now.current_term,
            leader,
            address: leader
                .and_then(|id| membership.get_node(&id))
                .map(|address| address.peer.clone())
                .unwrap_or_default(),
        };
        self.leader.send_if_modified(|old| {
            let changed = *old != view;
            if changed {
                if old.leader != view.leader {
                    increment(&metrics.leader_changes);
                    tracing::info!(term = view.term, leader = view.leader, "the leader changed");
                }
                *old = view.clone();
            }
            changed
        });
        let applied = *self.context.applied.borrow();
        let removed = self.is_removed.load(Ordering::Acquire);
        let status = StoreStatus {
            id: now.id,
            name: self.context.config.name.clone(),
            leader,
            term: now.current_term,
            leads,
            ready: is_ready && !removed,
            is_catching_up,
            applied_index: applied.index,
            revision: applied.revision,
            epoch: applied.epoch,
            members: members(now),
            removed,
            refusal: self.write_refusal.current(),
        };
        metrics.set_replication_lag(replication_lag(now));
        let mut is_further = false;
        let is_changed = self.status.send_if_modified(|old| {
            // Under load these change all the time, and nobody waits for them here.
            is_further = (old.applied_index, old.revision) != (status.applied_index, status.revision);
            (old.applied_index, old.revision) = (status.applied_index, status.revision);
            let changed = *old != status;
            if changed {
                self.count(old, &status, is_leader);
                if (old.ready, old.leads, &old.members) != (status.ready, status.leads, &status.members) {
                    self.context.peers.headers.revocations.set_members(&status);
                }
                *old = status;
            }
            changed
        });
        is_changed || is_further
    }

    /// Whether a quorum has answered this leader within the lease, which a rest extends. No read and no write rests on this.
    fn has_lease(&self, now: &RaftMetrics) -> bool {
        if is_only_voter(now) {
            return true;
        }
        let voters = now.membership_config.membership().get_joint_config();
        let acked = self.context.peers.acks.last_quorum(now.vote.leader_id, now.id, voters);
        let timing = self.context.config.timing;
        let delay =
            if self.context.leader_contact.rest_left().is_zero() { Duration::ZERO } else { timing.rest_delay() };
        acked.is_some_and(|sent| sent.at.elapsed() < timing.election_max + delay)
    }

    fn count(&self, old: &StoreStatus, new: &StoreStatus, is_leader: bool) {
        if new.leads && (!old.leads && old.term != new.term) {
            increment(&self.context.metrics.elections_won);
        }
        if old.leads && !new.leads && is_leader {
            increment(&self.context.metrics.lease_lapses);
            tracing::warn!(term = new.term, "no quorum has answered within the lease");
        }
    }
}

fn is_leader(now: &RaftMetrics) -> bool {
    now.state == ServerState::Leader && now.current_leader == Some(now.id)
}

/// Whether this member is a quorum by itself.
pub(crate) fn is_only_voter(now: &RaftMetrics) -> bool {
    now.membership_config.voter_ids().eq([now.id])
}

fn members(now: &RaftMetrics) -> Vec<Member> {
    let voters: Vec<u64> = now.membership_config.voter_ids().collect();
    let members = now.membership_config.membership().nodes();
    members.map(|(id, address)| address.member(*id, voters.contains(id))).collect()
}

/// Log entries that each other member lacks. A member that has not answered this leader yet is left out: it may have
/// them all.
fn replication_lag(now: &RaftMetrics) -> BTreeMap<u64, u64> {
    let last = now.last_log_index.unwrap_or(0);
    let Some(replication) = &now.replication else { return BTreeMap::new() };
    let known = replication.iter().filter_map(|(id, matched)| Some((*id, matched.as_ref()?.index)));
    known.filter(|(id, _)| *id != now.id).map(|(id, matched)| (id, last.saturating_sub(matched))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    #[test]
    fn lag_is_known_only_of_members_that_have_answered() {
        let check = |matched: [(u64, Option<u64>); 3], expected: &[(u64, u64)]| {
            let replication = matched.map(|(id, index)| (id, index.map(|index| log_id(1, 1, index)))).into();
            let now =
                RaftMetrics { last_log_index: Some(90), replication: Some(replication), ..RaftMetrics::new_initial(1) };
            assert_eq!(replication_lag(&now), expected.iter().copied().collect(), "{matched:?}");
        };
        check([(1, Some(90)), (2, Some(90)), (3, Some(80))], &[(2, 0), (3, 10)]);
        check([(1, Some(90)), (2, Some(90)), (3, None)], &[(2, 0)]);
    }
}
