//! Observes the members as the leader: how long each has been silent, and how far its log is
//! behind.

use std::collections::BTreeMap;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use raft_state::store::MemberKind;
use tokio::time::Instant;

use crate::members::autopilot_plan::{ClusterView, MemberView};
use crate::raft::Raft;
use crate::raft::types::{LogId, RaftMetrics};

/// The leader's view of the cluster, with what it was derived from.
pub(crate) struct Observation {
    pub(crate) view: ClusterView,
    pub(crate) metrics: RaftMetrics,
    /// The log entry of the membership.
    pub(crate) at: Option<LogId>,
}

/// Observes the members, and remembers since when this member leads and others are leaving.
pub(crate) struct ClusterObserver {
    raft: Raft,
    memory: Mutex<ObserverMemory>,
}

struct ObserverMemory {
    term: u64,
    leading_since: Instant,
    leaving: BTreeMap<u64, Instant>,
}

impl ClusterObserver {
    pub(crate) fn new(raft: Raft) -> Self {
        let memory =
            ObserverMemory { term: 0, leading_since: Instant::now(), leaving: BTreeMap::new() };
        Self { raft, memory: Mutex::new(memory) }
    }

    /// The view of this member; `None` when it does not lead.
    pub(crate) fn observe(&self) -> Option<Observation> {
        let metrics = self.raft.metrics().borrow_watched().clone();
        if metrics.state != ServerState::Leader || metrics.current_leader != Some(metrics.id) {
            return None;
        }

        let mut memory = self.memory.lock();
        if memory.term != metrics.current_term {
            *memory = ObserverMemory {
                term: metrics.current_term,
                leading_since: Instant::now(),
                leaving: BTreeMap::new(),
            };
        }

        let stored = metrics.membership_config.clone();
        let membership = stored.membership();
        let voters: Vec<u64> = membership.voter_ids().collect();
        let mut view = ClusterView {
            leader: metrics.id,
            joint: membership.get_joint_config().len() > 1,
            ..ClusterView::default()
        };
        for (id, address) in membership.nodes() {
            let leaving = match address.kind {
                MemberKind::Leaving => {
                    memory.leaving.entry(*id).or_insert_with(Instant::now).elapsed()
                }
                _ => Duration::ZERO,
            };
            let seen = MemberView {
                name: address.name.clone(),
                kind: address.kind,
                voter: voters.contains(id),
                silent: silent_for(&metrics, *id, memory.leading_since),
                is_unheard: matched_entries(&metrics, *id) == 0,
                behind: missing_entries(&metrics, *id),
                leaving,
            };
            view.members.insert(*id, seen);
        }
        drop(memory);
        Some(Observation { view, at: *stored.log_id(), metrics })
    }
}

/// How long a member has not answered, but no longer than this member has been leading.
fn silent_for(metrics: &RaftMetrics, id: u64, leading_since: Instant) -> Duration {
    if id == metrics.id {
        return Duration::ZERO;
    }
    let answered = metrics.heartbeat.as_ref().and_then(|heard| heard.get(&id).copied().flatten());
    let silent = answered.map(|at| openraft::Instant::elapsed(&*at));
    silent.unwrap_or(Duration::MAX).min(leading_since.elapsed())
}

/// How many entries of this leader's log a member lacks.
fn missing_entries(metrics: &RaftMetrics, id: u64) -> u64 {
    if id == metrics.id {
        return 0;
    }
    let last = metrics.last_log_index.map_or(0, |index| index + 1);
    last.saturating_sub(matched_entries(metrics, id))
}

/// How many entries of this leader's log a member has.
pub(crate) fn matched_entries(metrics: &RaftMetrics, id: u64) -> u64 {
    let all = metrics.last_log_index.map_or(0, |index| index + 1);
    if id == metrics.id {
        return all;
    }
    let replication = metrics.replication.as_ref();
    let matched = replication.and_then(|all| all.get(&id).copied().flatten());
    matched.map_or(0, |log_id| log_id.index + 1)
}
