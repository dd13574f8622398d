//! The ids of removed members. They are never used again, and messages from one are refused.

use std::sync::Arc;

use imbl::OrdSet;
use parking_lot::RwLock;

/// The ids of removed members, as far as this member has applied the log. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct RemovedIds(Arc<RwLock<OrdSet<u64>>>);

impl RemovedIds {
    pub(crate) fn set(&self, ids: &OrdSet<u64>) {
        if *self.0.read() != *ids {
            self.0.write().clone_from(ids);
        }
    }

    pub(crate) fn contains(&self, id: u64) -> bool {
        self.0.read().contains(&id)
    }
}
