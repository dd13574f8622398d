//! A master's view of a cluster's store: the state is shared, and the role is its own.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use futures::future::BoxFuture;
use raft_state::store::{
    Cursor, LeaseTime, ProposeError, ReadError, ReadLevel, Store, StoreStatus, WatchError,
};
use raft_state::{Command, Outcome, Revision, Snapshot};
use tests_solo::Solo;
use tokio::sync::watch;

type LeaseTimes = Result<Vec<Option<LeaseTime>>, ReadError>;

pub struct MemberStore {
    pub shared: Arc<Solo>,
    pub status: watch::Sender<StoreStatus>,
    /// Whether its linearizable reads fail.
    pub lags: AtomicBool,
}

impl Store for MemberStore {
    fn propose(
        &self,
        commands: Vec<Command>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Outcome>, ProposeError>> {
        self.shared.propose(commands, deadline)
    }

    fn read(
        &self,
        level: ReadLevel,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Snapshot, ReadError>> {
        if self.lags.load(Ordering::SeqCst) {
            return Box::pin(std::future::ready(Err(ReadError::DeadlineExceeded { current: 0 })));
        }
        self.shared.read(level, deadline)
    }

    fn snapshot(&self) -> Snapshot {
        self.shared.snapshot()
    }

    fn watch(&self, prefix: &[u8], after: Revision) -> Result<Box<dyn Cursor>, WatchError> {
        self.shared.watch(prefix, after)
    }

    fn watch_from(&self, prefix: &[u8], first: Revision) -> Result<Box<dyn Cursor>, WatchError> {
        self.shared.watch_from(prefix, first)
    }

    fn lease_keep_alive(&self, ids: Vec<i64>, deadline: Instant) -> BoxFuture<'_, LeaseTimes> {
        self.shared.lease_keep_alive(ids, deadline)
    }

    fn lease_times(&self, ids: Vec<i64>, deadline: Instant) -> BoxFuture<'_, LeaseTimes> {
        self.shared.lease_times(ids, deadline)
    }

    fn status(&self) -> watch::Receiver<StoreStatus> {
        self.status.subscribe()
    }
}
