//! The simulated environment of a process: its machine's disk and files, and the network of the
//! world.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use std::{fs, io};

use raft_node::environment::{
    AppliedEntry, BoxFuture, Environment, OpenedStorage, PeerHandler, PeerRequest, PeerResponse,
    StateStorage,
};
use raft_state::{ApplyResult, Keyring, SequencedCommand, Snapshot, StateDelta};
use tokio::runtime::Handle;
use tonic::Status;

use super::crash_point::CrashPoints;
use super::disk::{Contents, SharedDisk};
use super::log_writer::LogWriter;
use super::network::Network;
use super::state_files::{AppliedState, StateFiles};
use crate::common::log_id::LogId;
use crate::common::tasks::ProcessId;

/// Leaders of one term are told apart by their id, which is below this.
const IDS: u64 = 1000;

/// The empty directory in the data directory that stands for the simulated log.
pub(super) const LOG: &str = "log";
/// The same for the simulated state.
pub(super) const STATE: &str = "state";

/// A new state of a member: it applied an entry, or loaded a whole state.
pub struct StateChange {
    /// The process.
    pub process: ProcessId,
    /// The last entry that is applied.
    pub at: LogId,
    /// The entry's commands and results; `None` for a whole state.
    pub entry: Option<(Vec<SequencedCommand>, ApplyResult)>,
    /// The new state.
    pub after: Snapshot,
}

/// State changes of all processes that the monitor has not seen yet.
pub type StateChanges = Arc<Mutex<Vec<StateChange>>>;

/// What a process gets in place of real disks and sockets.
pub struct SimulatedEnvironment {
    /// The process.
    pub process: ProcessId,
    /// Its data directory.
    pub directory: PathBuf,
    /// Its machine's disk, which holds the log.
    pub disk: SharedDisk,
    /// The files of its state.
    pub files: Arc<StateFiles>,
    /// Where it may be killed.
    pub crash_points: Arc<CrashPoints>,
    /// The network.
    pub network: Arc<Network>,
    /// Collects its state changes.
    pub changes: StateChanges,
}

/// The address of a machine's peer port.
pub fn address(id: u64) -> String {
    format!("m{id}:2380")
}

/// The machine that has this peer address.
pub fn machine_at(address: &str) -> u64 {
    address.strip_prefix('m').and_then(|rest| rest.split(':').next()?.parse().ok()).unwrap_or(0)
}

/// The outcomes and events of an entry, without what is written to the disk.
fn results(applied: &ApplyResult) -> ApplyResult {
    let (outcomes, events) = (applied.outcomes.clone(), applied.events.clone());
    ApplyResult { outcomes, events, delta: StateDelta::default() }
}

impl Environment for SimulatedEnvironment {
    fn open(&self, keyring: Arc<dyn Keyring>) -> io::Result<OpenedStorage> {
        if !self.directory.join(LOG).exists() {
            let mut disk = self.disk.lock().unwrap_or_else(PoisonError::into_inner);
            disk.was_discarded |= disk.written.last_index() > 0;
            disk.replace(Contents::default());
            fs::create_dir(self.directory.join(LOG))?;
        }
        if !self.directory.join(STATE).exists() {
            self.files.replace(AppliedState::default());
            fs::create_dir(self.directory.join(STATE))?;
        }

        self.disk.lock().unwrap_or_else(PoisonError::into_inner).verify()?;
        let recovered = self.disk.lock().unwrap_or_else(PoisonError::into_inner).recover();
        let storage: Arc<dyn StateStorage> = self.files.clone();
        let loaded = self.files.recover().load(keyring);
        let state = loaded.map(|(state, applied)| (storage, state, applied));
        let log = Box::new(LogWriter::open(self.disk.clone(), self.crash_points.clone()));
        Ok(OpenedStorage { log, recovered, state })
    }

    fn replace_state(
        &self,
        checkpoint: Option<&Path>,
        keyring: Arc<dyn Keyring>,
    ) -> Result<(), raft_log::Error> {
        self.files.replace_closed(checkpoint, keyring)
    }

    fn listen(&self, port: PeerHandler) {
        self.network.listen(self.process, port, Handle::current());
    }

    fn call(
        &self,
        address: &str,
        lane: usize,
        call: PeerRequest,
    ) -> BoxFuture<'static, Result<PeerResponse, Status>> {
        self.network.call(self.process, machine_at(address), lane, call)
    }

    fn is_refused(&self, address: &str) -> BoxFuture<'static, bool> {
        let (refused, took_us) = self.network.is_refused(self.process.0, machine_at(address));
        Box::pin(async move {
            tokio::time::sleep(Duration::from_micros(took_us)).await;
            refused
        })
    }

    fn applied(&self, passed: AppliedEntry<'_>) {
        let (term, leader) = passed.leader;
        let at = LogId { term: term * IDS + leader, index: passed.index };
        let entry = passed.entry.map(|(commands, applied)| (commands.to_vec(), results(applied)));
        let change = StateChange { process: self.process, at, entry, after: passed.after.clone() };
        self.changes.lock().unwrap_or_else(PoisonError::into_inner).push(change);
    }
}
