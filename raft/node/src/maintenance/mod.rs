//! Background upkeep: consistency of the replicas, room on the disk, the length of the log and of
//! the history.

use std::sync::{Arc, Weak};

use raft_state::store::Store;
use tokio::sync::mpsc;

use crate::environment::faults::Faults;
use crate::maintenance::consistency_check::{ConsistencyChecker, HashResponder};
use crate::maintenance::disk_space::DiskSpace;
use crate::maintenance::reclaim::{ReclaimRequest, Reclaimer};
use crate::maintenance::scrub::Scrubber;
use crate::node::context::Context;
use crate::repair::fence::Fence;
use crate::storage::log::retention::LogRetention;
use crate::storage::log::size::LogSize;
use crate::storage::log::storage::CacheTrimmer;
use crate::storage::state::applier::StateFiles;
use crate::storage::state::hash_history::HashHistory;

pub(crate) mod consistency_check;
pub(crate) mod disk_space;
pub(crate) mod history_compaction;
pub(crate) mod reclaim;
pub(crate) mod scrub;
pub(crate) mod snapshot_policy;
pub(crate) mod watch_progress;
pub(crate) mod write_refusal;

/// What maintenance needs in addition to the context.
pub(crate) struct Maintained {
    pub(crate) log_size: Arc<LogSize>,
    pub(crate) log_cache: CacheTrimmer,
    pub(crate) retention: LogRetention,
    pub(crate) files: StateFiles,
    pub(crate) scrubber: Scrubber,
}

/// Creates the responder to the leader's consistency checks, and starts to watch the free disk
/// space, which the responder reports.
pub(crate) fn responder(
    context: &Context,
    hash_history: Arc<HashHistory>,
    faults: Option<Arc<Faults>>,
) -> Arc<HashResponder> {
    let config = &context.config;
    let disk_space = Arc::new(DiskSpace::new(&config.data_dir, config.limits.reserve_bytes));
    let write_refusal = Arc::default();
    tokio::spawn(disk_space.clone().watch(context.clone(), faults, Arc::clone(&write_refusal)));
    Arc::new(HashResponder {
        metrics: context.metrics.clone(),
        hash_history,
        disk_space,
        write_refusal,
        applied: context.applied.clone(),
        fence: Fence::new(&config.data_dir, context.exit.clone()),
        levels: context.peers.headers.levels.clone(),
    })
}

/// Starts the upkeep of log, state and disk. `store` is this member itself, through which the
/// leader compacts the history.
pub(crate) fn start(
    context: &Context,
    maintained: Maintained,
    responder: Arc<HashResponder>,
    store: Weak<dyn Store>,
    reclaim_requests: mpsc::UnboundedReceiver<ReclaimRequest>,
) {
    let Maintained { log_size, log_cache, retention, files, scrubber } = maintained;
    let Context { config, raft, peers, reader, applied, status, .. } = context.clone();
    tokio::spawn(snapshot_policy::run(context.clone(), log_size, retention, files.health.clone()));
    tokio::spawn(watch_progress::run(reader, applied));
    tokio::spawn(log_cache.run());
    if let Some(state) = scrubber.state.clone() {
        let reclaimer = Reclaimer {
            context: context.clone(),
            state,
            files,
            disk_space: responder.disk_space.clone(),
        };
        tokio::spawn(reclaimer.run(reclaim_requests));
    }
    tokio::spawn(scrubber.run());
    let checker =
        ConsistencyChecker { raft, peers, store: store.clone(), status: status.clone(), responder };
    tokio::spawn(checker.run());
    tokio::spawn(history_compaction::run(store, status, config.compaction));
}
