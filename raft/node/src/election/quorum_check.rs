//! CheckQuorum: whether a quorum still answers the leader, and how reliably.
//!
//! A leader without a quorum pauses its heartbeats. Otherwise a cluster of five could stay stuck:
//! the leader reaches one follower, which therefore refuses to vote; a second follower is down; and
//! the other two cannot elect a leader alone. The leader sends again after each pause, because its
//! log may be the only one that can win.

use std::time::Duration;

use tokio::time::Instant;

use crate::election::observation::Observation;
use crate::election::stall_timer::StallTimer;
use crate::members::view::AckedAt;
use crate::peer::followers::GAP_MEMORY;

/// The result of one check. A lapse is a time in which no quorum answers, too short for an
/// election.
pub(super) struct Quorum {
    /// No quorum has answered for an election timeout.
    pub(super) is_lost: bool,
    /// The leader sends nothing at the moment, so that its followers can vote.
    pub(super) is_pausing: bool,
    /// A single lapse has no effect. It is counted as an early sign of a bad link.
    pub(super) is_new_lapse: bool,
    /// Two lapses were seen within [`GAP_MEMORY`].
    pub(super) keeps_lapsing: bool,
}

#[derive(Default)]
pub(super) struct QuorumCheck {
    silence: StallTimer<Option<AckedAt>>,
    is_in_lapse: bool,
    /// When the latest lapse was last seen, and the one before it.
    latest_lapse: Option<Instant>,
    earlier_lapse: Option<Instant>,
}

impl QuorumCheck {
    pub(super) fn update(&mut self, seen: &Observation, awake: Duration) -> Quorum {
        let limits = &seen.limits;
        let silence = self.silence.update(seen.quorum_acked, seen.others().next().is_some(), awake);

        let lapse_after = limits.election / 2 + limits.round_trip * 2;
        let is_in_lapse = !silence.is_zero() && seen.quorum_ack_age >= Some(lapse_after);
        let is_new_lapse = is_in_lapse && !self.is_in_lapse;
        self.record_lapse(seen, is_in_lapse);

        // Followers of a new leader may have to save their vote and truncate their logs before they
        // answer.
        let allowed = if seen.is_new { limits.election + limits.round } else { limits.election };
        let overdue = silence.checked_sub(allowed);
        let pause_ns = limits.election_pause().as_nanos();
        let cycle_ns = pause_ns + limits.lease.as_nanos();

        Quorum {
            is_lost: overdue.is_some(),
            is_pausing: overdue.is_some_and(|overdue| overdue.as_nanos() % cycle_ns < pause_ns),
            is_new_lapse,
            keeps_lapsing: self.earlier_lapse.is_some_and(|at| seen.now - at < GAP_MEMORY),
        }
    }

    fn record_lapse(&mut self, seen: &Observation, is_in_lapse: bool) {
        let alive = seen.others().filter(|voter| voter.has_answered_within(GAP_MEMORY));
        if !seen.is_quorum_without_leader(alive.count()) {
            // Then one lost packet is a lapse, and no successor would do better.
            self.latest_lapse = None;
            self.earlier_lapse = None;
        } else if is_in_lapse {
            if !self.is_in_lapse {
                self.earlier_lapse = self.latest_lapse;
            }
            self.latest_lapse = Some(seen.now);
        }
        self.is_in_lapse = is_in_lapse;
    }
}
