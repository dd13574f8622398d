//! The store of a single process.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use raft_state::history::{History, KeyPage, StoredChange, StoredVersion, read_changes, walk_back};
use raft_state::object_history::{HistoryTable, Rows, Unreadable};
use raft_state::store::{
    BoxFuture, Cursor, LeaseTime, PastRead, PastState, ProposeError, ReadError, ReadLevel, Store,
    StoreStatus, WatchError,
};
use raft_state::{
    Command, CommandId, Keyring, Outcome, Revision, RevisionKey, SequencedCommand, Snapshot, State,
    StateDelta, VersionRecord, WatchCache,
};
use tokio::sync::watch;

use crate::history_image::HistoryImage;
use crate::keyring::TestKeyring;

/// Every version of every key, and the history of objects, in memory.
#[derive(Default)]
struct Versions {
    records: Mutex<BTreeMap<RevisionKey, VersionRecord>>,
    history: Mutex<HistoryImage>,
    /// See [`Solo::versions_read`].
    read: AtomicUsize,
    /// See [`Solo::delay_disk_reads`].
    delay: OnceLock<fn() -> BoxFuture<'static, ()>>,
}

impl Versions {
    fn get(&self, at: RevisionKey) -> Option<VersionRecord> {
        self.read.fetch_add(1, Ordering::Relaxed);
        self.records.lock().unwrap_or_else(PoisonError::into_inner).get(&at).cloned()
    }

    fn write(&self, delta: &StateDelta) {
        let mut versions = self.records.lock().unwrap_or_else(PoisonError::into_inner);
        versions.extend(delta.all_records());
        let mut history = self.history.lock().unwrap_or_else(PoisonError::into_inner);
        history.write(&delta.history, |at| versions[&at].clone());
        if delta.history.coverage.is_some() {
            history.delete_expired();
        }
    }
}

impl HistoryTable for Versions {
    fn read(&self, read: &mut dyn FnMut(&mut dyn Rows)) {
        let mut rows = self.history.lock().unwrap_or_else(PoisonError::into_inner).clone();
        read(&mut rows);
    }
}

impl History for Versions {
    fn versions_at(
        &self,
        later: Vec<RevisionKey>,
        revision: Revision,
        bytes_max: usize,
    ) -> BoxFuture<'_, Result<Option<Vec<StoredVersion>>, Unreadable>> {
        let found = walk_back(&later, revision, bytes_max, |at| Ok(self.get(at)));
        Box::pin(std::future::ready(found))
    }

    fn keys(&self, first: RevisionKey, max: usize) -> BoxFuture<'_, Result<KeyPage, Unreadable>> {
        let versions = self.records.lock().unwrap_or_else(PoisonError::into_inner);
        // No version is ever deleted here.
        let mut page = KeyPage::new(max, 0);
        for (at, record) in versions.range(first..) {
            if !page.push(*at, record) {
                break;
            }
        }
        self.read.fetch_add(page.changes().len(), Ordering::Relaxed);
        Box::pin(async move {
            if let Some(delay) = self.delay.get() {
                delay().await;
            }
            Ok(page)
        })
    }

    fn changes(
        &self,
        wanted: Vec<RevisionKey>,
        with_previous: bool,
    ) -> BoxFuture<'_, Result<Option<Vec<StoredChange>>, Unreadable>> {
        let get = |at| Ok(self.get(at));
        Box::pin(std::future::ready(read_changes(&wanted, with_previous, get, get)))
    }
}

/// A store without replication: the state machine and the watch watch_cache, and every promise of
/// [`Store`] but durability.
pub struct Solo {
    state: Mutex<(State, u64)>,
    versions: Arc<Versions>,
    watch_cache: Arc<WatchCache>,
    /// A test may change what the store says of itself.
    pub status: watch::Sender<StoreStatus>,
}

impl Solo {
    /// An empty store that leads and is ready.
    pub fn new() -> Arc<Self> {
        Self::of(State::new(Arc::new(TestKeyring)))
    }

    /// The same with a state that was loaded under [`TestKeyring`], as after a restore.
    pub fn of(state: State) -> Arc<Self> {
        let keyring: Arc<dyn Keyring> = Arc::new(TestKeyring);
        let versions = Arc::new(Versions::default());
        let watch_cache = WatchCache::new(state.snapshot(), versions.clone(), keyring);
        let status = StoreStatus {
            id: 1,
            name: "solo".to_owned(),
            leader: Some(1),
            term: 1,
            leads: true,
            ready: true,
            revision: state.snapshot().revision(),
            ..StoreStatus::default()
        };
        Arc::new(Self {
            state: Mutex::new((state, 0)),
            versions,
            watch_cache,
            status: watch::Sender::new(status),
        })
    }

    /// Drops old events from memory, as a member does periodically.
    pub fn drop_old(&self) {
        self.watch_cache.drop_old();
    }

    /// Makes a watch wait for this before each page that it reads from disk.
    pub fn delay_disk_reads(&self, delay: fn() -> BoxFuture<'static, ()>) {
        self.versions.delay.get_or_init(|| delay);
    }

    /// The number of stored versions that watches and old reads have decoded so far.
    pub fn versions_read(&self) -> usize {
        self.versions.read.load(Ordering::Relaxed)
    }

    /// The watch cache, for what a member's tasks do with it.
    pub fn watch_cache(&self) -> &WatchCache {
        &self.watch_cache
    }

    /// Applies commands as if they came in a Raft snapshot: their events are stored, but not
    /// published.
    pub fn install(&self, commands: Vec<Command>) {
        self.apply(commands, true);
    }

    fn apply(&self, commands: Vec<Command>, is_snapshot: bool) -> Vec<Outcome> {
        let mut guard = self.state.lock().unwrap_or_else(PoisonError::into_inner);
        let (state, sequence) = &mut *guard;
        let stamped: Vec<SequencedCommand> = commands
            .into_iter()
            .map(|command| {
                *sequence += 1;
                SequencedCommand {
                    id: CommandId { boot: 1, sequence: *sequence },
                    low_water: *sequence - 1,
                    command,
                }
            })
            .collect();
        let mut applied = state.apply(&stamped);
        self.versions.write(&applied.delta);
        let snapshot = state.snapshot();
        // As in a member, a new revision alone wakes nobody: every watch waits on the status.
        self.status.send_if_modified(|status| {
            status.revision = snapshot.revision();
            status.applied_index += 1;
            std::mem::replace(&mut status.epoch, snapshot.epoch()) != snapshot.epoch()
        });
        if is_snapshot {
            self.watch_cache.reset(snapshot);
        } else {
            self.watch_cache.publish(snapshot, applied.take_events());
        }
        applied.outcomes
    }
}

impl Store for Solo {
    fn propose(
        &self,
        commands: Vec<Command>,
        _deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Outcome>, ProposeError>> {
        Box::pin(async move { Ok(self.apply(commands, false)) })
    }

    fn read(
        &self,
        level: ReadLevel,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Snapshot, ReadError>> {
        Box::pin(async move {
            let wanted = match level {
                ReadLevel::Linearizable => return Ok(self.watch_cache.snapshot()),
                ReadLevel::AtLeast(revision) | ReadLevel::Exact(revision) => revision,
            };
            let mut revision = self.watch_cache.revision();
            // There is no timer here: only a deadline that has already passed is reported.
            if *revision.borrow_and_update() < wanted && deadline <= Instant::now() {
                return Err(ReadError::DeadlineExceeded {
                    current: self.watch_cache.snapshot().revision(),
                });
            }
            if revision.wait_for(|reached| *reached >= wanted).await.is_err() {
                return Err(ReadError::Stopping("the store is closed".to_owned()));
            }
            match level {
                ReadLevel::Exact(revision) => self.watch_cache.at(revision).await,
                _ => Ok(self.watch_cache.snapshot()),
            }
        })
    }

    fn read_past(
        &self,
        read: PastRead,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<PastState, ReadError>> {
        Box::pin(async move {
            self.read(ReadLevel::AtLeast(read.revision), deadline).await?;
            self.watch_cache.read_past(&read).await
        })
    }

    fn snapshot(&self) -> Snapshot {
        self.watch_cache.snapshot()
    }

    fn watch(&self, prefix: &[u8], after: Revision) -> Result<Box<dyn Cursor>, WatchError> {
        self.watch_cache.watch(prefix, after)
    }

    fn watch_from(&self, prefix: &[u8], first: Revision) -> Result<Box<dyn Cursor>, WatchError> {
        self.watch_cache.watch_from(prefix, first)
    }

    fn lease_keep_alive(
        &self,
        ids: Vec<i64>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Option<LeaseTime>>, ReadError>> {
        self.lease_times(ids, deadline)
    }

    /// Leases do not expire here: each has its full time until it is revoked.
    fn lease_times(
        &self,
        ids: Vec<i64>,
        _deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Option<LeaseTime>>, ReadError>> {
        let snapshot = self.watch_cache.snapshot();
        let time = |id: i64| {
            let granted_s = snapshot.lease(id)?.ttl_s;
            Some(LeaseTime { granted_s, left: Duration::from_secs(granted_s.unsigned_abs()) })
        };
        let times = ids.into_iter().map(time).collect();
        Box::pin(std::future::ready(Ok(times)))
    }

    fn status(&self) -> watch::Receiver<StoreStatus> {
        self.status.subscribe()
    }

    fn history_table(&self) -> Option<Arc<dyn HistoryTable>> {
        Some(self.versions.clone())
    }
}
