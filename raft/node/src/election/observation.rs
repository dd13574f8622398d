//! What a leader knows at one moment about itself and the other voters, as plain data. Whether it
//! gives way, and to whom, is decided from this alone.

use std::time::Duration;

use raft_membership::majority;
use tokio::time::Instant;

use crate::election::reach::Reach;
use crate::members::view::{AckedAt, ClusterView, MemberView};
use crate::node::context::Context;
use crate::raft::types::{LogId, RaftMetrics};

pub(super) struct Observation {
    pub(super) now: Instant,
    pub(super) cluster: ClusterView,
    /// Whether this leader has yet to commit an entry of its term.
    pub(super) is_new: bool,
    /// The last entry on its own disk.
    pub(super) stored: Option<LogId>,
    pub(super) committed: Option<LogId>,
    pub(super) applied: Option<LogId>,
    pub(super) quorum_acked: Option<AckedAt>,
    pub(super) quorum_ack_age: Option<Duration>,
    /// The number of the oldest write that its disk has not finished.
    pub(super) oldest_write: Option<u64>,
    pub(super) is_sending_snapshot: bool,
    /// Whether its state's files, and so its snapshots, have damage that is not repaired yet.
    pub(super) has_damaged_state: bool,
    /// Whether its own data may fill its links.
    pub(super) is_sending_bulk: bool,
    pub(super) limits: Limits,
}

/// The timeouts and settings in force. [`crate::election::timeouts::Timeouts`] explains the first five.
pub(super) struct Limits {
    pub(super) election: Duration,
    pub(super) lease: Duration,
    pub(super) round: Duration,
    pub(super) round_trip: Duration,
    pub(super) retransmission: Duration,
    pub(super) own_priority: u32,
}

impl Observation {
    pub(super) fn of(context: &Context, metrics: &RaftMetrics) -> Self {
        let followers = &context.peers.followers;
        let committed = metrics.local_committed;
        let quorum_acked = metrics.last_quorum_acked.map(|at| *at);
        Self {
            now: Instant::now(),
            cluster: ClusterView::of(context, metrics),
            is_new: committed.is_none_or(|last| last.leader_id.term < metrics.current_term),
            stored: metrics.replication.as_ref().and_then(|all| *all.get(&metrics.id)?),
            committed,
            applied: metrics.last_applied,
            quorum_acked,
            quorum_ack_age: quorum_acked.as_ref().map(openraft::Instant::elapsed),
            oldest_write: context.peers.timeouts.writes.oldest(),
            is_sending_snapshot: followers.is_sending_snapshot(),
            has_damaged_state: context.reader.has_damaged_files(),
            is_sending_bulk: followers.is_sending_bulk(),
            limits: Limits::of(context),
        }
    }

    /// The other voters.
    pub(super) fn others(&self) -> impl Iterator<Item = &MemberView> {
        self.cluster.other_voters()
    }

    /// The leader's own entry in the view.
    pub(super) fn own(&self) -> Option<&MemberView> {
        self.cluster.members.get(&self.cluster.leader)
    }

    /// Whether `count` of the other voters are a quorum without this leader.
    pub(super) fn is_quorum_without_leader(&self, count: usize) -> bool {
        count >= majority(self.others().count() + 1)
    }

    pub(super) fn has_uncommitted(&self) -> bool {
        self.committed.map(|id| id.index) < self.cluster.last_index
    }

    pub(super) fn has_committed(&self, voter: &MemberView) -> bool {
        voter.matched >= self.committed
    }

    pub(super) fn reach(&self) -> Reach<'_> {
        let answering = self.others().filter(|voter| self.cluster.is_answering(voter));
        let reports = answering.map(|voter| (voter.id, &voter.report.unreached[..]));
        let unreached = reports.chain([(self.cluster.leader, &[][..])]).collect();
        Reach { unreached, voters: self.others().count() + 1 }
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
            own_priority: config.timing.leader_priority,
        }
    }

    /// How long the others need to notice a silent leader and elect another.
    pub(super) fn election_pause(&self) -> Duration {
        self.election * 2
    }
}

#[cfg(test)]
pub(super) mod fixtures {
    use raft_proto::peer as pb;

    use super::*;
    use crate::members::view::fixtures::{member, view};

    pub(in crate::election) fn entry(index: u64) -> Option<LogId> {
        let leader = openraft::impls::leader_id_adv::LeaderId { term: 1, node_id: 1 };
        Some(LogId::new(leader, index))
    }

    /// Member 1 leads 2 and 3. All have entry 10, and 3 has answered last.
    pub(in crate::election) fn healthy(now: Instant, acked: AckedAt) -> Observation {
        let mut cluster = view("1* 2 3");
        cluster.last_index = Some(10);
        for voter in cluster.members.values_mut() {
            voter.matched = entry(10);
            voter.acked = Some(acked + Duration::from_micros(voter.id.get()));
            voter.silence = Some(Duration::ZERO);
            voter.report = pb::FollowerReport {
                timing: Some(pb::MemberTiming { leader_priority: 100, ..Default::default() }),
                may_lead: true,
                ..Default::default()
            };
        }
        Observation {
            now,
            cluster,
            is_new: false,
            stored: entry(10),
            committed: entry(10),
            applied: entry(10),
            quorum_acked: Some(acked),
            quorum_ack_age: Some(Duration::ZERO),
            oldest_write: None,
            is_sending_snapshot: false,
            has_damaged_state: false,
            is_sending_bulk: false,
            limits: Limits {
                election: Duration::from_millis(400),
                lease: Duration::from_millis(300),
                round: Duration::from_millis(300),
                round_trip: Duration::ZERO,
                retransmission: Duration::from_millis(300),
                own_priority: 100,
            },
        }
    }

    pub(in crate::election) fn voter(seen: &mut Observation, id: u64) -> &mut MemberView {
        member(&mut seen.cluster, id)
    }

    pub(in crate::election) fn fill_disks(seen: &mut Observation, members: &[u64]) {
        seen.cluster.disks.full.extend(members);
        seen.cluster.disks.with_room.retain(|id| !members.contains(id));
    }

    pub(in crate::election) fn damage_disks(seen: &mut Observation, members: &[u64]) {
        for id in members {
            voter(seen, *id).damaged_for = Some(Duration::ZERO);
        }
    }
}
