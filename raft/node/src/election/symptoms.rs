//! The signs that another member would lead better. Slowness that all members share is none.
//!
//! Each timer counts only the time in which this process ran. Otherwise: the machine pauses for a
//! second, resumes, and takes its own pause for a stuck disk.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_membership::{MemberId, majority};

use crate::election::observation::Observation;
use crate::election::reach::Reach;
use crate::election::stall_timer::StallTimer;
use crate::election::successor::{self, Goal};
use crate::members::view::MemberView;
use crate::raft::types::LogId;

/// A preferred member leads after it has kept up for this long, so that one that keeps crashing
/// does not.
const PREFERRED_AFTER: Duration = Duration::from_secs(5);

/// A full link drops packets, and TCP then backs off. Entries may stand still this many times as
/// long as on an empty one.
const BULK_STALL_FACTOR: u32 = 8;

/// A follower's disk counts as slow too if its writes take this fraction of the leader's stall.
const SLOW_DISK_DIVISOR: u32 = 4;

pub(super) struct Symptoms {
    /// The successor, if the leader's disk is stuck and a quorum's disks are not.
    pub(super) faster_disk: Option<MemberId>,
    /// The successor, if the leader's disk is full and a quorum has room.
    pub(super) disk_with_room: Option<MemberId>,
    /// The successor, if the leader's followers are too full for a commit, and it connects to others.
    pub(super) followers_with_room: Option<MemberId>,
    /// The successor, if the leader is damaged and a sound voter can lead.
    pub(super) sound_disk: Option<MemberId>,
    /// The successor, if it would serve more voters.
    pub(super) more_reachable: Option<MemberId>,
    /// The successor, if it has a higher priority.
    pub(super) preferred: Option<MemberId>,
    /// If links to a majority keep failing: the voters on the leader's side of them.
    pub(super) same_side: Option<BTreeSet<MemberId>>,
    pub(super) replication: Replication,
    /// The voters that have long been unable to connect to the leader.
    pub(super) locked_out: Vec<MemberId>,
}

/// The state of the next entry to commit.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Replication {
    /// It is arriving somewhere or being written, or there is none.
    Moving,
    Waiting,
    /// It has stood still for longer than TCP takes to repeat a packet.
    Stalled,
}

/// Follows the observations of one term.
#[derive(Default)]
pub(super) struct SymptomTimers {
    write: StallTimer<Option<u64>>,
    apply: StallTimer<Option<LogId>>,
    /// The commit index, and the bytes that the voters behind it have received.
    replication: StallTimer<(Option<LogId>, u64)>,
    commit: StallTimer<Option<LogId>>,
    lockout: StallTimer<()>,
    outreached: StallTimer<()>,
    preferred: StallTimer<Option<MemberId>>,
}

impl SymptomTimers {
    pub(super) fn update(
        &mut self,
        seen: &Observation,
        awake: Duration,
        keeps_lapsing: bool,
    ) -> Symptoms {
        let reach = seen.reach();
        // The leader's own bulk data would fill a successor's links too.
        let is_flapping = keeps_lapsing && !seen.is_sending_bulk;
        Symptoms {
            faster_disk: self.faster_disk(seen, awake),
            disk_with_room: disk_with_room(seen),
            followers_with_room: self.followers_with_room(seen, awake),
            sound_disk: sound_disk(seen),
            more_reachable: self.more_reachable(seen, &reach, awake),
            preferred: self.preferred(seen, &reach, awake),
            same_side: if is_flapping { same_side(seen) } else { None },
            replication: self.replication(seen, awake),
            locked_out: self.locked_out(seen, &reach, awake),
        }
    }

    fn faster_disk(&mut self, seen: &Observation, awake: Duration) -> Option<MemberId> {
        let writing = self.write.update(seen.oldest_write, seen.oldest_write.is_some(), awake);
        let applying = self.apply.update(seen.applied, seen.applied < seen.committed, awake);
        let stuck = writing.max(applying);
        if stuck < seen.cluster.fsync_stall {
            return None;
        }

        let is_fast = |voter: &MemberView| {
            let last_sync_us = voter.report.timing.map_or(0, |timing| timing.sync_us);
            let sync = voter.writing_for().max(Duration::from_micros(last_sync_us));
            // A follower that lacks the entry on which the leader is stuck has shown nothing.
            let has_shown_it = writing.is_zero() || voter.matched > seen.stored;
            sync * SLOW_DISK_DIVISOR <= stuck && seen.cluster.is_answering(voter) && has_shown_it
        };
        let fast_count = seen.others().filter(|voter| is_fast(voter)).count();
        if !seen.is_quorum_without_leader(fast_count) {
            return None;
        }
        successor::choose(seen, Goal::SoonestElection, is_fast)
    }

    /// A follower that is too full for entries still answers heartbeats. So a leader can keep a quorum
    /// that commits nothing, while one of its followers connects to a quorum with room.
    fn followers_with_room(&mut self, seen: &Observation, awake: Duration) -> Option<MemberId> {
        if self.commit.update(seen.committed, seen.has_uncommitted(), awake) < seen.limits.election
        {
            return None;
        }

        let cluster = &seen.cluster;
        let is_quorum_with_room = |is_reached: &dyn Fn(&MemberView) -> bool| {
            let storing =
                cluster.voters().filter(|voter| !cluster.is_full(voter) && is_reached(voter));
            storing.count() >= majority(cluster.voters().count())
        };
        let follows =
            |voter: &MemberView| voter.id == cluster.leader || cluster.is_answering(voter);
        if !seen.others().any(|voter| cluster.is_full(voter)) || is_quorum_with_room(&follows) {
            return None;
        }
        successor::choose(seen, Goal::MostServed, |successor| {
            let unreached = &successor.report.unreached;
            successor.is_master()
                && seen.has_committed(successor)
                && is_quorum_with_room(&|voter| !unreached.contains(&voter.id.get()))
        })
    }

    fn more_reachable(
        &mut self,
        seen: &Observation,
        reach: &Reach<'_>,
        awake: Duration,
    ) -> Option<MemberId> {
        let is_better = |voter: &MemberView| {
            voter.is_master() && reach.better_than(seen.cluster.leader).any(|id| id == voter.id)
        };
        let is_outreached = seen.others().any(is_better);
        if self.outreached.update((), is_outreached, awake) < reconnection_time(seen) {
            return None;
        }
        let is_eligible = |voter: &MemberView| is_better(voter) && seen.has_committed(voter);
        successor::choose(seen, Goal::MostServed, is_eligible)
    }

    fn locked_out(
        &mut self,
        seen: &Observation,
        reach: &Reach<'_>,
        awake: Duration,
    ) -> Vec<MemberId> {
        let locked_out = reach.locked_out(seen.cluster.leader);
        let duration = self.lockout.update((), !locked_out.is_empty(), awake);
        if duration >= reconnection_time(seen) { locked_out } else { Vec::new() }
    }

    fn preferred(
        &mut self,
        seen: &Observation,
        reach: &Reach<'_>,
        awake: Duration,
    ) -> Option<MemberId> {
        let limits = &seen.limits;
        let is_eligible = |voter: &MemberView| {
            // With a lower reach it would hand over again, and so on for ever.
            let serves_as_many = reach.of(voter.id) >= reach.of(seen.cluster.leader);
            voter.priority() > Some(limits.own_priority)
                && voter.report.may_lead
                && voter.is_master()
                && seen.cluster.keeps_up(voter)
                && serves_as_many
        };
        let best = successor::choose(seen, Goal::HighestPriority, is_eligible);
        let duration = self.preferred.update(best, best.is_some(), awake);
        if duration >= PREFERRED_AFTER { best } else { None }
    }

    fn replication(&mut self, seen: &Observation, awake: Duration) -> Replication {
        let limits = &seen.limits;
        let behind = || seen.others().filter(|voter| voter.matched <= seen.committed);
        let is_being_written = |voter: &MemberView| {
            voter.report.writing_us.is_some() && seen.cluster.is_answering(voter)
        };
        let is_writing = seen.oldest_write.is_some()
            || seen.is_sending_snapshot
            || behind().any(is_being_written);
        let received_bytes = behind().map(|voter| voter.report.received_bytes).sum();
        let progress = (seen.committed, received_bytes);
        let waited =
            self.replication.update(progress, seen.has_uncommitted() && !is_writing, awake);

        // TCP repeats a lost last packet twice within this time.
        let delay_us = behind().map(|voter| voter.report.scheduling_delay_us).max().unwrap_or(0);
        let stall_after =
            limits.election * 3 / 2 + limits.round_trip * 3 + Duration::from_micros(delay_us);
        let factor = match (seen.is_sending_bulk, seen.is_new) {
            (true, _) => BULK_STALL_FACTOR,
            (false, true) => 2,
            (false, false) => 1,
        };

        if waited >= stall_after * factor {
            Replication::Stalled
        } else if waited.is_zero() {
            Replication::Moving
        } else {
            Replication::Waiting
        }
    }
}

/// Writes go on until the successor leads: the reserve is large enough for them.
///
/// A full follower reports last, because it lags. Without a wait for that: this leader hands over to
/// a damaged voter, which hears that no quorum has room, and hands back.
fn disk_with_room(seen: &Observation) -> Option<MemberId> {
    if !seen.cluster.is_too_full_to_lead(seen.own()?) || seen.cluster.awaits_disk_reports() {
        return None;
    }
    successor::choose(seen, Goal::MostServed, |voter| seen.cluster.has_room(voter))
}

/// A damaged leader cannot send its files to a member that needs them, and leaves only as a
/// follower. One that only repairs its state stays until a member needs them: without room, the
/// repair may take long.
fn sound_disk(seen: &Observation) -> Option<MemberId> {
    let sends_damaged_files = seen.has_damaged_state && seen.is_sending_snapshot;
    if !seen.own()?.is_damaged() && !sends_damaged_files {
        return None;
    }
    successor::choose(seen, Goal::MostServed, |voter| seen.cluster.is_sound_successor(voter))
}

/// How long a follower takes to replace a broken connection. A shorter lack of one means nothing.
fn reconnection_time(seen: &Observation) -> Duration {
    seen.limits.lease + seen.limits.retransmission
}

/// The voters without gaps, when a majority has had gaps and one of them two. Lost packets also
/// leave gaps, but seldom on most links at once.
///
/// Each gap may be too short for an election, but a request to a follower needs several
/// connections, and TCP may repeat its packets into the next gap.
fn same_side(seen: &Observation) -> Option<BTreeSet<MemberId>> {
    let same_side = seen.others().filter(|voter| voter.gaps == 0);
    let same_side: BTreeSet<MemberId> = same_side.map(|voter| voter.id).collect();
    let is_repeated = seen.others().any(|voter| voter.gaps > 1);
    let far_count = seen.others().count() - same_side.len();
    (is_repeated && seen.is_quorum_without_leader(far_count)).then_some(same_side)
}
