//! History compaction: the leader proposes to compact revisions of a certain age.
//!
//! Its samples of the revision are replicated, so compaction goes on however briefly each leader
//! lives. A new leader takes their ages from the wall clock. From then on the monotonic clock
//! measures them.

use std::sync::Weak;
use std::time::Duration;

use raft_state::store::{ProposeError, ReadLevel, Store, StoreStatus};
use raft_state::{Command, MetadataRecord, Outcome, Revision, RevisionTimes};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::config::Compaction;
use crate::election::timeouts::CALL_TIMEOUT;
use crate::environment::simulation::is_simulated;
use crate::peer::certificates::certificate::now_us;

/// The record has about this many samples at most, which keeps it small under a retention of
/// months.
const SAMPLES_MAX: u32 = 200;

/// Runs for as long as `store` lives.
pub(crate) async fn run(
    store: Weak<dyn Store>,
    mut status: watch::Receiver<StoreStatus>,
    policy: Compaction,
) {
    if policy.every.is_zero() {
        return;
    }
    while status.wait_for(|status| status.leads).await.is_ok() {
        tokio::select! {
            biased;
            _ = status.wait_for(|status| !status.leads) => {}
            _ = lead(&store, policy) => return,
        }
    }
}

/// Returns when the store is gone.
async fn lead(store: &Weak<dyn Store>, policy: Compaction) -> Option<()> {
    let stored: RevisionTimes = loop {
        if let Ok(state) = store.upgrade()?.read(ReadLevel::Linearizable, deadline()).await {
            break state.cluster_metadata().record().unwrap_or_default();
        }
        sleep(CALL_TIMEOUT).await;
    };

    let now_ms = wall_clock_ms();
    let mut ages = RevisionAges::of(&stored, now_ms);
    // A sample from a clock that was ahead would be new to every later leader.
    let mut is_changed = stored.samples.iter().any(|(_, at_ms)| *at_ms > now_ms);

    loop {
        let begun = Instant::now();
        let store = store.upgrade()?;
        is_changed |= ages.update(store.snapshot().revision(), policy);
        match propose(&*store, &ages, is_changed).await {
            Ok(()) => is_changed = false,
            Err(error) => tracing::warn!("compaction is incomplete until its next turn: {error}"),
        }
        drop(store);

        sleep(ages.next_update(policy)).await;
        ages.grow_older(begun.elapsed());
    }
}

/// The compaction is a proposal of its own, because a full disk accepts only that.
async fn propose(
    store: &dyn Store,
    ages: &RevisionAges,
    is_changed: bool,
) -> Result<(), ProposeError> {
    let record = ages.record(wall_clock_ms());
    if ages.expired > store.snapshot().compacted() {
        let outcomes =
            store.propose(vec![Command::Compact { revision: ages.expired }], deadline()).await?;
        // Otherwise a client has just compacted further.
        if let [Outcome::Compacted { revision }] = outcomes[..] {
            tracing::info!(revision, "history is compacted");
        }
    }
    if is_changed {
        store.propose(vec![record.command()], deadline()).await?;
    }
    Ok(())
}

fn deadline() -> std::time::Instant {
    (Instant::now() + CALL_TIMEOUT).into_std()
}

/// Simulated members have no wall clock.
fn wall_clock_ms() -> u64 {
    if is_simulated() { 0 } else { now_us().unsigned_abs() / 1000 }
}

/// The leader's form of [`RevisionTimes`].
struct RevisionAges {
    expired: Revision,
    samples: Vec<(Revision, Duration)>,
}

impl RevisionAges {
    fn of(record: &RevisionTimes, now_ms: u64) -> Self {
        let aged = |(revision, at_ms): &(Revision, u64)| {
            (*revision, Duration::from_millis(now_ms.saturating_sub(*at_ms)))
        };
        Self { expired: record.expired, samples: record.samples.iter().map(aged).collect() }
    }

    fn record(&self, now_ms: u64) -> RevisionTimes {
        let dated = |(revision, age): &(Revision, Duration)| {
            (*revision, now_ms.saturating_sub(age.as_millis() as u64))
        };
        RevisionTimes { expired: self.expired, samples: self.samples.iter().map(dated).collect() }
    }

    fn grow_older(&mut self, by: Duration) {
        self.samples.iter_mut().for_each(|(_, age)| *age += by);
    }

    /// Expires old samples, and takes a new one if it is due. Returns whether anything has changed.
    fn update(&mut self, revision: Revision, policy: Compaction) -> bool {
        let old = self.samples.iter().take_while(|(_, age)| *age >= policy.keep).count();
        if let Some((expired, _)) = self.samples.drain(..old).next_back() {
            self.expired = expired;
        }

        let (latest, age) = self.samples.last().copied().unwrap_or((self.expired, Duration::MAX));
        let is_due = revision > latest && age >= sample_interval(policy);
        if is_due {
            self.samples.push((revision, Duration::ZERO));
        }
        old > 0 || is_due
    }

    /// The time until the oldest sample expires or the next one is due.
    fn next_update(&self, policy: Compaction) -> Duration {
        let interval = sample_interval(policy);
        let expiry = self.samples.first().map(|(_, age)| policy.keep.saturating_sub(*age));
        let sample = self.samples.last().map(|(_, age)| interval.saturating_sub(*age));
        [expiry, sample]
            .into_iter()
            .flatten()
            .filter(|pause| !pause.is_zero())
            .fold(interval, Duration::min)
    }
}

fn sample_interval(policy: Compaction) -> Duration {
    policy.every.max(policy.keep / SAMPLES_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The store gets one write a second, so a revision is also its time.
    #[test]
    fn retention_holds_however_long_leaders_live() {
        for (every_s, keep_s) in [(300, 300), (3600, 86_400), (3600, 5400)] {
            let policy = Compaction {
                every: Duration::from_secs(every_s),
                keep: Duration::from_secs(keep_s),
            };
            for life_s in [1, 45, 1000, 500_000] {
                let mut record = RevisionTimes::default();
                for elected_s in (1..keep_s * 3).step_by(life_s) {
                    let mut ages = RevisionAges::of(&record, elected_s * 1000);
                    let mut now_s = elected_s;
                    while now_s < elected_s + life_s as u64 {
                        assert!(
                            now_s - record.expired <= keep_s + every_s,
                            "too late at {now_s}: {record:?}"
                        );
                        if ages.update(now_s, policy) {
                            record = ages.record(now_s * 1000);
                        }
                        assert!(
                            record.expired <= now_s.saturating_sub(keep_s),
                            "too early at {now_s}: {record:?}"
                        );

                        let pause = ages.next_update(policy);
                        ages.grow_older(pause);
                        now_s += pause.as_secs();
                    }
                }
            }
        }
    }

    #[test]
    fn an_idle_store_gets_no_samples() {
        let mut ages = RevisionAges::of(&RevisionTimes { expired: 7, samples: Vec::new() }, 0);
        assert!(!ages.update(7, Compaction::default()));
    }
}
