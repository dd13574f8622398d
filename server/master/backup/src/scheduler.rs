//! The backup scheduler: makes a backup whenever one is due, while this member leads.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::future::BoxFuture;
use raft_node::Node;
use raft_state::store::{ReadLevel, Store, StoreStatus};
use tokio::sync::watch;

use crate::continuous::ContinuousBackup;
use crate::full;
use crate::name::{BackupName, StoredBackup, now_s};
use crate::retention::Retention;
use crate::source::BackupSource;
use crate::status::BackupStatus;
use crate::target::BackupTarget;

/// How long the latest state may take to be read.
const READ_LIMIT: Duration = Duration::from_secs(30);
/// Where there is none yet, the first is made by a process of this age, or of one interval if that is shorter: a cluster that
/// was made a moment ago holds nothing.
const FIRST: Duration = Duration::from_secs(60);
/// Pause after the first failure; twice as long after each that follows.
const RETRY: Duration = Duration::from_secs(5);
/// The longest pause, unless backups are made more often: a store that is away for an hour is not asked more than it can bear.
const RETRY_MAX: Duration = Duration::from_secs(600);
/// The interval between checks of the target during a transfer. Most transfers end before the first.
const PROBE_EVERY: Duration = Duration::from_secs(15);

/// When backups are made, and how they are kept.
pub struct BackupPlan {
    /// Where they are kept.
    pub target: BackupTarget,
    /// From one backup to the next.
    pub every: Duration,
    /// Which are kept.
    pub retention: Retention,
    /// Wraps the keys of Secrets. When empty, backups are made without the keys.
    pub passphrase: Vec<u8>,
    /// Whether backups hold the history of objects.
    pub has_history: bool,
    /// The space for the continuous backup; 0 turns it off.
    pub continuous_bytes: u64,
}

/// Makes backups while its member leads.
pub struct BackupScheduler {
    node: Arc<Node>,
    source: BackupSource,
    plan: BackupPlan,
    status: Arc<BackupStatus>,
    begun: Instant,
}

impl BackupScheduler {
    /// Reports to `status`. `place` is the target as people write it.
    pub fn new(
        node: Arc<Node>,
        source: BackupSource,
        plan: BackupPlan,
        place: String,
        status: Arc<BackupStatus>,
    ) -> Self {
        status.plan(place, plan.every);
        Self { node, source, plan, status, begun: Instant::now() }
    }

    /// Runs until it is dropped, or the store ends.
    pub fn run(self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            tokio::join!(self.run_schedule(), self.run_continuous());
        })
    }

    async fn run_schedule(&self) {
        let mut status = self.node.status();
        while status.wait_for(|now| now.leads).await.is_ok() {
            self.run_while_leading(&mut status).await;
            self.status.clear_failure();
        }
    }

    /// It reaches as far back as the scheduled backups do.
    async fn run_continuous(&self) {
        let BackupPlan { target, every, retention, passphrase, continuous_bytes, .. } = &self.plan;
        let scheduled = every.saturating_mul(u32::try_from(retention.count).unwrap_or(u32::MAX));
        let backup = ContinuousBackup {
            store: &*self.node,
            source: &self.source,
            target,
            status: &self.status,
            passphrase,
            bytes_max: *continuous_bytes,
            keep_for: retention.age.map_or(scheduled, |age| age.min(scheduled)),
        };
        if backup.bytes_max > 0 {
            backup.run().await;
        }
    }

    /// A backup that has begun is finished after a loss of leadership, too: two backups do no harm.
    async fn run_while_leading(&self, status: &mut watch::Receiver<StoreStatus>) {
        let mut failures = 0;
        loop {
            let attempt = match self.until_due().await {
                Ok(Duration::ZERO) => self.make().await.map(|()| Duration::ZERO),
                other => other,
            };
            let pause = match attempt {
                Ok(pause) => {
                    failures = 0;
                    pause
                }
                Err(error) => {
                    let why = format!("{error:#}");
                    tracing::error!("no backup was made: {why}");
                    self.status.count_failure(why);
                    failures += 1;
                    pause_after(failures, self.plan.every)
                }
            };
            tokio::select! {
                () = tokio::time::sleep(pause) => {}
                // An error: the store has ended.
                _ = status.wait_for(|now| !now.leads) => return,
            }
        }
    }

    /// The time until the next backup is due, by the latest at the target.
    async fn until_due(&self) -> Result<Duration> {
        let all = self.plan.target.list(Some(&self.source.cluster)).await?;
        self.status.set_stored(&all);
        let every = self.plan.every;
        let first = every.min(FIRST).saturating_sub(self.begun.elapsed());
        Ok(all.last().map_or(first, |last| time_until_due(last.taken_s, every, now_s())))
    }

    async fn make(&self) -> Result<()> {
        let begun = Instant::now();
        let read = self.node.read(ReadLevel::Linearizable, begun + READ_LIMIT).await;
        let snapshot = read.context("reading the latest state")?;
        let (taken_s, revision) = (now_s(), snapshot.revision());
        let name = BackupName::new(&self.source.cluster, taken_s, revision);
        let (source, passphrase) = (self.source.clone(), self.plan.passphrase.clone());
        let history = self.node.history_table().filter(|_| self.plan.has_history);
        let begin = move || Ok(source.backup(snapshot, taken_s, &passphrase)?.with_history(history));
        let checked = tokio::select! {
            written = full::write(&self.plan.target, &name, begin) => written?,
            never = self.report_outage() => never,
        };
        let all = self.prune().await?;
        self.status.set_stored(&all);
        self.status.count_success(begun.elapsed());
        tracing::info!(%name, bytes = checked.bytes, keys = checked.entries, kept = all.len(), "a backup is made");
        Ok(())
    }

    /// A transfer is retried for ten minutes before it fails. Meanwhile, this reports a target that does not answer.
    async fn report_outage(&self) -> ! {
        loop {
            tokio::time::sleep(PROBE_EVERY).await;
            if let Err(error) = self.plan.target.list(Some(&self.source.cluster)).await {
                self.status.set_failure(format!("{error:#}"));
            }
        }
    }

    /// Removes expired backups, and returns the others.
    async fn prune(&self) -> Result<Vec<StoredBackup>> {
        let mut all = self.plan.target.list(Some(&self.source.cluster)).await?;
        let expired: Vec<String> =
            self.plan.retention.expired(&all, now_s()).into_iter().map(|kept| kept.name.clone()).collect();
        for name in &expired {
            self.plan.target.remove(name).await?;
        }
        all.retain(|kept| !expired.contains(&kept.name));
        Ok(all)
    }
}

/// The time until a backup is due. A last one from the future, by this clock, counts as one of now.
fn time_until_due(last_s: u64, every: Duration, now_s: u64) -> Duration {
    let since = Duration::from_secs(now_s.saturating_sub(last_s));
    every.saturating_sub(since)
}

fn pause_after(failures: u32, every: Duration) -> Duration {
    let doubled = RETRY.saturating_mul(1 << (failures - 1).min(16));
    doubled.min(RETRY_MAX).min(every)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_is_due_one_interval_after_the_last() {
        let check = |last_s: u64, now_s: u64, expected: u64| {
            assert_eq!(
                time_until_due(last_s, Duration::from_secs(60), now_s).as_secs(),
                expected,
                "{last_s} at {now_s}"
            );
        };
        check(100, 100, 60);
        check(100, 130, 30);
        check(100, 160, 0);
        check(100, 900, 0);
        check(100, 40, 60);
    }

    #[test]
    fn pauses_after_failures_grow() {
        let check = |failures: u32, every_s: u64, expected: u64| {
            assert_eq!(pause_after(failures, Duration::from_secs(every_s)).as_secs(), expected, "{failures}");
        };
        check(1, 3600, 5);
        check(2, 3600, 10);
        check(20, 3600, 600);
        check(3, 10, 10);
    }
}
