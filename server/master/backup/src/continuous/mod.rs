//! Continuous backup: the leader writes every change to the target within seconds, in segments that continue a base backup.
//!
//! It reads what the store has applied, so no write waits for it. The target alone says where to go on. When the store has
//! compacted the changes from there, or a file has disappeared, the leader writes a new base backup.

mod budget;
mod clock;
mod collector;
mod heartbeat;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use futures::{StreamExt, TryStreamExt, stream};
use raft_state::store::{ReadLevel, Store};
use raft_state::{BackupTimeline, MetadataRecord, Revision};
use tokio::sync::{mpsc, watch};
use trireme_process::clock::now_us;

use self::budget::Budget;
use self::clock::RevisionClock;
use self::collector::{Collected, Collector};
use crate::archive::{Archive, Chain};
use crate::full;
use crate::name::{self, BackupName};
use crate::source::BackupSource;
use crate::status::BackupStatus;
use crate::target::BackupTarget;
use crate::transfer::PARALLEL_REQUESTS;

/// How long the store may take for a read or a write, through an election on slow links.
const STORE_LIMIT: Duration = Duration::from_secs(30);
/// The pause after a failure. It doubles, so that a full disk is not filled again every second.
const RETRY_MIN: Duration = Duration::from_secs(1);
/// Well below the five minutes for which the store keeps changes.
const RETRY_MAX: Duration = Duration::from_mins(1);
/// The least time between two checks that the target still has all files, each of which is a few listings.
const CHECK_PERIOD: Duration = Duration::from_mins(1);
/// A directory gets at most one part in this many of its disk's free space, which the master's data may need.
const DISK_SHARE: u64 = 4;

/// What has reached the target.
#[derive(Clone, Copy)]
struct Uploaded {
    revision: Revision,
    /// The size of this leader's segments.
    bytes: u64,
}

pub(crate) struct ContinuousBackup<'a> {
    pub(crate) store: &'a dyn Store,
    pub(crate) source: &'a BackupSource,
    pub(crate) target: &'a BackupTarget,
    pub(crate) status: &'a BackupStatus,
    /// Wraps the keyring in base backups, unless it is empty.
    pub(crate) passphrase: &'a [u8],
    /// The space that it may take.
    pub(crate) bytes_max: u64,
    /// How far back a restore must reach, if the space allows.
    pub(crate) keep_for: Duration,
}

impl ContinuousBackup<'_> {
    /// Runs until the store ends.
    pub(crate) async fn run(&self) {
        let clock = Arc::new(RevisionClock::default());
        tokio::select! {
            () = clock.follow(self.store) => {}
            () = self.run_when_leading(&clock) => {}
        }
    }

    async fn run_when_leading(&self, clock: &Arc<RevisionClock>) {
        let mut store = self.store.status();
        while store.wait_for(|now| now.leads).await.is_ok() {
            self.status.start_continuous();
            let mut pause = RETRY_MIN;
            while store.borrow().leads {
                let begun = Instant::now();
                let Err(error) = Box::pin(self.lead(clock)).await else { break };
                tracing::warn!("continuous backup is interrupted: {error:#}");
                self.status.set_interruption(format!("{error:#}"));
                if begun.elapsed() > RETRY_MAX {
                    pause = RETRY_MIN;
                }
                let _ = tokio::time::timeout(pause, store.wait_for(|now| !now.leads)).await;
                pause = (pause * 2).min(RETRY_MAX);
            }
            self.status.stop_continuous();
        }
    }

    /// Backs changes up until this master stops leading, or something fails.
    async fn lead(&self, clock: &Arc<RevisionClock>) -> Result<()> {
        let archive = Archive::new(self.target, self.timeline().await?);
        let latest = self.store.snapshot().revision();
        let chain = archive.newest_chain().await?.filter(|chain| self.store.watch(b"", chain.revision()).is_ok());
        let revision = chain.as_ref().map_or(latest, Chain::revision);
        self.status.set_has_base(chain.is_some());
        let collector = Collector {
            store: self.store,
            source: self.source,
            clock,
            archive: &archive,
            cursor: self.store.watch(b"", revision)?,
            revision,
            previous: chain.and_then(|chain| Some(archive.name(chain.segments.last()?))).unwrap_or_default(),
        };
        let (output, collected) = mpsc::channel(1);
        let (progress, uploaded) = watch::channel(Uploaded { revision, bytes: 0 });
        let uploading = self.upload(&archive, collected, progress);
        tokio::try_join!(uploading, self.keep_bases(&archive, uploaded), collector.run(output)).map(drop)
    }

    async fn timeline(&self) -> Result<String> {
        let deadline = Instant::now() + STORE_LIMIT;
        let stored = || self.store.snapshot().cluster_metadata().record::<BackupTimeline>();
        self.store.read(ReadLevel::Linearizable, deadline).await?;
        if stored().is_none() {
            self.store.propose(vec![BackupTimeline(rand::random()).command()], deadline).await?;
        }
        Ok(format!("{}.{}", name::plain(&self.source.cluster), stored().context("the timeline was not stored")?))
    }

    async fn upload(
        &self,
        archive: &Archive,
        mut collected: mpsc::Receiver<Collected>,
        progress: watch::Sender<Uploaded>,
    ) -> Result<()> {
        while let Some(Collected { segment, complete_us }) = collected.recv().await {
            if let Some((stored, file)) = segment {
                archive.segment_target.put_bytes(&archive.name(&stored), file).await?;
                progress.send_modify(|uploaded| {
                    uploaded.revision = stored.revision;
                    uploaded.bytes += budget::size([&stored]);
                });
            }
            self.status.set_complete(complete_us);
        }
        Ok(())
    }

    /// Writes a base backup whenever the newest one does not lead to the uploaded changes, or its chain is full.
    async fn keep_bases(&self, archive: &Archive, mut uploaded: watch::Receiver<Uploaded>) -> Result<()> {
        let mut budget = self.prune(archive).await?;
        loop {
            let before = *uploaded.borrow_and_update();
            let chain = archive.newest_chain().await?.filter(|chain| chain.revision() >= before.revision);
            self.status.set_has_base(chain.is_some());
            let room = chain.map_or(0, |chain| budget.room_in(&chain, name::now_s()));
            if room == 0 {
                self.write_base(archive).await?;
                self.status.set_has_base(true);
                budget = self.prune(archive).await?;
            }
            let checked = Instant::now();
            let is_due = |now: &Uploaded| now.bytes > before.bytes + room || checked.elapsed() >= CHECK_PERIOD;
            if uploaded.wait_for(is_due).await.is_err() {
                return Ok(());
            }
        }
    }

    async fn write_base(&self, archive: &Archive) -> Result<()> {
        let snapshot = self.store.snapshot();
        // Rounded up: it must contain no change from after its time.
        let taken_s = now_us().unsigned_abs().div_ceil(1_000_000);
        let name = BackupName::new(&archive.timeline, taken_s, snapshot.revision());
        let source = self.source.clone();
        let passphrase = self.passphrase.to_vec();
        let begin = move || source.backup(snapshot, taken_s, &passphrase);
        let summary = full::write(&archive.base_target, &name, begin).await?;
        tracing::info!(%name, bytes = summary.bytes, "wrote the base of the continuous backup");
        Ok(())
    }

    /// Removes expired files, and returns the budget. A target that forbids deletions must not stop the backup.
    async fn prune(&self, archive: &Archive) -> Result<Budget> {
        let bases = archive.bases().await?;
        let segments = archive.segments(0).await?;
        let used = budget::size(&segments) + bases.iter().map(|base| base.bytes).sum::<u64>();
        let share = self.target.free_bytes().await.map_or(u64::MAX, |free| free.saturating_add(used) / DISK_SHARE);
        let budget = Budget { bytes: self.bytes_max.min(share), age_s: self.keep_for.as_secs() };
        let (expired, kept) = bases.split_at(budget.expired(&bases, &segments, name::now_s()));
        let Some(oldest) = kept.first() else { return Ok(budget) };
        let stale: Vec<String> = segments.iter().filter(|it| it.is_before(oldest)).map(|it| archive.name(it)).collect();
        let removing = async {
            // First, so that an interruption leaves no base backup with a gap behind it.
            for base in expired {
                archive.base_target.remove(&base.name).await?;
            }
            let remove = |name: String| async move { archive.segment_target.remove(&name).await };
            stream::iter(stale).map(remove).buffer_unordered(PARALLEL_REQUESTS).try_collect::<()>().await?;
            archive.base_target.remove_abandoned().await?;
            archive.segment_target.remove_abandoned().await
        };
        if let Err(error) = removing.await {
            tracing::error!("expired files of the continuous backup were not removed: {error:#}");
        }
        Ok(budget)
    }
}
