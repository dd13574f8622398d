//! The leader's one view of the members, as plain data: who has answered it, who is full or
//! damaged, and whether the membership is committed.
//!
//! Hand-overs, autopilot, orders and the cluster's status all ask this view. It has the latest
//! membership in the log, which is the one that votes and quorums use.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::ServerState;
use openraft::alias::InstantOf;
use openraft::async_runtime::watch::WatchReceiver;
use planted_bugs::planted;
use raft_membership::MemberId;
use raft_proto::peer as pb;
use raft_state::store::MemberKind;

use crate::config::Autopilot;
use crate::node::context::Context;
use crate::peer::disk_reports::DiskReports;
use crate::peer::followers::Follower;
use crate::raft::types::{Address, LogId, RaftMetrics, StoredMembership, TypeConfig};

/// When a heartbeat that has been acknowledged was sent.
pub(crate) type AckedAt = InstantOf<TypeConfig>;

/// Whether a member answers the current leader.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Liveness {
    /// It has answered this leader within [`Autopilot::fresh`].
    Alive,
    /// It has not answered this leader, whose election is too recent to tell. It may be dead.
    #[default]
    Unheard,
    Silent,
}

impl Liveness {
    /// `silent` counts from the member's last answer, or from the election if it gave none.
    pub(crate) fn of(has_answered: bool, silent: Duration, policy: &Autopilot) -> Self {
        if silent >= policy.fresh {
            Self::Silent
        } else if has_answered {
            Self::Alive
        } else {
            Self::Unheard
        }
    }
}

/// The cluster as its leader sees it.
#[derive(Clone, Debug)]
pub(crate) struct ClusterView {
    pub(crate) leader: MemberId,
    pub(crate) term: u64,
    pub(crate) leading_for: Duration,
    /// The last entry of the leader's log.
    pub(crate) last_index: Option<u64>,
    /// The members of the latest membership, the leader included.
    pub(crate) members: BTreeMap<MemberId, MemberView>,
    /// The log entry of the latest membership.
    pub(crate) membership_at: Option<LogId>,
    /// Whether the latest membership is a joint configuration.
    pub(crate) is_joint: bool,
    /// Whether the latest membership is applied. The ids of removed members are known only then.
    pub(crate) is_applied: bool,
    /// The last membership that the leader knows to be committed.
    pub(crate) committed: Arc<StoredMembership>,
    pub(crate) disks: DiskReports,
    pub(crate) policy: Autopilot,
    pub(crate) election_timeout: Duration,
    /// A disk whose write takes this long is stuck.
    pub(crate) fsync_stall: Duration,
}

/// A member as the leader sees it.
#[derive(Clone, Debug)]
pub(crate) struct MemberView {
    pub(crate) id: MemberId,
    pub(crate) address: Address,
    pub(crate) is_voter: bool,
    /// The last entry of the leader's log that it has stored.
    pub(crate) matched: Option<LogId>,
    pub(crate) acked: Option<AckedAt>,
    /// The time since its last answer; `None` before its first one to this leader.
    pub(crate) silence: Option<Duration>,
    pub(crate) round_trip: Duration,
    /// How often its answers have recently been late, up to two.
    pub(crate) gaps: usize,
    pub(crate) report: pb::FollowerReport,
    /// For how long the leader has known that it is damaged, and must be rebuilt.
    pub(crate) damaged_for: Option<Duration>,
    pub(crate) leaving_for: Duration,
    /// Whether it has lost entries that it had stored. Its answers then do not count.
    pub(crate) is_rolled_back: bool,
}

impl ClusterView {
    /// The view of this member; `None` when it does not lead.
    pub(crate) fn of_leader(context: &Context) -> Option<Self> {
        let metrics = context.raft.metrics().borrow_watched().clone();
        let leads =
            metrics.state == ServerState::Leader && metrics.current_leader == Some(metrics.id);
        leads.then(|| Self::of(context, &metrics))
    }

    pub(crate) fn of(context: &Context, metrics: &RaftMetrics) -> Self {
        let Context { peers, config, .. } = context;
        let leading_for = peers.followers.leading_since(metrics.current_term).elapsed();
        let latest = &metrics.membership_config;
        let members = latest.nodes().filter_map(|(id, address)| {
            let id = MemberId::new(*id)?;
            Some((id, MemberView::of(context, metrics, id, address)))
        });

        let mut view = Self {
            leader: MemberId::new(metrics.id).expect("Raft runs only with an id"),
            term: metrics.current_term,
            leading_for,
            last_index: metrics.last_log_index,
            members: members.collect(),
            membership_at: *latest.log_id(),
            is_joint: latest.membership().get_joint_config().len() > 1,
            is_applied: metrics.last_applied >= *latest.log_id(),
            committed: metrics.committed_membership_config.clone(),
            disks: peers.followers.disks.lock().clone(),
            policy: config.autopilot,
            election_timeout: peers.timeouts.election(),
            fsync_stall: config.timing.fsync_stall,
        };
        if planted!(DeadMemberCountsAsAlive) && leading_for < view.policy.fresh {
            view.count_unheard_as_alive(metrics.local_committed);
        }
        view
    }

    /// A planted bug.
    fn count_unheard_as_alive(&mut self, matched: Option<LogId>) {
        for member in self.members.values_mut().filter(|member| member.silence.is_none()) {
            member.silence = Some(Duration::ZERO);
            member.matched = matched;
            member.report.timing = Some(pb::MemberTiming::default());
            self.disks.with_room.insert(member.id.get());
        }
    }

    /// Whether the latest membership is committed. Otherwise another leader may still replace it.
    pub(crate) fn is_committed(&self) -> bool {
        *self.committed.log_id() == self.membership_at
    }

    pub(crate) fn voters(&self) -> impl Iterator<Item = &MemberView> {
        self.members.values().filter(|member| member.is_voter)
    }

    pub(crate) fn voter_ids(&self) -> BTreeSet<MemberId> {
        self.voters().map(|voter| voter.id).collect()
    }

    /// The voters other than the leader.
    pub(crate) fn other_voters(&self) -> impl Iterator<Item = &MemberView> {
        self.voters().filter(|voter| voter.id != self.leader)
    }

    /// The time since a member's last answer, or since the election if it gave none.
    pub(crate) fn silent_for(&self, member: &MemberView) -> Duration {
        member.silence.unwrap_or(self.leading_for)
    }

    pub(crate) fn liveness(&self, member: &MemberView) -> Liveness {
        Liveness::of(member.silence.is_some(), self.silent_for(member), &self.policy)
    }

    pub(crate) fn is_alive(&self, member: &MemberView) -> bool {
        self.liveness(member) == Liveness::Alive
    }

    /// Whether a member answers right now. One that has just frozen is alive for a while longer.
    pub(crate) fn is_answering(&self, member: &MemberView) -> bool {
        member.has_answered_within(self.election_timeout + member.round_trip * 2)
    }

    /// Whether a member is alive, and has taken entries from this leader.
    pub(crate) fn is_replicating(&self, member: &MemberView) -> bool {
        member.id == self.leader || (self.is_alive(member) && member.matched.is_some())
    }

    /// Whether it is too soon after the election to tell which voters replicate.
    pub(crate) fn is_uncertain(&self) -> bool {
        self.leading_for < self.policy.fresh
            && self.voters().any(|voter| !self.is_replicating(voter))
    }

    /// How many entries the leader's log has.
    pub(crate) fn entries(&self) -> u64 {
        self.last_index.map_or(0, |index| index + 1)
    }

    /// How many entries of the leader's log a member lacks.
    pub(crate) fn lag(&self, member: &MemberView) -> u64 {
        if member.id == self.leader {
            return 0;
        }
        self.entries().saturating_sub(member.matched.map_or(0, |id| id.index + 1))
    }

    /// Whether a member replicates, has caught up, and has no stuck disk.
    pub(crate) fn keeps_up(&self, member: &MemberView) -> bool {
        self.is_replicating(member)
            && self.policy.is_caught_up(self.lag(member))
            && member.writing_for() < self.fsync_stall
    }

    /// Whether a voter has reported that its disk is nearly full.
    pub(crate) fn is_full(&self, voter: &MemberView) -> bool {
        self.disks.full.contains(&voter.id.get())
    }

    /// Whether a voter has reported that its disk has room.
    pub(crate) fn has_room(&self, voter: &MemberView) -> bool {
        self.disks.with_room.contains(&voter.id.get())
    }

    /// Whether a voter would hand over because its disk is full, and a quorum has room.
    pub(crate) fn is_too_full_to_lead(&self, voter: &MemberView) -> bool {
        self.is_full(voter) && self.disks.has_quorum_with_room()
    }

    /// Whether it is too soon after the election to tell whether a quorum has room.
    pub(crate) fn awaits_disk_reports(&self) -> bool {
        self.leading_for < self.policy.fresh && self.disks.is_undecided()
    }

    /// Whether a damaged leader would hand over to this voter.
    pub(crate) fn is_sound_successor(&self, voter: &MemberView) -> bool {
        let has_reported = self.has_room(voter) || self.is_full(voter);
        voter.is_master()
            && !voter.is_damaged()
            && self.keeps_up(voter)
            && has_reported
            && !self.is_too_full_to_lead(voter)
    }

    /// Whether a voter would hand over as soon as it led. No leader that could go on then chooses
    /// it as a successor. Otherwise: one follower cannot connect to the leader, which hands over to
    /// the full or damaged voter, which hands back.
    pub(crate) fn must_not_lead(&self, voter: &MemberView) -> bool {
        self.is_too_full_to_lead(voter)
            || (voter.is_damaged() && self.voters().any(|other| self.is_sound_successor(other)))
    }
}

impl MemberView {
    fn of(context: &Context, metrics: &RaftMetrics, id: MemberId, address: &Address) -> Self {
        let Context { peers, is_damaged, .. } = context;
        let number = id.get();
        if address.kind == MemberKind::Leaving {
            peers.followers.update(metrics.current_term, number, Follower::record_leaving);
        }
        let follower = peers.followers.get(number);
        let acked = metrics.heartbeat.as_ref().and_then(|all| *all.get(&number)?);

        let mut member = Self {
            id,
            address: address.clone(),
            is_voter: metrics.membership_config.voter_ids().any(|voter| voter == number),
            matched: metrics.replication.as_ref().and_then(|all| *all.get(&number)?),
            acked: acked.map(|at| *at),
            silence: follower.answered.map(|at| at.elapsed()),
            round_trip: follower.round_trip(),
            gaps: follower.gaps(),
            damaged_for: follower.damaged_for(),
            leaving_for: follower.leaving_since.map_or(Duration::ZERO, |since| since.elapsed()),
            is_rolled_back: peers.stored_logs.is_rolled_back(number),
            report: follower.report,
        };
        if number == metrics.id {
            member.silence = Some(Duration::ZERO);
            member.report.timing = Some(peers.timeouts.to_pb());
            member.damaged_for = is_damaged.load(Ordering::Relaxed).then_some(Duration::ZERO);
        } else if member.is_rolled_back {
            member.silence = None;
            member.report = pb::FollowerReport::default();
        }
        member
    }

    pub(crate) fn name(&self) -> &str {
        &self.address.name
    }

    pub(crate) fn kind(&self) -> MemberKind {
        self.address.kind
    }

    pub(crate) fn is_master(&self) -> bool {
        self.kind() == MemberKind::Master
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.damaged_for.is_some()
    }

    pub(crate) fn has_answered_within(&self, time: Duration) -> bool {
        self.silence.is_some_and(|silence| silence < time)
    }

    /// The age of the oldest write that its disk has not finished.
    pub(crate) fn writing_for(&self) -> Duration {
        Duration::from_micros(self.report.writing_us.unwrap_or(0))
    }

    pub(crate) fn priority(&self) -> Option<u32> {
        self.report.timing.map(|timing| timing.leader_priority)
    }
}

#[cfg(test)]
pub(crate) mod fixtures {
    use super::*;
    use crate::raft::types::log_id;

    /// The last entry of the leader's log.
    const LAST_INDEX: u64 = 5000;

    pub(crate) fn id(number: u64) -> MemberId {
        MemberId::new(number).unwrap()
    }

    pub(crate) fn ids(numbers: &[u64]) -> BTreeSet<MemberId> {
        numbers.iter().copied().map(id).collect()
    }

    pub(crate) fn member(view: &mut ClusterView, number: u64) -> &mut MemberView {
        view.members.get_mut(&id(number)).unwrap()
    }

    /// `1* 2 3- 4? 5!`: 1 leads, 2 votes, 3 votes and is dead, 4 is a learner that has caught up, 5
    /// one that has not. `~` (not heard since a recent election), `#` (damaged), `%` (full),
    /// `=kind` and `@name` may follow an id. The member N is called `mN`, and listens at `peerN`.
    pub(crate) fn view(text: &str) -> ClusterView {
        let mut view = ClusterView {
            leader: id(1),
            term: 1,
            leading_for: Duration::from_millis(if text.contains('~') { 50 } else { 100_000 }),
            last_index: Some(LAST_INDEX),
            members: BTreeMap::new(),
            membership_at: None,
            is_joint: false,
            is_applied: true,
            committed: Arc::default(),
            disks: DiskReports::default(),
            policy: Autopilot::default(),
            election_timeout: Duration::from_millis(400),
            fsync_stall: Duration::from_millis(1500),
        };
        for word in text.split_whitespace() {
            let member = parse_member(word);
            if word.contains('*') {
                view.leader = member.id;
            }
            view.disks.voters += usize::from(member.is_voter);
            if member.is_voter && member.silence.is_some() {
                let DiskReports { full, with_room, .. } = &mut view.disks;
                if word.contains('%') { full } else { with_room }.insert(member.id.get());
            }
            view.members.insert(member.id, member);
        }
        view
    }

    fn parse_member(word: &str) -> MemberView {
        let digits: String = word.chars().take_while(char::is_ascii_digit).collect();
        let kind = match word.split_once('=').map(|(_, kind)| &kind[..1]) {
            Some("s") => MemberKind::Standby,
            Some("r") => MemberKind::Replica,
            Some("l") => MemberKind::Leaving,
            _ => MemberKind::Master,
        };
        let name = word.split_once('@').map_or(format!("m{digits}"), |(_, name)| name.to_owned());
        let is_heard = !word.contains('~');
        let silence = Duration::from_millis(if word.contains('-') { 60_000 } else { 20 });
        MemberView {
            id: id(digits.parse().expect("an id")),
            address: Address { name, kind, peer: format!("peer{digits}"), ..Address::default() },
            is_voter: !word.contains(['?', '!']),
            matched: is_heard
                .then(|| log_id(1, 1, if word.contains('!') { 0 } else { LAST_INDEX })),
            acked: None,
            silence: is_heard.then_some(silence),
            round_trip: Duration::ZERO,
            gaps: 0,
            report: pb::FollowerReport::default(),
            damaged_for: word.contains('#').then_some(Duration::from_secs(10)),
            leaving_for: Duration::ZERO,
            is_rolled_back: false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::fixtures::{id, view};
    use super::*;

    #[test]
    fn only_an_answer_to_this_leader_shows_life() {
        use Liveness::{Alive, Silent, Unheard};
        let mut view = view("1* 2 3- 4~");
        let all = |view: &ClusterView| -> Vec<Liveness> {
            view.members.values().map(|member| view.liveness(member)).collect()
        };
        assert_eq!(all(&view), [Alive, Alive, Silent, Unheard]);
        view.leading_for = view.policy.fresh;
        assert_eq!(all(&view), [Alive, Alive, Silent, Silent]);
    }

    #[test]
    fn a_damaged_voter_may_lead_only_without_a_sound_one() {
        for (text, must_not_lead) in [
            ("1* 2# 3", true),
            ("1*# 2# 3", true),
            ("1*# 2# 3-", false),
            ("1*# 2# 3~", false),
            ("1*% 2# 3#", false),
            ("1*=l 2# 3#", false),
        ] {
            let view = view(text);
            assert_eq!(view.must_not_lead(&view.members[&id(2)]), must_not_lead, "{text}");
        }
    }
}
