//! The pruner: deletes expired and purged history from the disk, on one thread at a time.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::environment::simulation::spawn_thread;
use crate::environment::state_storage::StateStorage;
use crate::storage::state::health::StateHealth;

/// Requests that come while the thread runs share its next pass.
#[derive(Clone)]
pub(super) struct HistoryPruner {
    storage: Arc<dyn StateStorage>,
    health: StateHealth,
    work: Arc<Mutex<Work>>,
}

#[derive(Default)]
struct Work {
    is_running: bool,
    /// The next pass, and whether it is to erase.
    next: Option<bool>,
}

impl HistoryPruner {
    pub(super) fn new(storage: Arc<dyn StateStorage>, health: StateHealth) -> Self {
        Self { storage, health, work: Arc::default() }
    }

    /// Asks for a pass of [`StateStorage::prune_history`].
    pub(super) fn request(&self, erase: bool) {
        {
            let mut work = self.work.lock();
            work.next = Some(erase || work.next == Some(true));
            if std::mem::replace(&mut work.is_running, true) {
                return;
            }
        }

        let pruner = self.clone();
        if let Err(error) = spawn_thread("prune", move || pruner.run()) {
            self.work.lock().is_running = false;
            tracing::warn!("deleting expired history: {error}");
        }
    }

    fn run(&self) {
        while let Some(erase) = self.take_next() {
            if let Err(error) = self.storage.prune_history(erase) {
                self.health.failed("deleting expired history", &error);
            }
        }
    }

    fn take_next(&self) -> Option<bool> {
        let mut work = self.work.lock();
        work.is_running = work.next.is_some();
        work.next.take()
    }
}
