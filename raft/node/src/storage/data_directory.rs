//! The data directory of a member: opens its log, its state and its identity.

use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use raft_log::{HeldFiles, Identity, StateStore, VerifiedCheckpoint};
use raft_membership::Position;

use crate::config::NodeConfig;
use crate::environment::simulation::{RandomSource, run_blocking};
use crate::environment::{Hooks, LoadedState, OpenedStorage};
use crate::members::recover::latest_membership;
use crate::node::metrics::Metrics;
use crate::peer::certificates::revocations::Revocations;
use crate::peer::snapshot_transfer::SnapshotReceiver;
use crate::raft::types::{Vote, position};
use crate::repair::fence;
use crate::repair::rebuild::{self, OpenError};
use crate::repair::stateless::Stateless;
use crate::storage::log::disk::LogDisk;
use crate::storage::log::pending_writes::PendingWrites;
use crate::storage::log::storage::LogStorage;
use crate::storage::state::applied::decode_applied;
use crate::storage::state::applier::ApplyListeners;
use crate::storage::state::checkpoint::Checkpoints;
use crate::storage::state::hash_history::HashHistory;
use crate::storage::state::machine::{self, OpenedState, StateMachine};
use crate::storage::state::pending_proposals::PendingProposals;
use crate::storage::state::removed_ids::RemovedIds;

/// Parts of a member that exist before its data directory is opened.
pub(crate) struct SharedParts {
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) pending_writes: Arc<PendingWrites>,
    pub(crate) pending: Arc<PendingProposals>,
    pub(crate) removed_ids: RemovedIds,
    pub(crate) revocations: Revocations,
    pub(crate) hash_history: Arc<HashHistory>,
    pub(crate) hooks: Hooks,
    /// The state that a repair has just loaded and moved in. The others may be waiting for this
    /// member, so it is not read again.
    pub(crate) regained: Mutex<Option<VerifiedCheckpoint>>,
}

/// An opened data directory.
pub(crate) struct OpenedData {
    /// `None` where the disk is simulated.
    pub(crate) lock: Option<raft_log::DataDirectory>,
    pub(crate) identity: Identity,
    pub(crate) log: LogStorage,
    pub(crate) state: OpenedState,
    /// The database of the state; `None` where the disk is simulated.
    pub(crate) database: Option<Arc<StateStore>>,
    pub(crate) snapshot_receiver: SnapshotReceiver,
}

impl OpenedData {
    /// The end of the log when it was opened. The state is ahead after a restore, or an interrupted
    /// snapshot.
    pub(crate) fn last(&self) -> Position {
        position(self.log.disk().last_at_open().max(self.state.machine.applied()))
    }

    /// Stores the member id, before its first use. A blank vote goes first: an id without a vote
    /// shows that the log was deleted.
    pub(crate) async fn store_id(&mut self, directory: &Path, id: u64) -> io::Result<()> {
        if self.log.disk().vote().is_none() {
            self.log.disk().save_vote(Vote::new(0, id)).await?;
        }
        if self.identity.member == id {
            return Ok(());
        }

        self.identity.member = id;
        let directory = directory.to_owned();
        let identity = self.identity.clone();
        run_blocking(move || Ok(identity.write(&directory)?)).await
    }

    /// Closes the directory, and releases its lock.
    pub(crate) async fn close(self) -> io::Result<()> {
        run_blocking(move || {
            let Self { lock, log, state, database, snapshot_receiver, .. } = self;
            let OpenedState { machine, reader, thread, .. } = state;
            drop((log, database, snapshot_receiver, machine, reader));
            if thread.is_some_and(|applier| applier.join().is_err()) {
                tracing::error!("the thread that applies the log panicked");
            }
            drop(lock);
            Ok(())
        })
        .await
    }
}

/// Opens a data directory, and reads all of its state.
pub(crate) async fn open(
    config: &NodeConfig,
    shared: &SharedParts,
) -> Result<OpenedData, OpenError> {
    let config = config.clone();
    let id = config.id;
    let directory = config.data_dir.clone();
    let keyring = config.keyring.clone();
    let metrics = shared.metrics.clone();
    let pending_writes = shared.pending_writes.clone();
    let regained = shared.regained.lock().take();
    let Hooks { faults, environment, .. } = shared.hooks.clone();

    let apply_faults = faults.clone();
    let listeners = ApplyListeners {
        metrics: metrics.clone(),
        pending: shared.pending.clone(),
        removed_ids: shared.removed_ids.clone(),
        revocations: shared.revocations.clone(),
        hash_history: shared.hash_history.clone(),
        environment: environment.clone(),
        is_skipped: Box::new(move |command| {
            apply_faults.as_ref().is_some_and(|faults| faults.is_skipped(id, command))
        }),
    };

    let work = move || {
        let lock = if environment.is_some() {
            None
        } else {
            Some(raft_log::DataDirectory::lock(&directory)?)
        };
        if let Some(why) = fence::reason(&directory)? {
            return Err(OpenError::Fenced(why));
        }

        let held = environment.is_none().then(|| HeldFiles::hold(&directory));
        let Databases { disk, database, loaded } = match environment {
            Some(environment) => {
                let OpenedStorage { log, recovered, state } = environment.open(keyring.clone())?;
                Databases { disk: LogDisk::new(log, recovered)?, database: None, loaded: state }
            }
            None => Databases::open(&directory, keyring.clone(), regained, move || {
                if let Some(faults) = &faults {
                    faults.wait_for_disk(id);
                }
            })?,
        };

        let loaded = loaded.map_err(io::Error::from).and_then(|loaded| {
            rebuild::check_log_reaches_state(&disk, decode_applied(&loaded.2)?.last_log_id)?;
            let snapshots = directory.join("snapshots");
            let checkpoints =
                Checkpoints::open(&snapshots, loaded.0.clone(), disk.purged(), metrics.clone())?;
            Ok((loaded, checkpoints))
        });
        let (loaded, checkpoints) = match loaded {
            Ok(opened) => opened,
            Err(error) if raft_log::Error::is_damage_in(&error) => {
                drop((database, held));
                return Err(match Stateless::of(&config, lock, disk, &error)? {
                    Some(stateless) => OpenError::Stateless(Box::new(stateless)),
                    None => OpenError::Fenced(error.to_string()),
                });
            }
            Err(error) => return Err(error.into()),
        };
        rebuild::check_vote(&disk, decode_applied(&loaded.2)?.last_log_id)?;
        if let Some(held) = held {
            held.release();
        }
        let state =
            machine::open(&directory, loaded, checkpoints, &disk, keyring.clone(), listeners)?;

        let log = LogStorage::new(disk, pending_writes, metrics.clone());
        let identity = load_identity(&directory, &config, &log.disk(), &state.machine)?;
        let snapshot_receiver = SnapshotReceiver::new(
            directory.join("incoming"),
            state.machine.files().storage,
            keyring,
            metrics,
        )?;
        Ok(OpenedData { lock, identity, log, state, database, snapshot_receiver })
    };
    run_blocking(move || Ok(work())).await?
}

/// The log, and the state or the reason why it cannot be loaded.
struct Databases {
    disk: LogDisk,
    /// The database of the state; `None` where the disk is simulated.
    database: Option<Arc<StateStore>>,
    loaded: Result<LoadedState, raft_log::Error>,
}

impl Databases {
    /// Opens both at once. Blocks while all of the state is read.
    fn open(
        directory: &Path,
        keyring: Arc<dyn raft_state::Keyring>,
        regained: Option<VerifiedCheckpoint>,
        before_write: impl Fn() + Send + 'static,
    ) -> io::Result<Self> {
        let (disk, opened) = std::thread::scope(|scope| {
            let log = scope.spawn(|| LogDisk::open(&directory.join("log"), before_write));
            let root = directory.join("state");
            let opened = match regained {
                Some(verified) => StateStore::open_verified(&root, verified),
                None => StateStore::open(&root, keyring),
            };
            (log.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)), opened)
        });
        let mut database = None;
        let loaded = opened.map(|(store, state, applied)| -> LoadedState {
            (database.insert(Arc::new(store)).clone(), state, applied)
        });
        Ok(Self { disk: disk?, database, loaded })
    }
}

/// Reads the identity, and completes it: a new directory draws a birth, and a restored one gets its
/// cluster and its id. Blocks.
fn load_identity(
    directory: &Path,
    config: &NodeConfig,
    log: &LogDisk,
    machine: &StateMachine,
) -> Result<Identity, OpenError> {
    // A restored cluster begins with a state and no log.
    let last = log.last_at_open().max(machine.applied());
    let stored = Identity::read(directory)?;
    let new = || Identity { cluster: String::new(), member: 0, birth: RandomSource.id() };
    let mut identity = stored.clone().unwrap_or_else(new);
    if identity.birth == 0 && last.is_none() {
        // Its id is unused, and comes with the configuration.
        return Ok(Identity { cluster: identity.cluster, ..new() });
    }

    // A directory that has only waited for one cluster may join another.
    if identity.cluster.is_empty() || (identity.member == 0 && config.has_joined()) {
        identity.cluster.clone_from(&config.cluster_id);
    }
    if identity.member == 0
        && let Some(last) = last
    {
        if config.has_joined() {
            // The entries are another member's, and the membership check fences them.
            return Ok(identity);
        }
        // A founder that was rebuilt has a later id than the configured one.
        let logged = latest_membership(log, position(machine.applied()).entries, last.index)?;
        let membership = logged.unwrap_or_else(|| machine.membership().membership().clone());
        let namesakes = membership.nodes().filter(|(_, member)| member.name == config.name);
        identity.member = namesakes.map(|(id, _)| *id).fold(config.id, u64::max);
    }

    if stored.as_ref() != Some(&identity) {
        identity.write(directory)?;
    }
    Ok(identity)
}
