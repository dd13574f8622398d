//! What a leader learns from the answers to its heartbeats: round trips, gaps in links, and the
//! followers' reports.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use parking_lot::Mutex;
use raft_proto::peer as pb;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::peer::disk_reports::DiskReports;

/// The round trip is the median of this many, so that a lost packet or a pause does not count.
const SAMPLES: usize = 5;

/// An answer this much later than expected is a gap. A single lost packet is replaced sooner.
const GAP: Duration = Duration::from_millis(120);

/// A gap is forgotten after this time: gaps that are further apart leave time for every request.
pub(crate) const GAP_MEMORY: Duration = Duration::from_millis(1200);

/// A message of this size fills a narrow link for as long as a gap lasts.
pub(crate) const BULK_BYTES: usize = 128 << 10;

/// The entries in flight take this long to reach four followers at 10 Mbit/s.
const BULK_LASTS: Duration = Duration::from_secs(15);

/// A member of 0.6.0 reports damage only by asking to step down, several times a second. An answer
/// without damage counts this long after the last report: the member has restarted.
const DAMAGE_MEMORY: Duration = Duration::from_secs(5);

/// What one follower has told its leader. Decisions use `members/view.rs`, which is made of this.
#[derive(Clone, Debug, Default)]
pub(crate) struct Follower {
    round_trips: VecDeque<Duration>,
    pub(crate) answered: Option<Instant>,
    pub(crate) report: pb::FollowerReport,
    is_in_gap: bool,
    /// When the latest gap was last seen, and the one before it.
    latest_gap: Option<Instant>,
    earlier_gap: Option<Instant>,
    damage: Option<DamageReports>,
    /// When this leader first saw that it is being removed.
    pub(crate) leaving_since: Option<Instant>,
}

/// When a follower reported that it is damaged.
#[derive(Clone, Copy, Debug)]
struct DamageReports {
    first: Instant,
    last: Instant,
}

impl Follower {
    pub(crate) fn round_trip(&self) -> Duration {
        let mut sorted = Vec::from(self.round_trips.clone());
        sorted.sort_unstable();
        let median = sorted.get(sorted.len().saturating_sub(1) / 2);
        // Two slow answers in a row count at once.
        let faster_of_last_two = self.round_trips.iter().rev().take(2).min();
        median.max(faster_of_last_two).copied().unwrap_or_default()
    }

    pub(crate) fn has_answered_within(&self, time: Duration) -> bool {
        self.answered.is_some_and(|at| at.elapsed() < time)
    }

    /// The number of recent gaps, up to two.
    pub(crate) fn gaps(&self) -> usize {
        let gaps = [self.latest_gap, self.earlier_gap].into_iter().flatten();
        gaps.filter(|seen| seen.elapsed() < GAP_MEMORY).count()
    }

    fn is_late(&self, waited: Duration) -> bool {
        let expected =
            self.round_trip() * 3 + Duration::from_micros(self.report.scheduling_delay_us) * 2;
        self.answered.is_some() && waited >= expected + GAP
    }

    /// Records that a heartbeat has been unanswered for this long.
    pub(crate) fn record_wait(&mut self, waited: Duration) {
        if !self.is_late(waited) {
            return;
        }
        if !self.is_in_gap {
            self.earlier_gap = self.latest_gap;
        }
        self.latest_gap = Some(Instant::now());
        self.is_in_gap = true;
    }

    pub(crate) fn record_answer(&mut self, round_trip: Duration, report: pb::FollowerReport) {
        // A gap ends with a prompt answer, so a link that has become slow makes only one.
        self.is_in_gap &= self.is_late(round_trip);
        if self.round_trips.len() == SAMPLES {
            self.round_trips.pop_front();
        }
        self.round_trips.push_back(round_trip);
        self.answered = Some(Instant::now());
        if report.is_damaged {
            self.record_damage();
        }
        self.damage.take_if(|damage| damage.last.elapsed() > DAMAGE_MEMORY);
        self.report = report;
    }

    pub(crate) fn record_damage(&mut self) {
        let now = Instant::now();
        self.damage.get_or_insert(DamageReports { first: now, last: now }).last = now;
    }

    /// The time since it first reported damage; `None` when it is sound.
    pub(crate) fn damaged_for(&self) -> Option<Duration> {
        self.damage.map(|damage| damage.first.elapsed())
    }

    pub(crate) fn record_leaving(&mut self) {
        self.leaving_since.get_or_insert_with(Instant::now);
    }
}

/// What this member has heard in the latest term that it led.
#[derive(Debug, Default)]
struct Term {
    number: u64,
    began: Option<Instant>,
    followers: BTreeMap<u64, Follower>,
}

impl Term {
    /// Forgets an earlier term, and returns when this one began.
    fn enter(&mut self, number: u64) -> Instant {
        if number > self.number {
            *self = Self { number, ..Self::default() };
        }
        *self.began.get_or_insert_with(Instant::now)
    }
}

/// The followers of this member while it leads.
#[derive(Debug, Default)]
pub(crate) struct Followers {
    term: Mutex<Term>,
    /// Notified at each answer.
    pub(crate) answered: Notify,
    /// Whether no quorum has answered within the election timeout.
    pub(crate) lacks_quorum: AtomicBool,
    /// When a message of [`BULK_BYTES`] was last sent.
    pub(crate) bulk_sent: Mutex<Option<Instant>>,
    /// From the answers to the consistency check.
    pub(crate) disks: Mutex<DiskReports>,
    /// Each transfer of a snapshot holds a clone.
    pub(crate) snapshots: Arc<()>,
}

impl Followers {
    pub(crate) fn get(&self, id: u64) -> Follower {
        self.term.lock().followers.get(&id).cloned().unwrap_or_default()
    }

    /// When this member began to lead in this term.
    pub(crate) fn leading_since(&self, term: u64) -> Instant {
        self.term.lock().enter(term)
    }

    /// Records what the leader of this term has learned. Late answers to earlier terms are ignored.
    pub(crate) fn update(&self, term: u64, id: u64, change: impl FnOnce(&mut Follower)) {
        let mut latest = self.term.lock();
        latest.enter(term);
        if latest.number == term {
            change(latest.followers.entry(id).or_default());
        }
    }

    pub(crate) fn clear(&self) {
        self.term.lock().followers.clear();
        *self.disks.lock() = DiskReports::default();
    }

    pub(crate) fn is_sending_snapshot(&self) -> bool {
        Arc::strong_count(&self.snapshots) > 1
    }

    /// Whether this member's own data may fill its links. Another leader would have to send the
    /// same.
    pub(crate) fn is_sending_bulk(&self) -> bool {
        self.is_sending_snapshot()
            || self.bulk_sent.lock().is_some_and(|at| at.elapsed() < BULK_LASTS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn answers_to_an_earlier_leader_do_not_count() {
        let followers = Followers::default();
        let answer = |it: &mut Follower| it.record_answer(Duration::ZERO, Default::default());
        followers.update(1, 2, answer);
        assert!(followers.get(2).answered.is_some());
        followers.leading_since(3);
        followers.update(1, 2, answer);
        assert_eq!(followers.get(2).answered, None);
    }

    #[tokio::test(start_paused = true)]
    async fn damage_is_forgotten_only_by_a_much_later_answer() {
        let mut follower = Follower::default();
        follower.record_damage();
        follower.record_answer(Duration::ZERO, pb::FollowerReport::default());
        tokio::time::advance(DAMAGE_MEMORY * 2).await;
        assert_eq!(follower.damaged_for(), Some(DAMAGE_MEMORY * 2));
        follower.record_answer(Duration::ZERO, pb::FollowerReport::default());
        assert_eq!(follower.damaged_for(), None);
    }

    #[tokio::test(start_paused = true)]
    async fn only_answers_that_are_late_for_their_link_are_gaps() {
        // Round trips, the follower's scheduling delay, the median, and the gaps.
        for (samples, delay_ms, median_ms, gaps) in [
            (&[1, 1, 200, 1, 1][..], 0, 1, 1),
            (&[1, 1, 200, 1, 200], 0, 1, 2),
            (&[1, 1, 200, 1, 200], 75, 1, 0),
            (&[1, 1, 1, 300, 600, 300], 0, 300, 1),
            (&[300, 300, 750, 300, 750], 0, 300, 0),
            (&[1, 1, 200, 1, 1500], 0, 1, 1),
        ] {
            let mut follower = Follower::default();
            for sample in samples.iter().copied().map(Duration::from_millis) {
                tokio::time::advance(sample).await;
                follower.record_wait(sample);
                let report = pb::FollowerReport {
                    scheduling_delay_us: delay_ms * 1000,
                    ..Default::default()
                };
                follower.record_answer(sample, report);
            }
            assert_eq!(
                (follower.round_trip().as_millis(), follower.gaps()),
                (median_ms, gaps),
                "{samples:?}"
            );
        }
    }
}
