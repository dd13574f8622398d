//! The data folder of a member: opens its log, its state and its identity.

use std::io;
use std::sync::Arc;

use raft_log::{Identity, StateStore};

use crate::certificates::revocations::Revocations;
use crate::config::NodeConfig;
use crate::environment::simulation::run_blocking;
use crate::environment::{Hooks, OpenedStorage};
use crate::fence::{self, Fence};
use crate::log::disk::LogDisk;
use crate::log::pending_writes::PendingWrites;
use crate::log::storage::LogStorage;
use crate::members::{join, removal_check};
use crate::metrics::Metrics;
use crate::peer::connections::Peers;
use crate::peer::snapshot_transfer::SnapshotReceiver;
use crate::repair::rebuild::{self, OpenError};
use crate::repair::rollback;
use crate::state::hash_history::HashHistory;
use crate::state::machine::{self, ApplyListeners, OpenedState};
use crate::state::pending_proposals::PendingProposals;
use crate::state::removed_ids::RemovedIds;

/// Parts of a member that exist before its data folder is opened.
pub(crate) struct SharedParts {
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) pending_writes: Arc<PendingWrites>,
    pub(crate) pending: Arc<PendingProposals>,
    pub(crate) removed_ids: RemovedIds,
    pub(crate) revocations: Revocations,
    pub(crate) hash_history: Arc<HashHistory>,
    pub(crate) hooks: Hooks,
}

/// An opened data folder.
pub(crate) struct OpenedData {
    /// `None` where the disk is simulated.
    pub(crate) lock: Option<raft_log::DataFolder>,
    pub(crate) identity: Identity,
    pub(crate) log_is_empty: bool,
    pub(crate) log: LogStorage,
    pub(crate) state: OpenedState,
    /// The database of the state; `None` where the disk is simulated.
    pub(crate) database: Option<Arc<StateStore>>,
    pub(crate) snapshot_receiver: SnapshotReceiver,
}

impl OpenedData {
    /// Asks the other members whether this folder went back in time. If so, it is closed.
    pub(crate) async fn check_rollback(
        self,
        config: &NodeConfig,
        peers: impl FnOnce(&Identity) -> Peers,
    ) -> Result<Self, OpenError> {
        if !join::is_settled(&self.identity, config, self.log_is_empty) {
            return Ok(self);
        }
        let configured = removal_check::configured_peers(config);
        let members = self.state.machine.members().into_iter();
        let others = removal_check::others(members, &configured, self.identity.member);
        let last = self.log.disk().range().1.max(self.state.machine.applied());
        match rollback::check(&peers(&self.identity), last.map_or(0, |id| id.index + 1), &others).await {
            None => Ok(self),
            Some(why) => {
                self.close().await?;
                Err(OpenError::Fenced(why))
            }
        }
    }

    /// Closes the folder, and releases its lock.
    async fn close(self) -> io::Result<()> {
        run_blocking(move || {
            let Self { lock, log, state, database, snapshot_receiver, .. } = self;
            let OpenedState { machine, storage, reader, thread, .. } = state;
            drop((log, database, snapshot_receiver, machine, storage, reader));
            if thread.is_some_and(|applier| applier.join().is_err()) {
                tracing::error!("the thread that applies the log panicked");
            }
            drop(lock);
            Ok(())
        })
        .await
    }
}

/// Opens a data folder, and reads all of its state.
pub(crate) async fn open(config: &NodeConfig, shared: &SharedParts) -> Result<OpenedData, OpenError> {
    let config = config.clone();
    let (id, folder, keyring) = (config.id, config.data_dir.clone(), config.keyring.clone());
    let (metrics, pending_writes) = (shared.metrics.clone(), shared.pending_writes.clone());
    let Hooks { faults, environment, exit } = shared.hooks.clone();
    let skips = faults.clone();
    let listeners = ApplyListeners {
        metrics: metrics.clone(),
        pending: shared.pending.clone(),
        removed_ids: shared.removed_ids.clone(),
        revocations: shared.revocations.clone(),
        hash_history: shared.hash_history.clone(),
        fence: Fence::new(&folder, exit),
        environment: environment.clone(),
        is_skipped: Box::new(move |command| skips.as_ref().is_some_and(|faults| faults.is_skipped(id, command))),
    };
    let work = move || {
        let lock = if environment.is_some() { None } else { Some(raft_log::DataFolder::lock(&folder)?) };
        if let Some(why) = fence::reason(&folder)? {
            return Err(OpenError::Fenced(why));
        }
        let (disk, database, loaded): (_, _, machine::Loaded) = match environment {
            Some(environment) => {
                let OpenedStorage { log, recovered, storage, state, applied } = environment.open(keyring.clone())?;
                (LogDisk::new(log, recovered)?, None, (storage, state, applied))
            }
            None => {
                let before_write = move || faults.iter().for_each(|faults| faults.wait_for_disk(id));
                let (disk, loaded) = std::thread::scope(|scope| {
                    let log = scope.spawn(|| LogDisk::open(&folder.join("log"), before_write));
                    let loaded = machine::load(&folder, keyring.clone());
                    (log.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)), loaded)
                });
                let (disk, (database, state, applied)) = (disk?, loaded?);
                (disk, Some(database.clone()), (database, state, applied))
            }
        };
        let has_entries = disk.range().1.is_some();
        let state = machine::open(&folder, loaded, &disk, keyring.clone(), listeners)?;
        rebuild::check_log_and_state(&disk, state.machine.applied())?;
        let log = LogStorage::new(disk, pending_writes, metrics.clone());
        // A restored cluster begins with a state and no log.
        let log_is_empty = !has_entries && state.machine.applied().is_none();
        let identity = join::load_identity(&folder, &config, log_is_empty)?;
        let snapshot_receiver =
            SnapshotReceiver::new(folder.join("incoming"), state.storage.clone(), keyring, metrics)?;
        Ok(OpenedData { lock, identity, log_is_empty, log, state, database, snapshot_receiver })
    };
    run_blocking(move || Ok(work())).await?
}
