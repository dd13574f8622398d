//! The repair of the state's files while the member runs. It keeps its id, its vote and its
//! leadership, and serves from memory meanwhile.
//!
//! A repair takes a checkpoint from the first source that has one, and replays the log onto it:
//! 1. an empty state, if the log has every entry;
//! 2. a whole state of another member;
//! 3. a salvage of this member's own memory and disk. It may lack old versions and history, and
//!    then the search for a whole state goes on. Once every voter lacks some, replicated commands
//!    raise the floors above them, so that all replicas stay equal.

use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use planted_bugs::planted;
use raft_log::{Loss, Salvage};
use raft_state::store::Store;
use raft_state::{Command, Feature, HistoryCommand};
use tokio::time::{Instant, sleep, timeout};

use crate::election::timeouts::CALL_TIMEOUT;
use crate::environment::simulation::run_blocking;
use crate::node::context::Context;
use crate::node::metrics::increment;
use crate::peer::snapshot_transfer::make_empty;
use crate::peer::state_transfer::Wanted;
use crate::raft::types::position;
use crate::repair::damage::DamageReporter;
use crate::repair::search::search;
use crate::repair::workspace::Workspace;
use crate::storage::log::disk::LogDisk;
use crate::storage::state::applier::{Replay, StateFiles};
use crate::storage::state::machine::ApplierHandle;

/// The pause after an attempt doubles between these two. The member serves meanwhile, and an attempt
/// may read a whole state.
const PAUSE_MIN: Duration = Duration::from_millis(200);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Interval between log messages that the state is not repaired yet.
const REMIND_EVERY: Duration = Duration::from_secs(60);

/// How long this member may take to reach the position of another's state. Without a leader it
/// never does.
const REACH_TIMEOUT: Duration = Duration::from_secs(30);

/// The log is checked in pieces of this size.
const SCAN_BYTES: u64 = 4 << 20;

/// The parts of a member that a repair of its state works on.
pub(crate) struct Repaired {
    pub(crate) files: StateFiles,
    pub(crate) applier: ApplierHandle,
    pub(crate) log: Arc<LogDisk>,
    /// For damage after which this member must leave.
    pub(crate) damage: DamageReporter,
}

enum Failure {
    /// This member must leave.
    DamagedLog(io::Error),
    /// A later attempt may succeed.
    Other(io::Error),
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self::Other(error)
    }
}

pub(crate) struct StateRepair {
    context: Context,
    parts: Repaired,
    /// This member itself, through which it raises the floors.
    store: Weak<dyn Store>,
    workspace: Workspace,
    /// Set when the whole log has not led to the state in memory.
    distrusts_log: bool,
    /// Set while the files have another state than the memory. The consistency check judges by the
    /// memory, so that is the only source then.
    distrusts_files: bool,
}

impl StateRepair {
    pub(crate) fn start(context: &Context, parts: Repaired, store: Weak<dyn Store>) {
        let workspace = Workspace::of(&context.config);
        let context = context.clone();
        parts.files.health.set_has_repairer();
        let repair =
            Self { context, parts, store, workspace, distrusts_log: false, distrusts_files: false };
        tokio::spawn(repair.run());
    }

    async fn run(mut self) {
        let StateFiles { health, storage, .. } = self.parts.files.clone();
        let mut condition = health.subscribe();
        let mut pause = PAUSE_MIN;
        let mut reminded: Option<Instant> = None;
        loop {
            if let Err(error) = self.workspace.clear().await {
                tracing::warn!("removing the files of a repair: {error}");
            }
            let now = condition.borrow_and_update().clone();
            let is_sound = now.damage.is_none() && !now.is_behind && storage.loss().is_none();
            self.context.metrics.state_damaged.store(u64::from(!is_sound), Ordering::Relaxed);
            if is_sound {
                pause = PAUSE_MIN;
                reminded = None;
                // The sender lives in `health`.
                let _ = condition.changed().await;
                continue;
            }

            let may_repair = self.context.peers.headers.levels.allow(Feature::STATE_REPAIR);
            if let Some(why) = now.damage.filter(|_| !may_repair || planted!(StateDamageFences)) {
                return self.parts.damage.report(why);
            }

            health.set_repairing(true);
            let attempt = self.attempt().await;
            health.set_repairing(false);
            if let Err(Failure::DamagedLog(error)) = &attempt {
                return self.parts.damage.report(error.to_string());
            }
            if let Err(Failure::Other(error)) = attempt
                && reminded.is_none_or(|at| at.elapsed() > REMIND_EVERY)
            {
                tracing::error!(
                    "the state is not repaired yet, and this member keeps running: {error}"
                );
                reminded = Some(Instant::now());
            }
            sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    async fn attempt(&mut self) -> Result<(), Failure> {
        let StateFiles { health, storage, .. } = self.parts.files.clone();
        if self.distrusts_files {
            return self.salvage().await;
        }
        let entries_min = position(*self.parts.log.purged().borrow()).entries;
        // The log rebuilds the compacted versions too, so it takes room for all of the present state.
        if entries_min == 0 && !self.distrusts_log && self.workspace.prepare_copy().await.is_ok() {
            let path = self.workspace.checkpoint();
            run_blocking(move || Ok(storage.write_empty(&path)?)).await?;
            let adopted = self.adopt("the log").await;
            self.distrusts_log = self.distrusts_files;
            return adopted;
        }

        let membership = self.context.raft.metrics().borrow_watched().membership_config.clone();
        let wanted = Wanted { entries_min, accepts_loss: false, accepts_unchecked: false };
        let found = search(&self.context.peers, &membership, wanted, &self.workspace, None).await;
        let (have_all_voters_loss, obstacle) = match found {
            Ok(_) => match self.adopt("another member").await {
                Err(Failure::Other(error)) => (false, format!("another member's state: {error}")),
                adopted => return adopted,
            },
            Err(answers) => (answers.have_all_voters_loss(), answers.to_string()),
        };

        if health.is_damaged() || health.is_behind() {
            self.salvage().await?;
        }
        match storage.loss() {
            loss if loss.is_none() => Ok(()),
            loss if have_all_voters_loss => Ok(self.raise_floors(loss).await?),
            _ => Err(io::Error::other(format!("it lacks old versions or history, and {obstacle}"))
                .into()),
        }
    }

    async fn salvage(&mut self) -> Result<(), Failure> {
        let room_bytes = self.workspace.prepare_salvage().await?;
        let (image, applied, is_disk_current) =
            self.parts.applier.run(|applier| Ok(applier.image())).await?;
        let storage = self.parts.files.storage.clone();
        let keyring = self.context.config.keyring.clone();
        let path = self.workspace.checkpoint();
        let may_read_disk = !self.distrusts_files;
        run_blocking(move || {
            let salvage = |from| storage.salvage(from, keyring.clone(), &path, room_bytes);
            if is_disk_current {
                return Ok(salvage(Salvage::MemoryAndDisk(&image, &applied))?);
            }
            // The past ends where the disk does, so the disk's own live data must lead on from
            // there.
            match may_read_disk.then(|| salvage(Salvage::Disk)) {
                Some(Err(error)) if !error.is_damage() => Err(error.into()),
                Some(Ok(())) => Ok(()),
                _ => {
                    make_empty(&path)?;
                    Ok(salvage(Salvage::Memory(&image, &applied))?)
                }
            }
        })
        .await?;
        self.adopt("its own memory and readable data").await
    }

    /// Verifies the checkpoint in the workspace, makes it the state's files, and replays the log.
    async fn adopt(&mut self, source: &str) -> Result<(), Failure> {
        let Repaired { files, applier, log, .. } = &self.parts;
        let path = self.workspace.checkpoint();
        let verify = {
            let storage = files.storage.clone();
            let keyring = self.context.config.keyring.clone();
            let path = path.clone();
            move || Ok(storage.verify_checkpoint(&path, keyring)?)
        };
        let base = run_blocking(verify).await?;

        let entries = base.applied().index;
        let mut applied = self.context.applied.clone();
        // `begin_repair` refuses a state that is still ahead.
        drop(timeout(REACH_TIMEOUT, applied.wait_for(|now| now.index + 1 >= entries)).await);
        self.check_log(entries).await?;
        let disk = log.clone();
        applier.run(move |applier| applier.begin_repair(&path, base, &disk)).await?;

        loop {
            let disk = log.clone();
            match applier.run(move |applier| applier.replay(&disk)).await? {
                Replay::Unfinished => {}
                Replay::Complete => break,
                Replay::Differs => {
                    self.distrusts_files = true;
                    let text = format!("the state from {source} differs from the one in memory");
                    return Err(io::Error::other(text).into());
                }
            }
        }
        self.distrusts_files = false;
        increment(&self.context.metrics.state_repairs);
        tracing::warn!("the state is repaired, from {source}");
        Ok(())
    }

    /// Checks the log after so many entries, before the files are given up for them.
    async fn check_log(&self, entries: u64) -> Result<(), Failure> {
        let mut next = Some(entries + 1);
        while let Some(from) = next {
            let log = self.parts.log.clone();
            next = match run_blocking(move || Ok(log.scan(from, SCAN_BYTES)?)).await {
                Err(error) if raft_log::Error::is_damage_in(&error) => {
                    return Err(Failure::DamagedLog(error));
                }
                scanned => scanned?.1,
            };
        }
        Ok(())
    }

    /// Drops on all members what this one has lost.
    async fn raise_floors(&self, loss: Loss) -> io::Result<()> {
        let store =
            self.store.upgrade().ok_or_else(|| io::Error::other("the member has stopped"))?;
        let propose = async |command| {
            let deadline = (Instant::now() + CALL_TIMEOUT).into_std();
            store.propose(vec![command], deadline).await.map_err(io::Error::other)
        };

        if let Some(revision) = loss.versions {
            let is_reached = revision <= store.snapshot().revision();
            propose(if is_reached {
                Command::Compact { revision }
            } else {
                Command::BumpRevision { by: 1 }
            })
            .await?;
            tracing::error!(
                "no voter has all versions before revision {revision}: they are dropped, as by a compaction"
            );
        }
        if let Some((through, time_ms)) = loss.history {
            propose(Command::History(HistoryCommand::Prune { through, time_ms })).await?;
            tracing::error!(
                "no voter has all history of objects up to revision {through}: it is dropped"
            );
        }
        Ok(())
    }
}
