//! The files of the state, as a member uses them: `raft/log` in production, or the simulator's.

use std::path::Path;
use std::sync::{Arc, Weak};

use raft_log::{Error, LastApplied, Loss, OnUnreadable, Salvage, StateStore, VerifiedCheckpoint};
use raft_state::history::History;
use raft_state::object_history::HistoryTable;
use raft_state::{Keyring, Revision, State, StateDelta, WatchCache};

/// The state on a disk. All methods except [`History::page`] may block. [`StateStore`] documents
/// them.
pub trait StateStorage: History + HistoryTable {
    fn on_unreadable(&self, callback: OnUnreadable);
    fn share_entries_with(&self, _live: Weak<WatchCache>) {}
    fn write(&self, delta: &StateDelta, applied: &LastApplied) -> Result<(), Error>;
    fn flush(&self) -> Result<(), Error>;
    fn compact(&self, to: Revision) -> Result<(), Error>;
    fn prune_history(&self, erase: bool) -> Result<(), Error>;
    fn checkpoint(&self, path: &Path) -> Result<LastApplied, Error>;
    fn inspect(&self, path: &Path) -> Result<LastApplied, Error>;
    fn verify_checkpoint(
        &self,
        path: &Path,
        keyring: Arc<dyn Keyring>,
    ) -> Result<VerifiedCheckpoint, Error>;
    fn install(
        &self,
        received: &Path,
        verified: VerifiedCheckpoint,
    ) -> Result<(State, LastApplied), Error>;
    fn write_empty(&self, path: &Path) -> Result<(), Error>;

    fn salvage(
        &self,
        _from: Salvage<'_>,
        _keyring: Arc<dyn Keyring>,
        _path: &Path,
        _room_bytes: u64,
    ) -> Result<(), Error> {
        Err(Error::Damaged { what: "the state", detail: "nothing of it can be read".to_owned() })
    }

    fn loss(&self) -> Loss {
        Loss::default()
    }
}

impl StateStorage for StateStore {
    fn on_unreadable(&self, callback: OnUnreadable) {
        self.on_unreadable(callback);
    }

    fn write(&self, delta: &StateDelta, applied: &LastApplied) -> Result<(), Error> {
        self.write(delta, applied)
    }

    fn flush(&self) -> Result<(), Error> {
        self.flush()
    }

    fn compact(&self, to: Revision) -> Result<(), Error> {
        self.compact(to)
    }

    fn prune_history(&self, erase: bool) -> Result<(), Error> {
        self.prune_history(erase)
    }

    fn checkpoint(&self, path: &Path) -> Result<LastApplied, Error> {
        self.checkpoint(path)
    }

    fn inspect(&self, path: &Path) -> Result<LastApplied, Error> {
        Self::inspect(path)
    }

    fn verify_checkpoint(
        &self,
        path: &Path,
        keyring: Arc<dyn Keyring>,
    ) -> Result<VerifiedCheckpoint, Error> {
        self.verify_beside(path, keyring)
    }

    fn write_empty(&self, path: &Path) -> Result<(), Error> {
        Self::write_empty(path)
    }

    fn salvage(
        &self,
        from: Salvage<'_>,
        keyring: Arc<dyn Keyring>,
        path: &Path,
        room_bytes: u64,
    ) -> Result<(), Error> {
        self.salvage(from, keyring, path, room_bytes)
    }

    fn loss(&self) -> Loss {
        self.loss()
    }

    fn share_entries_with(&self, live: Weak<WatchCache>) {
        self.share_entries_with(live);
    }

    fn install(
        &self,
        received: &Path,
        verified: VerifiedCheckpoint,
    ) -> Result<(State, LastApplied), Error> {
        self.install(received, verified)
    }
}
