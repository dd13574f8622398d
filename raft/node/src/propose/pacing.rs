//! Batch pacing: under CPU pressure, batches begin less often, so that more callers share each.
//!
//! A round (an entry until its commit, or a confirmation of a read index) costs every member about as much for one
//! caller as for a hundred. If a round began whenever a caller waits, there would be many small ones just when
//! processors are scarce, and each would take time from the callers that could have shared it. So then a round with
//! many callers begins no sooner after the last one than such rounds recently took. With idle processors, or few
//! callers, no round waits.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// The longest interval between rounds. Where rounds take longer, members are far from each other, and waiting makes
/// nothing faster.
const INTERVAL_MAX: Duration = Duration::from_millis(20);

/// The shortest interval: tokio's timers have this resolution.
const INTERVAL_MIN: Duration = Duration::from_millis(1);

/// The pacing of one kind of rounds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PacingPolicy {
    /// The interval is as long as so many rounds take.
    pub(crate) rounds: f32,
    /// After a round with fewer callers the next one does not wait: callers that depend on each other would only be
    /// idle.
    pub(crate) callers_min: usize,
}

/// Decides when the next round may begin.
pub(crate) struct BatchPacing {
    policy: PacingPolicy,
    last: Instant,
    callers: usize,
    round_time: RoundTime,
}

/// The moving average of how long rounds take. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct RoundTime(Arc<AtomicU64>);

impl RoundTime {
    /// Takes in how long a round took. The newest one counts for a quarter.
    pub(crate) fn record(&self, took: Duration) {
        let newest = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        // Of two at the same time one may be lost, which does not matter for an average.
        let mean = self.0.load(Ordering::Relaxed);
        self.0.store(mean - mean / 4 + newest / 4, Ordering::Relaxed);
    }

    fn mean(&self) -> Duration {
        Duration::from_micros(self.0.load(Ordering::Relaxed))
    }
}

impl BatchPacing {
    pub(crate) fn new(policy: PacingPolicy) -> Self {
        Self { policy, last: Instant::now(), callers: 0, round_time: RoundTime::default() }
    }

    pub(crate) fn round_time(&self) -> &RoundTime {
        &self.round_time
    }

    /// Waits until the next round may begin.
    pub(crate) async fn wait(&self, is_pressure_high: impl FnOnce() -> bool) {
        if let Some(interval) = self.interval(is_pressure_high) {
            sleep_until(self.last + interval).await;
        }
    }

    /// A round begins now, for so many callers.
    pub(crate) fn begin_round(&mut self, callers: usize) {
        self.last = Instant::now();
        self.callers = callers;
    }

    /// The interval since the last round, when there must be one.
    fn interval(&self, is_pressure_high: impl FnOnce() -> bool) -> Option<Duration> {
        let waits = self.callers >= self.policy.callers_min && is_pressure_high();
        waits.then(|| self.round_time.mean().mul_f32(self.policy.rounds).clamp(INTERVAL_MIN, INTERVAL_MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    /// The interval between rounds with so many callers that take so long.
    fn interval(callers: usize, took: Duration, is_pressure_high: bool) -> Option<Duration> {
        let mut pacing = BatchPacing::new(PacingPolicy { rounds: 2.0, callers_min: 8 });
        for _ in 0..100 {
            pacing.begin_round(callers);
            pacing.round_time().record(took);
        }
        pacing.interval(|| is_pressure_high)
    }

    #[test]
    fn the_interval_is_as_long_as_rounds_with_many_callers_take() {
        let found = interval(8, ms(4), true).expect("an interval");
        assert!(found.abs_diff(ms(8)) < Duration::from_micros(100), "{found:?}");
        assert_eq!(interval(500, ms(500), true), Some(INTERVAL_MAX));
        assert_eq!(interval(500, ms(0), true), Some(INTERVAL_MIN), "the resolution of timers");
        assert_eq!(interval(7, ms(4), true), None, "few callers");
        assert_eq!(interval(8, ms(4), false), None, "idle processors");
    }
}
