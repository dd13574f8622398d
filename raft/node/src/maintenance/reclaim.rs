//! Reclaiming: frees the space of compacted versions and expired history, when the disk is short or
//! a client asks. Otherwise RocksDB does so in the course of later writes.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use raft_log::StateStore;
use raft_state::Revision;
use tokio::sync::{mpsc, oneshot};

use crate::environment::simulation::run_blocking;
use crate::maintenance::disk_space::{DiskSpace, FreeSpace, free_bytes};
use crate::node::context::Context;
use crate::storage::state::applier::StateFiles;

/// Interval between checks of a short disk, as that of an idle member's checks of its free space.
const CHECK_EVERY: Duration = Duration::from_secs(2);

/// A client's request, with the way back for its result.
pub(crate) type ReclaimRequest = oneshot::Sender<io::Result<()>>;

pub(crate) struct Reclaimer {
    pub(crate) context: Context,
    pub(crate) state: Arc<StateStore>,
    pub(crate) files: StateFiles,
    pub(crate) disk_space: Arc<DiskSpace>,
}

impl Reclaimer {
    /// Runs for as long as the member does.
    pub(crate) async fn run(self, mut requests: mpsc::UnboundedReceiver<ReclaimRequest>) {
        // The floors below which all is reclaimed.
        let mut reclaimed = None;
        let mut has_warned = false;
        loop {
            match tokio::time::timeout(CHECK_EVERY, requests.recv()).await {
                Ok(None) => return,
                Ok(Some(caller)) => drop(caller.send(self.reclaim(None).await.map(drop))),
                Err(_) if self.disk_space.free() == FreeSpace::Enough => has_warned = false,
                Err(_) => match self.reclaim(reclaimed).await {
                    Ok(floors) => reclaimed = Some(floors),
                    Err(error) if !std::mem::replace(&mut has_warned, true) => {
                        tracing::warn!("freeing the space of deleted data: {error}");
                    }
                    Err(_) => {}
                },
            }
        }
    }

    /// Reclaims what is below the floors, unless they are still `reclaimed`, and returns them.
    async fn reclaim(
        &self,
        reclaimed: Option<(Revision, Revision)>,
    ) -> io::Result<(Revision, Revision)> {
        let StateFiles { checkpoints, health, .. } = self.files.clone();
        if health.is_damaged() || health.is_behind() {
            return Err(io::Error::other("the state is damaged, and not repaired yet"));
        }
        let state = self.state.clone();
        let directory = self.context.config.data_dir.clone();
        let live_bytes = self.context.applied.borrow().size_bytes;
        run_blocking(move || {
            let floors = state.floors()?;
            if reclaimed == Some(floors) {
                return Ok(floors);
            }
            // Its links keep the old files. The next one is made when a member needs it.
            checkpoints.discard();
            let needed = state.reclaim_needs_bytes(live_bytes)?;
            if free_bytes(&directory).is_some_and(|free| free < needed) {
                let text = format!("it needs {} MiB of free space", needed.div_ceil(1 << 20));
                return Err(io::Error::new(io::ErrorKind::StorageFull, text));
            }
            state.reclaim().inspect_err(|error| health.failed("reclaiming space", error))?;
            Ok(floors)
        })
        .await
    }
}
