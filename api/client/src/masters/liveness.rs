//! The decisions of failover, without I/O: when a master is asked for a sign of life, when it is
//! suspect, and how many calls may be repeated. Python and Go have the same rules.

use std::time::{Duration, Instant};

/// How often a master repeats its sign of life.
const BEAT: Duration = Duration::from_secs(1);
/// Above TCP's first retransmission, which takes 200 ms.
const PATIENCE_MIN: Duration = Duration::from_millis(250);
/// After this, pings close a silent connection anyway.
const PATIENCE_MAX: Duration = Duration::from_secs(5);
/// One slow answer must not delay the failovers of the next minute.
const PATIENCE_HALF_LIFE: Duration = Duration::from_secs(5);
/// The patience in round trips: room for one lost packet.
const ROUND_TRIPS: u32 = 3;
/// A master that has been suspect for this many times the patience is lost, not slow.
const LOST_AFTER: u32 = 2;
/// How long after its last use a sign of life is kept, and a doubt counts: several beats.
const INTEREST: Duration = Duration::from_secs(3);
/// Without a master for this long, the client has an outage. A failover takes less.
const OUTAGE_AFTER: Duration = Duration::from_secs(2);
/// The longest pause between the connections of a search, so that an outage causes few handshakes.
const SEARCH_PAUSE_MAX: Duration = Duration::from_secs(4);
/// A search keeps at least this many connections: a load balancer may lead some to a silent master.
const CANDIDATES_MIN: usize = 3;
/// The calls that pay for one repetition.
const CALLS_PER_REPETITION: u32 = 10;
/// The credit of a new client, and the most that calls save up: one and ten repetitions for each of
/// ten threads.
const CREDIT_AT_START: u32 = 10 * CALLS_PER_REPETITION;
const CREDIT_MAX: u32 = 100 * CALLS_PER_REPETITION;

/// What waits for a master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Waiter {
    /// A call, which asks for a sign of life after half the patience.
    Call,
    /// A watch or a list, which relies on the signs that the master repeats by itself.
    Stream,
}

/// How long a sign of life may take. It follows the slowest recent round trip.
#[derive(Debug, Default)]
pub(super) struct Patience {
    peak: Option<(Duration, Instant)>,
}

impl Patience {
    pub(super) fn get(&self, now: Instant) -> Duration {
        let Some((peak, at)) = self.peak else { return PATIENCE_MIN };
        let half_lives = now.duration_since(at).div_duration_f64(PATIENCE_HALF_LIFE);
        peak.mul_f64(0.5_f64.powf(half_lives)).max(PATIENCE_MIN)
    }

    pub(super) fn record_round_trip(&mut self, now: Instant, round_trip: Duration) {
        self.raise(now, round_trip * ROUND_TRIPS);
    }

    /// The master may only have been slow, and a list that starts again and again never ends.
    pub(super) fn record_move(&mut self, now: Instant) {
        self.raise(now, self.get(now) * 2);
    }

    fn raise(&mut self, now: Instant, to: Duration) {
        self.peak = Some((self.get(now).max(to).min(PATIENCE_MAX), now));
    }
}

/// The signs of life of one connection.
#[derive(Debug, Default)]
pub(super) struct Liveness {
    heard_at: Option<Instant>,
    /// The start of the silence since a sign was asked for.
    asked_at: Option<Instant>,
    /// The patience at the last question. A move doubles the client's, and must not clear the
    /// master that was left.
    patience: Duration,
    /// Since when the master says that it has no leader, or cannot be reached.
    unfit_since: Option<Instant>,
    /// When a stream last waited on this connection.
    watched_at: Option<Instant>,
}

impl Liveness {
    /// Whether to ask for a sign now. If so, it counts as asked.
    pub(super) fn ask(&mut self, now: Instant, patience: Duration, waiter: Waiter) -> bool {
        if waiter == Waiter::Stream {
            self.watched_at = Some(now);
        }
        let quiet = if waiter == Waiter::Call { patience / 2 } else { BEAT + patience };
        let is_due = self.asked_at.is_none() && self.heard_at.is_none_or(|at| now >= at + quiet);
        if is_due {
            self.asked_at = Some(now);
            self.patience = patience;
        }
        is_due
    }

    /// When a stream must look at the connection again.
    pub(super) fn next_check(&self, now: Instant, patience: Duration) -> Instant {
        match self.heard_at {
            Some(at) if self.asked_at.is_none() && self.is_fit() => {
                (at + BEAT + patience).min(now + INTEREST / 2)
            }
            _ => now + PATIENCE_MIN / 2,
        }
    }

    pub(super) fn record_sign(&mut self, now: Instant, serves: bool) {
        self.heard_at = Some(now);
        self.asked_at = None;
        self.unfit_since = if serves { None } else { self.unfit_since.or(Some(now)) };
    }

    /// The answer to a call ends a silence, but does not tell whether the master has a leader.
    pub(super) fn record_answer(&mut self, now: Instant) {
        self.asked_at = self.asked_at.and(Some(now));
    }

    pub(super) fn is_fit(&self) -> bool {
        self.unfit_since.is_none()
    }

    pub(super) fn is_watched(&self, now: Instant) -> bool {
        self.watched_at.is_some_and(|at| now < at + INTEREST)
    }

    pub(super) fn is_suspect(&self, now: Instant) -> bool {
        self.suspect_since().is_some_and(|since| now >= since)
    }

    pub(super) fn is_lost(&self, now: Instant) -> bool {
        self.suspect_since().is_some_and(|since| now >= since + self.patience * LOST_AFTER)
    }

    fn suspect_since(&self) -> Option<Instant> {
        self.unfit_since.into_iter().chain(self.asked_at.map(|at| at + self.patience)).min()
    }
}

/// The pace of the search for another master, while the one in use is suspect.
#[derive(Debug, Default)]
pub(super) struct Search {
    opened: usize,
    next_at: Option<Instant>,
}

impl Search {
    /// How many connections a search keeps.
    pub(super) fn width(masters: usize) -> usize {
        masters.max(CANDIDATES_MIN)
    }

    /// If another connection is due: how many places after the suspect master it leads.
    pub(super) fn advance(
        &mut self,
        now: Instant,
        patience: Duration,
        masters: usize,
    ) -> Option<usize> {
        if self.next_at.is_some_and(|at| now < at) {
            return None;
        }
        self.opened += 1;
        let rounds = (self.opened / Self::width(masters)).min(4);
        self.next_at = Some(now + (patience * (1 << rounds)).min(SEARCH_PAUSE_MAX));
        Some(self.opened)
    }
}

/// The budget of repetitions, which keeps them from adding to an overload.
#[derive(Debug)]
pub(super) struct Budget {
    credit: u32,
}

impl Default for Budget {
    fn default() -> Self {
        Self { credit: CREDIT_AT_START }
    }
}

impl Budget {
    pub(super) fn record_call(&mut self) {
        self.credit = (self.credit + 1).min(CREDIT_MAX);
    }

    /// Pays for a repetition, if it can.
    pub(super) fn spend(&mut self) -> bool {
        let Some(rest) = self.credit.checked_sub(CALLS_PER_REPETITION) else { return false };
        self.credit = rest;
        true
    }
}

/// How long the client has been without a master that serves.
#[derive(Debug, Default)]
pub(super) struct Doubt {
    since: Option<Instant>,
    checked_at: Option<Instant>,
}

impl Doubt {
    pub(super) fn begin(&mut self, now: Instant) {
        self.since.get_or_insert(now);
    }

    /// Whether the doubt has become an outage. Time in which nothing waited does not count.
    pub(super) fn is_outage(&mut self, now: Instant) -> bool {
        if self.checked_at.replace(now).is_none_or(|at| now >= at + INTEREST) {
            self.since = self.since.and(Some(now));
        }
        self.since.is_some_and(|since| now >= since + OUTAGE_AFTER)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    #[test]
    fn a_master_is_suspect_and_then_lost_unless_it_answers() {
        let start = Instant::now();
        let mut master = Liveness::default();
        let state = |master: &Liveness, at| {
            (master.is_suspect(start + ms(at)), master.is_lost(start + ms(at)))
        };
        assert_eq!(state(&master, 9000), (false, false), "nobody has asked");
        assert!(master.ask(start, ms(250), Waiter::Call));
        assert!(!master.ask(start + ms(200), ms(500), Waiter::Call), "one question at a time");
        let states = [249, 250, 750].map(|at| state(&master, at));
        assert_eq!(states, [(false, false), (true, false), (true, true)]);

        master.record_answer(start + ms(700));
        assert_eq!(state(&master, 750), (false, false));
        master.record_sign(start + ms(800), false);
        master.record_answer(start + ms(900));
        assert_eq!(state(&master, 900), (true, false), "it has no leader");
        master.record_sign(start + ms(1000), true);
        assert_eq!(state(&master, 9000), (false, false));
    }

    #[test]
    fn a_stream_asks_only_after_a_missed_beat() {
        let start = Instant::now();
        let mut master = Liveness::default();
        master.record_sign(start, true);
        assert_eq!(master.next_check(start, ms(250)), start + ms(1250));
        let asks = [1249, 1250].map(|at| master.ask(start + ms(at), ms(250), Waiter::Stream));
        assert_eq!(asks, [false, true]);
        assert_eq!([4000, 5000].map(|at| master.is_watched(start + ms(at))), [true, false]);
    }

    #[test]
    fn patience_follows_the_round_trip_and_returns() {
        let start = Instant::now();
        let mut patience = Patience::default();
        patience.record_round_trip(start, ms(1));
        assert_eq!(patience.get(start), ms(250));
        patience.record_round_trip(start, ms(400));
        let later = [0, 5000, 60_000].map(|at| patience.get(start + ms(at)));
        assert_eq!(later, [ms(1200), ms(600), ms(250)]);
        patience.record_round_trip(start, ms(60_000));
        assert_eq!(patience.get(start), PATIENCE_MAX);
    }

    #[test]
    fn repetitions_add_a_tenth_to_the_calls() {
        let mut budget = Budget::default();
        let repeated = (0..1000).filter(|_| {
            budget.record_call();
            budget.spend()
        });
        assert_eq!(repeated.count(), 110);
    }

    #[test]
    fn a_search_slows_down_after_each_round() {
        let start = Instant::now();
        let mut search = Search::default();
        let is_due = |at: &u64| search.advance(start + ms(*at), ms(250), 1).is_some();
        let opened: Vec<u64> = (0..4000).filter(is_due).collect();
        assert_eq!(opened, [0, 250, 500, 1000, 1500, 2000, 3000]);
    }

    #[test]
    fn only_time_spent_waiting_makes_an_outage() {
        let start = Instant::now();
        let mut doubt = Doubt::default();
        doubt.begin(start);
        let outages = [0, 60_000, 61_000, 62_000].map(|at| doubt.is_outage(start + ms(at)));
        assert_eq!(outages, [false, false, false, true]);
    }
}
