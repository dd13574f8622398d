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
        let (last, under_way) = (Instant::now(), Arc::default());
        Self { policy, last, callers: 0, under_way, expected: 0 }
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
        let mode = knob(0);
        if self.expects_more(waiting) && (mode == 1 || (mode == 2 && is_pressure_high())) {
            return timeout(TICK * knob(1), queue.recv()).await.ok().flatten();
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

pub(crate) fn knob(at: usize) -> u32 {
    static KNOBS: std::sync::LazyLock<Vec<u32>> = std::sync::LazyLock::new(|| {
        std::env::var("KNOBS").unwrap_or("0,1,3".into()).split(',').map(|n| n.parse().unwrap()).collect()
    });
    KNOBS[at]
}
