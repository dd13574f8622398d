//! The end of a member: its threads end, and it releases its data directory.

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use crate::environment::threads::raft_thread::RaftThread;
use crate::peer::connections::Peers;
use crate::storage::state::reader::StateReader;

/// The threads of a running member.
pub(crate) struct MemberThreads {
    pub(crate) raft: RaftThread,
    pub(crate) resources: HeldResources,
}

/// What must be closed explicitly: tasks that are stopped on the way would keep the disk open
/// otherwise.
pub(crate) struct HeldResources {
    pub(crate) reader: Arc<StateReader>,
    /// The thread that applies the log.
    pub(crate) applier: Option<JoinHandle<()>>,
    pub(crate) peers: Arc<Peers>,
    /// The lock of the data directory; `None` where the disk is simulated.
    pub(crate) lock: Option<raft_log::DataDirectory>,
}

impl MemberThreads {
    /// Stops the threads, waits for what they are doing, and releases the data directory. Blocks,
    /// so it must not run on a thread of an async runtime.
    pub(crate) fn stop(self, timeout: Duration) {
        let HeldResources { reader, applier, peers, lock } = self.resources;
        self.raft.stop(timeout);
        peers.close();
        reader.close();
        if applier.is_some_and(|applier| applier.join().is_err()) {
            tracing::error!("the thread that applies the log panicked");
        }
        drop(lock);
    }

    /// Stops the threads without waiting for them.
    pub(crate) fn abandon(self) {
        self.resources.peers.close();
        self.resources.reader.close();
    }
}
