//! The readers' side of the state: snapshots and watches.

use std::sync::Arc;

use parking_lot::RwLock;
use raft_state::history::{History, KeyPage, StoredChange, StoredVersion};
use raft_state::object_history::{HistoryTable, Rows, Unreadable};
use raft_state::store::{BoxFuture, Cursor, PastRead, PastState, ReadError, WatchError};
use raft_state::{Keyring, Revision, RevisionKey, Snapshot, WatchCache};
use tokio::sync::Notify;

use crate::environment::state_storage::StateStorage;
use crate::storage::state::health::StateHealth;

/// Reads the state. It may outlive the member: then snapshots in memory stay readable, and older
/// revisions on the disk do not.
pub(crate) struct StateReader {
    watch_cache: Arc<WatchCache>,
    history: Arc<ClosableHistory>,
    /// Notified when a snapshot with other leases, or another lease epoch, has been published.
    pub(crate) lease_changes: Arc<Notify>,
}

/// Older revisions on the disk, until the member stops, and unless the files are behind.
struct ClosableHistory {
    storage: RwLock<Option<Arc<dyn StateStorage>>>,
    health: StateHealth,
}

impl ClosableHistory {
    fn storage(&self) -> Option<Arc<dyn StateStorage>> {
        self.storage.read().clone()
    }

    /// Fails if a repair has begun since the files had this generation.
    fn check_unchanged(&self, generation: u64) -> Result<(), Unreadable> {
        let was_replaced = self.health.readable_generation()? != generation;
        if was_replaced {
            Err(Unreadable("its files were just replaced".to_owned()))
        } else {
            Ok(())
        }
    }
}

impl History for ClosableHistory {
    fn versions_at(
        &self,
        later: Vec<RevisionKey>,
        revision: Revision,
        bytes_max: usize,
    ) -> BoxFuture<'_, Result<Option<Vec<StoredVersion>>, Unreadable>> {
        Box::pin(async move {
            let generation = self.health.readable_generation()?;
            let Some(storage) = self.storage() else { return Ok(None) };
            let versions = storage.versions_at(later, revision, bytes_max).await?;
            self.check_unchanged(generation).map(|()| versions)
        })
    }

    fn keys(&self, first: RevisionKey, max: usize) -> BoxFuture<'_, Result<KeyPage, Unreadable>> {
        Box::pin(async move {
            let generation = self.health.readable_generation()?;
            let Some(storage) = self.storage() else { return Ok(KeyPage::default()) };
            let page = storage.keys(first, max).await?;
            self.check_unchanged(generation).map(|()| page)
        })
    }

    fn changes(
        &self,
        wanted: Vec<RevisionKey>,
        with_previous: bool,
    ) -> BoxFuture<'_, Result<Option<Vec<StoredChange>>, Unreadable>> {
        Box::pin(async move {
            let generation = self.health.readable_generation()?;
            let Some(storage) = self.storage() else { return Ok(None) };
            let changes = storage.changes(wanted, with_previous).await?;
            self.check_unchanged(generation).map(|()| changes)
        })
    }
}

impl HistoryTable for ClosableHistory {
    fn read(&self, read: &mut dyn FnMut(&mut dyn Rows)) {
        let generation = self.health.readable_generation();
        let Some(storage) = self.storage() else {
            return read(&mut Unreadable("the member has stopped".to_owned()));
        };
        storage.read(
            &mut |rows| match generation.clone().and_then(|at| self.check_unchanged(at)) {
                Ok(()) => read(rows),
                Err(mut unreadable) => read(&mut unreadable),
            },
        );
    }
}

impl StateReader {
    /// A reader, and the watch cache in which the state machine publishes.
    pub(crate) fn new(
        snapshot: Snapshot,
        storage: Arc<dyn StateStorage>,
        health: StateHealth,
        keyring: Arc<dyn Keyring>,
    ) -> (Arc<Self>, Arc<WatchCache>) {
        let history =
            Arc::new(ClosableHistory { storage: RwLock::new(Some(storage.clone())), health });
        let watch_cache = WatchCache::new(snapshot, history.clone(), keyring);
        storage.share_entries_with(Arc::downgrade(&watch_cache));
        let reader =
            Self { watch_cache: watch_cache.clone(), history, lease_changes: Arc::default() };
        (Arc::new(reader), watch_cache)
    }

    /// Whether the files have damage that is not repaired yet.
    pub(crate) fn has_damaged_files(&self) -> bool {
        self.history.health.is_damaged()
    }

    /// The latest snapshot.
    pub(crate) fn snapshot(&self) -> Snapshot {
        self.watch_cache.snapshot()
    }

    /// The snapshot at a revision that is not compacted.
    pub(crate) async fn snapshot_at(&self, revision: Revision) -> Result<Snapshot, ReadError> {
        self.watch_cache.at(revision).await
    }

    /// Reads at a revision that is applied and not compacted.
    pub(crate) async fn read_past(&self, read: &PastRead) -> Result<PastState, ReadError> {
        self.watch_cache.read_past(read).await
    }

    pub(crate) fn watch(
        &self,
        prefix: &[u8],
        after: Revision,
    ) -> Result<Box<dyn Cursor>, WatchError> {
        self.watch_cache.watch(prefix, after)
    }

    pub(crate) fn watch_from(
        &self,
        prefix: &[u8],
        first: Revision,
    ) -> Result<Box<dyn Cursor>, WatchError> {
        self.watch_cache.watch_from(prefix, first)
    }

    /// The history of objects, until the member stops.
    pub(crate) fn history_table(&self) -> Option<Arc<dyn HistoryTable>> {
        self.history.storage().map(|_| self.history.clone() as Arc<dyn HistoryTable>)
    }

    /// Wakes the watchers that asked to learn the current revision.
    pub(crate) fn report_progress(&self) {
        self.watch_cache.report_progress();
    }

    /// Drops events from memory that were there at the last call already.
    pub(crate) fn drop_old(&self) {
        self.watch_cache.drop_old();
    }

    /// Ends every watch.
    pub(crate) fn stop(&self, reason: &str) {
        self.watch_cache.stop(reason.to_owned());
    }

    /// Flushes the state to the disk, so that the next start has fewer entries to apply again.
    /// Blocks.
    pub(crate) fn flush(&self) {
        let storage = self.history.storage();
        if let Some(Err(error)) = storage.map(|storage| storage.flush()) {
            tracing::warn!("flushing the state to disk: {error}");
        }
    }

    /// Releases the disk.
    pub(crate) fn close(&self) {
        self.history.storage.write().take();
    }
}
