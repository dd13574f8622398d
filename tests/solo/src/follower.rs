//! The store as a follower serves it: other clients write at the same time, and its state may lag
//! behind the leader's.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use raft_state::object_history::HistoryTable;
use raft_state::store::{
    BoxFuture, Cursor, LeaseTime, ProposeError, ReadError, ReadLevel, Store, StoreStatus,
    WatchError,
};
use raft_state::{Action, Command, Expect, ObjectCommand, Outcome, Payload, Revision, Snapshot};
use tokio::sync::watch;

use crate::store::Solo;

/// A [`Solo`] store seen through a follower.
pub struct FollowerStore {
    store: Arc<Solo>,
    /// So many writes are each preceded by another client's write of the same key.
    pub competing_writes: AtomicUsize,
    /// Linearizable reads so far: each costs a real follower a question to the leader and its
    /// quorum.
    pub linearizable_reads: AtomicUsize,
    /// Whether linearizable reads fail, as without a quorum.
    pub is_cut_off: AtomicBool,
    /// Proposals wait while a test holds it.
    pub gate: tokio::sync::Mutex<()>,
    /// The outdated state that this follower has, until a read waits for a newer one.
    outdated: Mutex<Option<Snapshot>>,
}

impl FollowerStore {
    /// A follower whose leader is this store.
    pub fn of(store: Arc<Solo>) -> Arc<Self> {
        let (competing_writes, linearizable_reads) = (AtomicUsize::new(0), AtomicUsize::new(0));
        Arc::new(Self {
            store,
            competing_writes,
            linearizable_reads,
            is_cut_off: AtomicBool::default(),
            gate: tokio::sync::Mutex::default(),
            outdated: Mutex::default(),
        })
    }

    /// Shows this state until a read waits for a newer one.
    ///
    /// # Panics
    /// When another thread panicked while it used this store.
    pub fn lag_at(&self, at: Snapshot) {
        *self.outdated.lock().expect("no panic") = Some(at);
    }

    /// Writes another value to the command's key first, as a competing client would.
    async fn compete(&self, command: &Command) {
        let Command::Object(ObjectCommand {
            key,
            expect: Expect::At(_),
            action: Action::Put(payload),
            ..
        }) = command.unattributed()
        else {
            return;
        };
        let left = self
            .competing_writes
            .fetch_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1));
        if let (Ok(left), Payload::Object { json, splice_at }) = (left, payload) {
            // Of the same length, so that the revision is still spliced in at the right offset.
            let other = String::from_utf8_lossy(json).replace("after", &format!("{left:05}"));
            let payload = Payload::Object { json: other.into(), splice_at: *splice_at };
            let action = Action::Put(payload);
            let faster =
                ObjectCommand { key: key.clone(), epoch: None, expect: Expect::Any, action };
            let done = self.store.propose(vec![Command::Object(faster)], Instant::now()).await;
            assert!(matches!(done.as_deref(), Ok([Outcome::Done { .. }])), "{done:?}");
        }
    }
}

impl Store for FollowerStore {
    fn propose(
        &self,
        commands: Vec<Command>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Outcome>, ProposeError>> {
        Box::pin(async move {
            drop(self.gate.lock().await);
            for command in &commands {
                self.compete(command).await;
            }
            // A member has applied its own proposal, and all before it, when it learns the outcome.
            *self.outdated.lock().expect("no panic") = None;
            self.store.propose(commands, deadline).await
        })
    }

    fn read(
        &self,
        level: ReadLevel,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Snapshot, ReadError>> {
        if matches!(level, ReadLevel::Linearizable) {
            self.linearizable_reads.fetch_add(1, Ordering::SeqCst);
            if self.is_cut_off.load(Ordering::SeqCst) {
                let current = self.snapshot().revision();
                return Box::pin(async move { Err(ReadError::DeadlineExceeded { current }) });
            }
        }
        *self.outdated.lock().expect("no panic") = None;
        self.store.read(level, deadline)
    }

    fn snapshot(&self) -> Snapshot {
        self.outdated.lock().expect("no panic").clone().unwrap_or_else(|| self.store.snapshot())
    }

    fn watch(&self, prefix: &[u8], after: Revision) -> Result<Box<dyn Cursor>, WatchError> {
        self.store.watch(prefix, after)
    }

    fn watch_from(&self, prefix: &[u8], first: Revision) -> Result<Box<dyn Cursor>, WatchError> {
        self.store.watch_from(prefix, first)
    }

    fn lease_keep_alive(
        &self,
        ids: Vec<i64>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Option<LeaseTime>>, ReadError>> {
        self.store.lease_keep_alive(ids, deadline)
    }

    fn lease_times(
        &self,
        ids: Vec<i64>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Option<LeaseTime>>, ReadError>> {
        self.store.lease_times(ids, deadline)
    }

    fn status(&self) -> watch::Receiver<StoreStatus> {
        self.store.status()
    }

    fn history_table(&self) -> Option<Arc<dyn HistoryTable>> {
        self.store.history_table()
    }
}
