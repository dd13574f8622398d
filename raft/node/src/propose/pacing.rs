//! Batch pacing: under CPU pressure, a round waits for the callers that are on their way to it.
//!
//! A round (an entry until its commit, or a confirmation of a read index) costs every member about as much for one
//! caller as for a hundred. If a round began whenever a caller waits, there would be many small ones just when
//! processors are scarce, and each would take time from the callers that could have shared it. Most callers come again as soon as
//! they have their answer. So then a round begins when nearly as many wait as were here at one time since the last round began,
//! or when a processor would otherwise be idle.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use crate::cpu_pressure::RunQueues;

/// The longest interval between rounds.
const INTERVAL_MAX: Duration = Duration::from_millis(20);

/// How often a waiting round looks for an idle processor: tokio's timers have this resolution.
const TICK: Duration = Duration::from_millis(1);

/// One in so many callers is not waited for: the last ones keep only one processor busy.
const LATE_ONE_IN: usize = 8;

/// The pacing of one kind of rounds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PacingPolicy {
    /// The interval between rounds is at most this for each caller that is expected: about its processor time, with the client's.
    pub(crate) interval_for_each: Duration,
    /// After a round with fewer callers the next one does not wait.
    pub(crate) callers_min: usize,
}

/// Decides when the next round may begin.
pub(crate) struct BatchPacing {
    policy: PacingPolicy,
    run_queues: RunQueues,
    last: Instant,
    /// The callers of the last round.
    callers: usize,
    /// The callers of all rounds that have not ended.
    under_way: Arc<AtomicUsize>,
    /// The most callers at one time since the last round began.
    expected: usize,
}

/// A round that is under way until this is dropped.
pub(crate) struct Round {
    callers: usize,
    under_way: Arc<AtomicUsize>,
}

impl Drop for Round {
    fn drop(&mut self) {
        self.under_way.fetch_sub(self.callers, Ordering::Relaxed);
    }
}

impl BatchPacing {
    pub(crate) fn new(policy: PacingPolicy) -> Self {
        let (run_queues, last, under_way) = (RunQueues::open(), Instant::now(), Arc::default());
        Self { policy, run_queues, last, callers: 0, under_way, expected: 0 }
    }

    /// Takes note that so many callers wait for the next round.
    pub(crate) fn count(&mut self, waiting: usize) {
        self.expected = self.expected.max(self.under_way.load(Ordering::Relaxed) + waiting);
    }

    /// One more for the next round, for which so many callers wait; `None` when that round is to begin.
    pub(crate) async fn next<T>(
        &mut self,
        queue: &mut mpsc::UnboundedReceiver<T>,
        waiting: usize,
        mut is_pressure_high: impl FnMut() -> bool,
    ) -> Option<T> {
        if let Ok(item) = queue.try_recv() {
            return Some(item);
        }
        self.count(waiting);
        while self.expects_more(waiting) && is_pressure_high() && self.run_queues.fill_all_processors() {
            if let Ok(item) = timeout(TICK, queue.recv()).await {
                return item;
            }
        }
        None
    }

    /// A round begins now, for so many callers.
    pub(crate) fn begin_round(&mut self, callers: usize) -> Round {
        (self.last, self.callers) = (Instant::now(), callers);
        self.expected = self.under_way.fetch_add(callers, Ordering::Relaxed) + callers;
        Round { callers, under_way: self.under_way.clone() }
    }

    fn expects_more(&self, waiting: usize) -> bool {
        let interval = self.policy.interval_for_each.saturating_mul(self.expected.try_into().unwrap_or(u32::MAX));
        self.callers >= self.policy.callers_min
            && waiting < self.expected - self.expected / LATE_ONE_IN
            && self.last.elapsed() < interval.min(INTERVAL_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLICY: PacingPolicy = PacingPolicy { interval_for_each: Duration::from_micros(500), callers_min: 2 };

    struct Case {
        /// The callers of the last round, and those that came before its end.
        before: (usize, usize),
        /// How many come after that, and the milliseconds between them.
        arrivals: (usize, u64),
        is_pressure_high: bool,
        are_processors_busy: bool,
    }

    const CLOSED_LOOP: Case =
        Case { before: (12, 4), arrivals: (0, 1), is_pressure_high: true, are_processors_busy: true };

    /// The callers of the next round, and after how many milliseconds it begins.
    async fn next_round(case: Case) -> (usize, u128) {
        let run_queues = RunQueues::fixed(case.are_processors_busy);
        let (mut pacing, begun) = (BatchPacing { run_queues, ..BatchPacing::new(POLICY) }, Instant::now());
        let (last, mut waiting) = case.before;
        let round = pacing.begin_round(last);
        pacing.count(waiting);
        drop(round);
        let (callers, mut queue) = mpsc::unbounded_channel();
        let _open = callers.clone();
        tokio::spawn(async move {
            for _ in 0..case.arrivals.0 {
                tokio::time::sleep(Duration::from_millis(case.arrivals.1)).await;
                let _ = callers.send(());
            }
        });
        while pacing.next(&mut queue, waiting, || case.is_pressure_high).await.is_some() {
            waiting += 1;
        }
        (waiting, begun.elapsed().as_millis())
    }

    #[tokio::test(start_paused = true)]
    async fn a_round_waits_for_the_callers_of_the_last_one_while_processors_are_scarce() {
        for (what, case, expected) in [
            ("all but an eighth have come", Case { before: (4, 12), arrivals: (4, 1), ..CLOSED_LOOP }, (14, 2)),
            ("nobody comes", CLOSED_LOOP, (4, 8)),
            ("too few come", Case { arrivals: (12, 3), ..CLOSED_LOOP }, (6, 8)),
            ("the longest interval", Case { before: (900, 100), ..CLOSED_LOOP }, (100, 20)),
            ("a round of one", Case { before: (1, 4), ..CLOSED_LOOP }, (4, 0)),
            ("no pressure", Case { is_pressure_high: false, ..CLOSED_LOOP }, (4, 0)),
            ("an idle processor", Case { are_processors_busy: false, ..CLOSED_LOOP }, (4, 0)),
        ] {
            assert_eq!(next_round(case).await, expected, "{what}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn callers_that_have_left_are_waited_for_once() {
        let mut pacing = BatchPacing { run_queues: RunQueues::fixed(true), ..BatchPacing::new(POLICY) };
        let (_callers, mut queue) = mpsc::unbounded_channel::<()>();
        for (last, expected_ms) in [(100, 20), (3, 0)] {
            let begun = Instant::now();
            drop(pacing.begin_round(last));
            assert_eq!((pacing.next(&mut queue, 3, || true).await, begun.elapsed().as_millis()), (None, expected_ms));
        }
    }
}
