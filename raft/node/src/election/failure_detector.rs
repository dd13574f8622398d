//! Failure detector: how long other members have been silent, counted only while this member itself was running.
//!
//! A process that gets no processor, or is stopped and goes on, finds the clock far ahead and its messages unread. By
//! the clock alone a follower would take its leader for dead without having listened, and a leader would take its
//! quorum for lost. So each observation counts little more than the interval between two, however long ago the last one
//! was. On a machine with idle processors this is the time by the clock.

use std::time::Duration;

use tokio::time::Instant;

use crate::config::Timing;

/// In intervals: an observation counts this much time at most.
const COUNTED_MAX: u32 = 2;

/// In leases: a leader that has lost its quorum goes on sending for so long. Members that were only slow have answered
/// by then.
const SENDING: u32 = 2;
/// Members that were late, and were heard again, get this many times as long as they took, up to so many leases: less
/// than a leader pauses for an election.
const LATE_TIMES: u32 = 3;
const LATE_MAX: u32 = 3;
/// Lateness is forgotten over this time.
const MEMORY: Duration = Duration::from_secs(30);
/// In leases: how long a leader without a quorum then sends nothing, so that the others can elect another. After one
/// lease no follower counts on it any longer, after two more the election timers of all have run out, and the last is
/// for split votes.
const PAUSE: u32 = 4;
/// In leases: how long it then sends again, for it may be the only member whose log can win an election.
const SENDING_AGAIN: u32 = 1;

/// How long a leader pauses so that the others can elect another.
pub(crate) fn election_pause(timing: &Timing) -> Duration {
    timing.election_max * PAUSE
}

/// What a member may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Permissions {
    /// Stand for election, once its election timer has run out.
    pub(crate) elect: bool,
    /// Send heartbeats and entries as the leader. Either keeps its receiver from voting for another.
    pub(crate) lead: bool,
}

/// Observes a follower's leader, or a leader's quorum.
pub(crate) struct FailureDetector {
    lease: Duration,
    pause: Duration,
    counted_max: Duration,
    last: Instant,
    /// Whether this member led at the last observation.
    led: bool,
    silent: Duration,
    term: u64,
    /// Whether nobody was heard in this term yet.
    is_new_term: bool,
    /// The longest recent silence after which the same leader, or quorum, was heard again. It fades.
    late: Duration,
    /// Until when the leader pauses on request.
    paused_until: Option<Instant>,
    /// The last index that is known to be committed.
    committed: Option<u64>,
}

impl FailureDetector {
    /// A detector that is called every `interval`.
    pub(crate) fn new(timing: &Timing, interval: Duration, now: Instant) -> Self {
        Self {
            lease: timing.election_max,
            pause: election_pause(timing),
            counted_max: interval * COUNTED_MAX,
            last: now,
            led: false,
            silent: Duration::ZERO,
            term: 0,
            is_new_term: true,
            late: Duration::ZERO,
            paused_until: None,
            committed: None,
        }
    }

    /// Makes the leader pause for one election, even while its quorum answers.
    pub(crate) fn pause(&mut self, now: Instant) {
        self.paused_until = Some(now + self.pause);
    }

    /// Sets the committed index. When it rises the quorum was only slow, and the leader has no reason to pause.
    pub(crate) fn set_committed(&mut self, committed: Option<u64>) {
        if self.committed < committed {
            self.committed = committed;
            self.paused_until = None;
        }
    }

    /// Sets the Raft term. The first leader heard in a term was elected, not late.
    pub(crate) fn set_term(&mut self, term: u64) {
        if self.term != term {
            self.term = term;
            self.is_new_term = true;
        }
    }

    /// How long others may be silent: `leases` when they are never late, more when they were.
    fn timeout(&self, leases: u32) -> Duration {
        (self.late * LATE_TIMES).min(self.lease * LATE_MAX).max(self.lease * leases)
    }

    /// Takes in whether the leader, or while this member `leads` its quorum, was heard since the last call.
    pub(crate) fn observe(&mut self, now: Instant, is_heard: bool, leads: bool) -> Permissions {
        let ran = now.saturating_duration_since(self.last).min(self.counted_max);
        self.last = now;
        let is_elected = leads && !self.led;
        self.led = leads;
        self.late = self.late.saturating_sub(self.late.mul_f64(ran.as_secs_f64() / MEMORY.as_secs_f64()));
        if is_heard && !is_elected && !std::mem::take(&mut self.is_new_term) {
            self.late = self.late.max(self.silent);
        }
        if is_elected || is_heard {
            self.silent = Duration::ZERO;
        } else {
            self.silent += ran;
        }
        if !leads {
            self.paused_until = None;
            // openraft's election timer is longer than a lease, so this delays no election where processors are idle.
            // In a term that has had no leader there is none to be patient with.
            let timeout = if self.is_new_term { self.lease } else { self.timeout(1) };
            return Permissions { elect: self.silent >= timeout, lead: true };
        }
        // A leader that reaches a few members, but no quorum, would keep those few from voting. One whose quorum was
        // only late must not pause: then the quorum would hear it too late.
        let beyond = self.silent.checked_sub(self.timeout(SENDING));
        let round = self.pause + self.lease * SENDING_AGAIN;
        let is_alone = beyond.is_some_and(|beyond| beyond.as_nanos() % round.as_nanos() < self.pause.as_nanos());
        let is_paused = self.paused_until.is_some_and(|until| now < until);
        Permissions { elect: true, lead: !is_alone && !is_paused }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_millis(15);

    /// The permissions after `for_ms` of silence, observed every `every_ms`.
    fn after(leads: bool, every_ms: u64, for_ms: u64) -> Permissions {
        let begin = Instant::now();
        let mut detector = FailureDetector::new(&Timing::default(), INTERVAL, begin);
        detector.observe(begin, true, leads);
        let observations = (1..=for_ms / every_ms).map(|count| begin + Duration::from_millis(count * every_ms));
        observations.map(|now| detector.observe(now, false, leads)).last().expect("an observation")
    }

    #[test]
    fn a_follower_may_stand_after_a_lease_of_silence_while_it_ran() {
        for (what, every_ms, for_ms, elect) in [
            ("a lease by the clock", 15, 165, true),
            ("less than that", 15, 135, false),
            ("a follower that gets a processor half of the time", 60, 240, false),
            ("the same one after a longer time", 60, 420, true),
            ("a follower that was stopped for a minute has heard nothing yet", 60_000, 60_000, false),
        ] {
            assert_eq!(after(false, every_ms, for_ms).elect, elect, "{what}");
        }
    }

    #[test]
    fn a_leader_without_a_quorum_pauses_for_an_election() {
        for (what, every_ms, for_ms, lead) in [
            ("its lease has lapsed, no more", 15, 285, true),
            ("it was stopped for a minute", 60_000, 60_000, true),
            ("the quorum does not come back", 15, 300, false),
            ("it pauses for an election", 15, 885, false),
            ("then sends again", 15, 915, true),
            ("long enough for answers", 15, 1035, true),
            ("and pauses again", 15, 1065, false),
        ] {
            assert_eq!(after(true, every_ms, for_ms).lead, lead, "{what}");
        }
    }

    #[test]
    fn a_leader_that_was_late_gets_more_time() {
        for (what, gap_ms, patience_ms) in [
            ("heartbeats in time", 30, 150),
            ("a late one, as beside a busy neighbour", 90, 270),
            ("a very late one", 240, 450),
        ] {
            let begin = Instant::now();
            let mut detector = FailureDetector::new(&Timing::default(), INTERVAL, begin);
            detector.set_term(1);
            let mut now = begin;
            let mut observe = |detector: &mut FailureDetector, heard| {
                now += INTERVAL;
                detector.observe(now, heard, false).elect
            };
            observe(&mut detector, true);
            for _ in 1..gap_ms / 15 {
                observe(&mut detector, false);
            }
            observe(&mut detector, true);
            let count = (1..).find(|_| observe(&mut detector, false)).expect("a permission");
            let found = count * 15;
            // The memory of it fades from the next observation on.
            assert!((patience_ms - 45..=patience_ms).contains(&found), "{what}: {found} ms");
            for _ in 0..20_000 {
                observe(&mut detector, true);
            }
            let count = (1..).find(|_| observe(&mut detector, false)).expect("a permission");
            assert_eq!(count * 15, 150, "{what}, long ago");
            detector.set_term(2);
            observe(&mut detector, true);
            assert_eq!(
                (1..).find(|_| observe(&mut detector, false)),
                Some(10),
                "{what}: another leader was elected, not late"
            );
        }
    }

    #[test]
    fn a_term_without_a_leader_gets_no_patience() {
        let mut now = Instant::now();
        let mut detector = FailureDetector::new(&Timing::default(), INTERVAL, now);
        let mut observe = |detector: &mut FailureDetector, heard| {
            now += INTERVAL;
            detector.observe(now, heard, false).elect
        };
        for count in 0..=16 {
            observe(&mut detector, count % 16 == 0);
        }
        detector.set_term(2);
        assert_eq!((1..).find(|_| observe(&mut detector, false)), Some(10));
    }

    #[test]
    fn a_requested_pause_lasts_for_one_election() {
        let begin = Instant::now();
        let at = |ms: u64| begin + Duration::from_millis(ms);
        let mut detector = FailureDetector::new(&Timing::default(), INTERVAL, begin);
        assert!(detector.observe(begin, true, true).lead);
        detector.pause(begin);
        for (ms, lead) in [(15, false), (585, false), (600, true)] {
            assert_eq!(detector.observe(at(ms), true, true).lead, lead, "after {ms} ms");
        }
        detector.pause(at(615));
        detector.observe(at(630), true, false);
        assert!(detector.observe(at(645), true, true).lead, "elected again");
    }

    #[test]
    fn a_pause_ends_when_an_entry_is_committed() {
        let begin = Instant::now();
        let mut detector = FailureDetector::new(&Timing::default(), INTERVAL, begin);
        detector.observe(begin, true, true);
        detector.set_committed(Some(7));
        detector.pause(begin);
        detector.set_committed(Some(7));
        assert!(!detector.observe(begin + INTERVAL, true, true).lead, "nothing more is committed");
        detector.set_committed(Some(8));
        assert!(detector.observe(begin + INTERVAL * 2, true, true).lead);
    }

    #[test]
    fn a_follower_that_hears_its_leader_may_not_stand() {
        let begin = Instant::now();
        let mut detector = FailureDetector::new(&Timing::default(), INTERVAL, begin);
        let mut now = begin;
        for _ in 0..100 {
            now += INTERVAL;
            assert!(!detector.observe(now, true, false).elect);
        }
    }
}
