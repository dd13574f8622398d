//! The environment of a member: disk, network, clock and randomness, which the simulator replaces.
//!
//! In production a member uses `raft/log` and connections with TLS. In the simulator it uses an
//! [`Environment`] and seeded randomness, and everything above is the code that ships.

use std::io;
use std::path::Path;
use std::sync::Arc;

use raft_log::{LastApplied, RecoveredLog};
use raft_state::{Keyring, SequencedCommand, Snapshot, State};
use tonic::Status;
use tonic::body::Body;

use crate::environment::exit::Exit;

pub(crate) mod exit;
pub(crate) mod faults;
pub(crate) mod log_writer;
pub(crate) mod simulation;
pub(crate) mod state_storage;
pub(crate) mod threads;
mod voters;

pub use faults::Faults;
pub use futures::future::BoxFuture;
pub use log_writer::{Done, LogWriter, Records};
pub use simulation::{simulate, slow_blocking_work};
pub use state_storage::StateStorage;
pub use voters::{Voters, applied_voters, logged_voters};

/// A request of the peer protocol.
pub type PeerRequest = http::Request<Body>;

/// A response of the peer protocol.
pub type PeerResponse = http::Response<Body>;

/// Answers requests on a peer port.
pub type PeerHandler = Arc<dyn Fn(PeerRequest) -> BoxFuture<'static, PeerResponse> + Send + Sync>;

/// A simulated disk and network for one member.
pub trait Environment: Send + Sync {
    /// Opens log and state. The data directory on the real disk holds only small files beside them,
    /// and the empty directories `log` and `state`. Removing or renaming one of those discards what
    /// it stands for.
    ///
    /// # Errors
    /// When they cannot be decoded.
    fn open(&self, keyring: Arc<dyn Keyring>) -> io::Result<OpenedStorage>;

    /// Verifies a checkpoint, and durably makes it the state that the next [`Environment::open`]
    /// finds. `None` stands for an empty state.
    ///
    /// # Errors
    /// When the checkpoint is damaged.
    fn replace_state(
        &self,
        checkpoint: Option<&Path>,
        keyring: Arc<dyn Keyring>,
    ) -> Result<(), raft_log::Error>;

    /// Opens the peer port, until this process ends.
    fn listen(&self, handler: PeerHandler);

    /// Sends a request to the member that listens at an address. Requests of one lane share a
    /// connection.
    fn call(
        &self,
        address: &str,
        lane: usize,
        request: PeerRequest,
    ) -> BoxFuture<'static, Result<PeerResponse, Status>>;

    /// Whether the machine at an address refuses connections, because no process listens there.
    fn is_refused(&self, address: &str) -> BoxFuture<'static, bool>;

    /// Called after an entry was applied.
    fn applied(&self, entry: AppliedEntry<'_>);
}

/// Log and state of a member, opened.
pub struct OpenedStorage {
    pub log: Box<dyn LogWriter>,
    /// What the log contained.
    pub recovered: RecoveredLog,
    /// A damaged state does not hide a sound log.
    pub state: Result<LoadedState, raft_log::Error>,
}

/// The files of a state, the state that was loaded from them, and the log position up to which it
/// was applied.
pub type LoadedState = (Arc<dyn StateStorage>, State, LastApplied);

/// An applied entry, and the state after it.
pub struct AppliedEntry<'a> {
    /// Log index, from 1.
    pub index: u64,
    /// Term and id of the leader that wrote the entry.
    pub leader: (u64, u64),
    /// The entry's commands and their results; `None` when the state came from a snapshot, or was
    /// loaded at the start.
    pub entry: Option<(&'a [SequencedCommand], &'a raft_state::ApplyResult)>,
    pub after: &'a Snapshot,
}

/// What tests replace, and what a caller observes of a start.
#[derive(Clone, Default)]
pub struct Hooks {
    /// Links that can be cut, and disks that can fail.
    pub faults: Option<Arc<Faults>>,
    /// A simulated disk and network. The member then runs on the runtime that starts it, and starts
    /// no threads.
    pub environment: Option<Arc<dyn Environment>>,
    /// Called instead of ending the process.
    pub exit: Exit,
    /// While the member waits for an id or a state: why its data directory is not usable.
    pub lacks_data: tokio::sync::watch::Sender<Option<String>>,
}
