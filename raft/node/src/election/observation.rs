//! What a leader knows at one moment about itself and the other voters, as plain data. Whether it
//! gives way, and to whom, is decided from this alone.

use std::time::Duration;

use openraft::alias::InstantOf;
use raft_membership::majority;
use raft_proto::peer as pb;
use raft_state::store::MemberKind;
use tokio::time::Instant;

use crate::election::reach::Reach;
use crate::node::context::Context;
use crate::peer::disk_reports::DiskReports;
use crate::raft::types::{LogId, NodeId, RaftMetrics, TypeConfig};

/// When a heartbeat that has been acknowledged was sent.
pub(super) type AckedAt = InstantOf<TypeConfig>;

pub(super) struct Observation {
    pub(super) now: Instant,
    pub(super) id: NodeId,
    /// Whether this leader has yet to commit an entry of its term.
    pub(super) is_new: bool,
    pub(super) last_index: Option<u64>,
    /// The last entry on its own disk.
    pub(super) stored: Option<LogId>,
    pub(super) committed: Option<LogId>,
    pub(super) applied: Option<LogId>,
    pub(super) quorum_acked: Option<AckedAt>,
    pub(super) quorum_ack_age: Option<Duration>,
    /// The number of the oldest write that its disk has not finished.
    pub(super) oldest_write: Option<u64>,
    pub(super) is_sending_snapshot: bool,
    /// Whether its own data may fill its links.
    pub(super) is_sending_bulk: bool,
    pub(super) others: Vec<OtherVoter>,
    pub(super) disks: DiskReports,
    pub(super) limits: Limits,
}

pub(super) struct OtherVoter {
    pub(super) id: NodeId,
    pub(super) kind: Option<MemberKind>,
    /// The last entry of the leader's log that it has stored.
    pub(super) matched: Option<LogId>,
    pub(super) acked: Option<AckedAt>,
    /// The time since its last answer; `None` before the first one of this term.
    pub(super) silence: Option<Duration>,
    pub(super) round_trip: Duration,
    /// How often its answers have recently been late, up to two.
    pub(super) gaps: usize,
    pub(super) report: pb::FollowerReport,
}

/// The timeouts and settings in force. [`crate::election::timeouts::Timeouts`] explains the first five.
pub(super) struct Limits {
    pub(super) election: Duration,
    pub(super) lease: Duration,
    pub(super) round: Duration,
    pub(super) round_trip: Duration,
    pub(super) retransmission: Duration,
    pub(super) fsync_stall: Duration,
    /// A member that has answered within this time, and lacks at most `lag_entries`, is healthy.
    pub(super) fresh: Duration,
    pub(super) lag_entries: u64,
    pub(super) own_priority: u32,
}

impl Observation {
    pub(super) fn of(context: &Context, metrics: &RaftMetrics) -> Self {
        let followers = &context.peers.followers;
        let others = metrics.membership_config.voter_ids().filter(|id| *id != metrics.id);
        let committed = metrics.local_committed;
        let quorum_acked = metrics.last_quorum_acked.map(|at| *at);
        Self {
            now: Instant::now(),
            id: metrics.id,
            is_new: committed.is_none_or(|last| last.leader_id.term < metrics.current_term),
            last_index: metrics.last_log_index,
            stored: matched(metrics, metrics.id),
            committed,
            applied: metrics.last_applied,
            quorum_acked,
            quorum_ack_age: quorum_acked.as_ref().map(openraft::Instant::elapsed),
            oldest_write: context.peers.timeouts.writes.oldest(),
            is_sending_snapshot: followers.is_sending_snapshot(),
            is_sending_bulk: followers.is_sending_bulk(),
            others: others.map(|id| OtherVoter::of(context, metrics, id)).collect(),
            disks: followers.disks.lock().clone(),
            limits: Limits::of(context),
        }
    }

    /// Whether `count` of the other voters are a quorum without this leader.
    pub(super) fn is_quorum_without_leader(&self, count: usize) -> bool {
        count >= majority(self.others.len() + 1)
    }

    pub(super) fn has_committed(&self, voter: &OtherVoter) -> bool {
        voter.matched >= self.committed
    }

    pub(super) fn reach(&self) -> Reach<'_> {
        let is_answering = |voter: &&OtherVoter| {
            voter.has_answered_within(self.limits.election + voter.round_trip * 2)
        };
        let answering = self.others.iter().filter(is_answering);
        let reports = answering.map(|voter| (voter.id, &voter.report.unreached[..]));
        let unreached = reports.chain([(self.id, &[][..])]).collect();
        Reach { unreached, voters: self.others.len() + 1 }
    }
}

impl OtherVoter {
    fn of(context: &Context, metrics: &RaftMetrics, id: NodeId) -> Self {
        let follower = context.peers.followers.get(id);
        let acked = metrics.heartbeat.as_ref().and_then(|all| *all.get(&id)?);
        Self {
            id,
            kind: metrics.membership_config.get_node(&id).map(|node| node.kind),
            matched: matched(metrics, id),
            acked: acked.map(|at| *at),
            silence: follower.answered.map(|at| at.elapsed()),
            round_trip: follower.round_trip(),
            gaps: follower.gaps(),
            report: follower.report,
        }
    }

    pub(super) fn has_answered_within(&self, time: Duration) -> bool {
        self.silence.is_some_and(|silence| silence < time)
    }

    pub(super) fn is_master(&self) -> bool {
        self.kind == Some(MemberKind::Master)
    }

    /// The age of the oldest write that its disk has not finished.
    pub(super) fn writing_for(&self) -> Duration {
        Duration::from_micros(self.report.writing_us.unwrap_or(0))
    }

    pub(super) fn priority(&self) -> Option<u32> {
        self.report.timing.map(|timing| timing.leader_priority)
    }
}

impl Limits {
    fn of(context: &Context) -> Self {
        let Context { peers, config, .. } = context;
        let timeouts = &peers.timeouts;
        Self {
            election: timeouts.election(),
            lease: timeouts.lease(),
            round: timeouts.round(0),
            round_trip: timeouts.round_trip(),
            retransmission: timeouts.retransmission(),
            fsync_stall: config.timing.fsync_stall,
            fresh: config.autopilot.fresh,
            lag_entries: config.autopilot.lag_entries,
            own_priority: config.timing.leader_priority,
        }
    }

    /// How long the others need to notice a silent leader and elect another.
    pub(super) fn election_pause(&self) -> Duration {
        self.election * 2
    }
}

fn matched(metrics: &RaftMetrics, id: NodeId) -> Option<LogId> {
    *metrics.replication.as_ref()?.get(&id)?
}

#[cfg(test)]
pub(super) mod fixtures {
    use super::*;

    pub(in crate::election) fn entry(index: u64) -> Option<LogId> {
        let leader = openraft::impls::leader_id_adv::LeaderId { term: 1, node_id: 1 };
        Some(LogId::new(leader, index))
    }

    /// Member 1 leads 2 and 3. All have entry 10, and 3 has answered last.
    pub(in crate::election) fn healthy(now: Instant, acked: AckedAt) -> Observation {
        let voter = |id: u64| OtherVoter {
            id,
            kind: Some(MemberKind::Master),
            matched: entry(10),
            acked: Some(acked + Duration::from_micros(id)),
            silence: Some(Duration::ZERO),
            round_trip: Duration::ZERO,
            gaps: 0,
            report: pb::FollowerReport {
                timing: Some(pb::MemberTiming { leader_priority: 100, ..Default::default() }),
                may_lead: true,
                ..Default::default()
            },
        };
        Observation {
            now,
            id: 1,
            is_new: false,
            last_index: Some(10),
            stored: entry(10),
            committed: entry(10),
            applied: entry(10),
            quorum_acked: Some(acked),
            quorum_ack_age: Some(Duration::ZERO),
            oldest_write: None,
            is_sending_snapshot: false,
            is_sending_bulk: false,
            others: vec![voter(2), voter(3)],
            disks: DiskReports { voters: 3, full: [].into(), with_room: [1, 2, 3].into() },
            limits: Limits {
                election: Duration::from_millis(400),
                lease: Duration::from_millis(300),
                round: Duration::from_millis(300),
                round_trip: Duration::ZERO,
                retransmission: Duration::from_millis(300),
                fsync_stall: Duration::from_millis(1500),
                fresh: Duration::from_secs(1),
                lag_entries: 5,
                own_priority: 100,
            },
        }
    }

    pub(in crate::election) fn voter(seen: &mut Observation, id: u64) -> &mut OtherVoter {
        seen.others.iter_mut().find(|voter| voter.id == id).unwrap()
    }

    pub(in crate::election) fn fill_disks(seen: &mut Observation, members: &[u64]) {
        seen.disks.full.extend(members);
        seen.disks.with_room.retain(|id| !members.contains(id));
    }
}
