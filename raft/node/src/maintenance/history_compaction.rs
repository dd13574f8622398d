//! History compaction: the leader proposes to compact revisions of a certain age.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use raft_state::store::{Store, StoreStatus};
use raft_state::{Command, Outcome, Refusal, Revision};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::config::Compaction;

/// How many samples of the revision are taken in the time that history is kept.
const SAMPLES: u32 = 30;

/// Runs for as long as `store` lives. Every member takes samples, so that a new leader knows the age of revisions.
pub(crate) async fn run(store: Weak<dyn Store>, status: watch::Receiver<StoreStatus>, policy: Compaction) {
    if policy.every.is_zero() {
        return;
    }
    let interval = (policy.keep.min(policy.every) / SAMPLES).max(Duration::from_millis(10));
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut samples = Samples::default();
    let mut last = Instant::now();
    loop {
        ticks.tick().await;
        let (revision, leads) = {
            let status = status.borrow();
            (status.revision, status.leads)
        };
        samples.add(Instant::now(), revision);
        if last.elapsed() < policy.every {
            continue;
        }
        last = Instant::now();
        let Some(old) = samples.older_than(Instant::now(), policy.keep) else { continue };
        let Some(store) = store.upgrade() else { return };
        if leads {
            propose(store, old, policy.every).await;
        }
    }
}

async fn propose(store: Arc<dyn Store>, revision: Revision, timeout: Duration) {
    match store.propose(vec![Command::Compact { revision }], (Instant::now() + timeout).into_std()).await {
        Ok(outcomes) => match outcomes.as_slice() {
            [Outcome::Compacted { revision }] => tracing::info!(revision, "history is compacted"),
            // Nothing was written since the last compaction.
            [Outcome::Refused(Refusal::BadCompaction { .. })] => {}
            other => tracing::warn!("unexpected result of a compaction: {other:?}"),
        },
        Err(e) => tracing::warn!("compaction failed: {e}"),
    }
}

/// The revision over time.
#[derive(Default)]
struct Samples {
    inner: VecDeque<(Instant, Revision)>,
}

impl Samples {
    fn add(&mut self, at: Instant, revision: Revision) {
        self.inner.push_back((at, revision));
    }

    /// The highest revision that is at least `age` old. Drops the samples before it.
    fn older_than(&mut self, now: Instant, age: Duration) -> Option<Revision> {
        let limit = now.checked_sub(age)?;
        while self.inner.get(1).is_some_and(|(at, _)| *at <= limit) {
            self.inner.pop_front();
        }
        self.inner.front().filter(|(at, revision)| *at <= limit && *revision > 0).map(|(_, revision)| *revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_revisions_of_the_given_age_are_old() {
        let start = Instant::now();
        let at = |seconds: u64| start + Duration::from_secs(seconds);
        let mut samples = Samples::default();
        for (seconds, revision) in [(0, 5), (10, 8), (20, 9)] {
            samples.add(at(seconds), revision);
        }
        let mut check = |now: u64, expected: Option<Revision>| {
            assert_eq!(samples.older_than(at(now), Duration::from_secs(15)), expected, "after {now} s");
        };
        check(14, None);
        check(20, Some(5));
        check(25, Some(8));
        check(100, Some(9));
    }
}
