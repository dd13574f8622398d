//! When a leader gives way: a pure decision from a series of observations.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use raft_membership::{MemberId, majority};
use tokio::time::Instant;

use crate::election::observation::Observation;
use crate::election::quorum_check::{Quorum, QuorumCheck};
use crate::election::symptoms::{Replication, SymptomTimers, Symptoms};
use crate::raft::types::LogId;

/// How often a member may give way within [`ATTEMPTS_WITHIN`]. Otherwise: all links are bad, each
/// leader finds that its entries are stuck, and the cluster does nothing but elect.
///
/// Flapping links have an allowance of their own. Damage and full followers share a third: a successor
/// of 0.6.0 does not report its own damage, and one may not know yet that its peers are gone. The
/// leader's own stuck or full disk needs none, and neither does a leader to which no majority connects.
const ATTEMPTS: usize = 3;
const ATTEMPTS_WITHIN: Duration = Duration::from_secs(60);

/// Why a leader gives way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reason {
    StuckDisk,
    FullDisk,
    /// Its followers are too full for a commit, and another voter's would not be.
    FullFollowers,
    DamagedDisk,
    /// Followers cannot connect to it, and could to another voter.
    Unreachable,
    LowerPriority,
    FlappingLinks,
    StalledReplication,
}

/// Why it does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StayReason {
    NoBetterLeader,
    /// It has nobody to hand over to. Its pauses let the others elect.
    NoQuorum,
    /// A successor gets its chance before the next attempt.
    AttemptUnderWay,
    TooManyAttempts,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Action {
    Stay(StayReason),
    /// Raft's leadership transfer: the successor gets the last entries, and then campaigns.
    Transfer {
        to: MemberId,
        reason: Reason,
    },
    /// A transfer that does not wait for the last entries, because the link to the successor is
    /// bad. The successor campaigns with the log that it has.
    TransferWithoutCatchUp {
        /// The voters on this side of the bad link. The successor is one of the others.
        same_side: BTreeSet<MemberId>,
        reason: Reason,
    },
    /// The leader falls silent from the next check on, so that the others hold an election.
    PauseForElection,
}

/// The result of one check.
pub(super) struct Decision {
    pub(super) action: Action,
    /// Whether it gives way with a fault. Its priority must then not bring leadership back.
    pub(super) is_failing: bool,
    /// Whether it sends nothing until the next check.
    pub(super) is_silent: bool,
    pub(super) quorum: Quorum,
    pub(super) locked_out: Vec<MemberId>,
}

/// The state of the decision. The allowances outlast a term.
#[derive(Default)]
pub(super) struct HandoverPolicy {
    term: Term,
    allowance: Allowance,
    flapping_allowance: Allowance,
    disk_allowance: Allowance,
}

#[derive(Default)]
struct Term {
    quorum: QuorumCheck,
    timers: SymptomTimers,
    /// Whether a hand-over was tried for the current stall of replication.
    has_tried_across: bool,
    pause: Option<ElectionPause>,
    next_attempt: Option<Instant>,
}

/// A pause ends early if the commit index moves: the entries have arrived after all.
struct ElectionPause {
    until: Instant,
    committed: Option<LogId>,
}

impl HandoverPolicy {
    pub(super) fn begin_term(&mut self) {
        self.term = Term::default();
        for allowance in
            [&mut self.allowance, &mut self.flapping_allowance, &mut self.disk_allowance]
        {
            allowance.begin_term();
        }
    }

    /// `awake` is the time for which this process has run since the last check.
    pub(super) fn decide(
        &mut self,
        seen: &Observation,
        awake: Duration,
        is_handing_over: bool,
    ) -> Decision {
        let term = &mut self.term;
        let quorum = term.quorum.update(seen, awake);
        let symptoms = term.timers.update(seen, awake, quorum.keeps_lapsing);
        if symptoms.replication == Replication::Moving {
            term.has_tried_across = false;
        }
        term.pause.take_if(|pause| pause.until <= seen.now || pause.committed < seen.committed);
        let is_silent = quorum.is_pausing || term.pause.is_some();

        let action = if quorum.is_lost {
            Action::Stay(StayReason::NoQuorum)
        } else if is_handing_over || term.next_attempt > Some(seen.now) {
            Action::Stay(StayReason::AttemptUnderWay)
        } else {
            self.attempt(seen, &symptoms)
        };

        let is_failing = !matches!(action, Action::Stay(_)) && has_fault(&symptoms);
        Decision { action, is_failing, is_silent, quorum, locked_out: symptoms.locked_out }
    }

    /// The remedy for these symptoms, if another attempt is allowed. It then counts as made.
    fn attempt(&mut self, seen: &Observation, symptoms: &Symptoms) -> Action {
        let Some(action) = remedy(seen, symptoms, self.term.has_tried_across) else {
            return Action::Stay(StayReason::NoBetterLeader);
        };

        // A comparison with the others has shown that the fault is this member's own.
        let is_exempt = match action {
            Action::Transfer { reason: Reason::StuckDisk | Reason::FullDisk, .. } => true,
            Action::Transfer { reason: Reason::Unreachable, .. } => {
                let reach = seen.reach();
                reach.of(seen.cluster.leader) < majority(reach.voters)
            }
            _ => false,
        };
        let allowance = match action {
            Action::Transfer { reason: Reason::DamagedDisk | Reason::FullFollowers, .. } => {
                &mut self.disk_allowance
            }
            _ if symptoms.same_side.is_some() => &mut self.flapping_allowance,
            _ => &mut self.allowance,
        };
        if !is_exempt && !allowance.take(seen.now) {
            return Action::Stay(StayReason::TooManyAttempts);
        }

        self.term.next_attempt = Some(seen.now + seen.limits.round);
        match action {
            Action::TransferWithoutCatchUp { reason: Reason::StalledReplication, .. } => {
                self.term.has_tried_across = true;
            }
            Action::PauseForElection => {
                let until = seen.now + seen.limits.election_pause();
                self.term.pause = Some(ElectionPause { until, committed: seen.committed });
                self.term.next_attempt = Some(until + seen.limits.election);
            }
            Action::Stay(_) | Action::Transfer { .. } | Action::TransferWithoutCatchUp { .. } => {}
        }
        action
    }
}

/// The remedy for the first symptom that the leader has.
fn remedy(seen: &Observation, symptoms: &Symptoms, has_tried_across: bool) -> Option<Action> {
    let transfers = [
        (symptoms.faster_disk, Reason::StuckDisk),
        (symptoms.disk_with_room, Reason::FullDisk),
        (symptoms.followers_with_room, Reason::FullFollowers),
        (symptoms.sound_disk, Reason::DamagedDisk),
        (symptoms.more_reachable, Reason::Unreachable),
        (symptoms.preferred, Reason::LowerPriority),
    ];
    for (successor, reason) in transfers {
        if let Some(to) = successor {
            return Some(Action::Transfer { to, reason });
        }
    }

    if let Some(same_side) = &symptoms.same_side {
        return Some(Action::TransferWithoutCatchUp {
            same_side: same_side.clone(),
            reason: Reason::FlappingLinks,
        });
    }

    match symptoms.replication {
        Replication::Moving | Replication::Waiting => None,
        Replication::Stalled if has_tried_across => Some(Action::PauseForElection),
        Replication::Stalled => {
            let reached = seen.others().filter(|voter| voter.matched > seen.committed);
            let same_side = reached.map(|voter| voter.id).collect();
            Some(Action::TransferWithoutCatchUp { same_side, reason: Reason::StalledReplication })
        }
    }
}

/// A full or damaged disk is not a fault here: followers report it for as long as it lasts.
fn has_fault(symptoms: &Symptoms) -> bool {
    symptoms.faster_disk.is_some()
        || symptoms.followers_with_room.is_some()
        || symptoms.more_reachable.is_some()
        || symptoms.same_side.is_some()
        || symptoms.replication == Replication::Stalled
}

/// When this member recently gave way as the leader, or tried to.
#[derive(Default)]
struct Allowance {
    made: VecDeque<Instant>,
    /// How many attempts this term has had.
    in_term: usize,
}

impl Allowance {
    /// The attempts of the last term count as one from here on: they have led to one election. A
    /// slow hand-over is asked for again before it ends.
    fn begin_term(&mut self) {
        let repeats = std::mem::take(&mut self.in_term).min(self.made.len()).saturating_sub(1);
        self.made.truncate(self.made.len() - repeats);
    }

    /// Whether another attempt is allowed. If so, it counts.
    fn take(&mut self, now: Instant) -> bool {
        self.made.retain(|at| now.saturating_duration_since(*at) < ATTEMPTS_WITHIN);
        let is_allowed = self.made.len() < ATTEMPTS;
        if is_allowed {
            self.made.push_back(now);
            self.in_term += 1;
        }
        is_allowed
    }
}

#[cfg(test)]
mod tests;
