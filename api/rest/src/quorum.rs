//! Loss of the quorum, as clients see it.
//!
//! A master without a quorum commits nothing and learns of no changes. Its requests would wait for
//! their deadlines, and its watches would stay open and silent. So it ends both, and their clients
//! go to another master.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::{MaybeDone, maybe_done};
use raft_state::object_history::HistoryTable;
use raft_state::store::memory_budget::{Exemption, MemoryUsage};
use raft_state::store::{
    BoxFuture, Cursor, DiskReadLimit, EventBatch, Interruption, LeaseTime, PastRead, PastState,
    ProposeError, ReadError, ReadLevel, Rejection, Store, StoreStatus, WatchError,
};
use raft_state::{Command, Outcome, Revision, Snapshot};
use tokio::sync::watch;

const NO_QUORUM: &str = "this master has no quorum; try another master";

/// How long a proposed write waits for a lost quorum to return. Its client cannot simply retry it,
/// so it gets about as long in all as etcd gives a write.
const WRITE_WAIT: Duration = Duration::from_secs(5);

/// Whether a member has been without a quorum for longer than an election takes.
pub fn is_lost(status: &StoreStatus) -> bool {
    !status.ready && !status.leads && !status.is_catching_up
}

/// Makes a cursor fail when its member loses the quorum.
///
/// # Errors
/// When the quorum is already lost.
pub fn until_lost(
    store: &dyn Store,
    cursor: Box<dyn Cursor>,
) -> Result<Box<dyn Cursor>, WatchError> {
    let mut status = store.status();
    if is_lost(&status.borrow()) {
        return Err(no_quorum());
    }
    let lost: BoxFuture<'static, ()> =
        Box::pin(async move { drop(status.wait_for(is_lost).await) });
    Ok(Box::new(QuorumCursor { cursor, lost: maybe_done(lost) }))
}

fn no_quorum() -> WatchError {
    WatchError::Stopping(NO_QUORUM.to_owned())
}

struct QuorumCursor {
    cursor: Box<dyn Cursor>,
    lost: MaybeDone<BoxFuture<'static, ()>>,
}

impl Cursor for QuorumCursor {
    fn limit_disk_reads(&mut self, limit: Arc<dyn DiskReadLimit>) {
        self.cursor.limit_disk_reads(limit);
    }

    fn enable_progress(&mut self) {
        self.cursor.enable_progress();
    }

    fn next(&mut self, max: usize) -> BoxFuture<'_, Result<EventBatch, WatchError>> {
        Box::pin(async move {
            tokio::select! {
                biased;
                batch = self.cursor.next(max) => batch,
                () = &mut self.lost => Err(no_quorum()),
            }
        })
    }
}

/// A store whose reads and writes fail while the quorum is lost. Its watches go on, because caches
/// use them too: see [`until_lost`].
pub fn fail_fast(store: Arc<dyn Store>) -> Arc<dyn Store> {
    Arc::new(FailFastStore { status: store.status(), store })
}

type Proposal<'a> = BoxFuture<'a, Result<Vec<Outcome>, ProposeError>>;

struct FailFastStore {
    store: Arc<dyn Store>,
    status: watch::Receiver<StoreStatus>,
}

impl FailFastStore {
    /// Waits until the quorum has been lost for some time; `None` when the store ends first.
    async fn lost_for(&self, time: Duration) -> Option<()> {
        let mut status = self.status.clone();
        loop {
            status.wait_for(is_lost).await.ok()?;
            match tokio::time::timeout(time, status.wait_for(|status| !is_lost(status))).await {
                Ok(regained) => drop(regained.ok()?),
                Err(_) => return Some(()),
            }
        }
    }

    fn propose_with_quorum<'a>(&'a self, propose: impl FnOnce() -> Proposal<'a>) -> Proposal<'a> {
        // A member that refuses all writes has a more specific answer.
        if is_lost(&self.status.borrow()) && self.status.borrow().refusal.is_none() {
            let rejection = Rejection::Stopping(NO_QUORUM.to_owned());
            return Box::pin(std::future::ready(Err(ProposeError::NotApplied(rejection))));
        }

        let proposed = propose();
        Box::pin(async move {
            tokio::select! {
                biased;
                outcomes = proposed => outcomes,
                Some(()) = self.lost_for(WRITE_WAIT) => {
                    Err(ProposeError::OutcomeUnknown(Interruption::DeadlineExceeded))
                }
            }
        })
    }
}

impl Store for FailFastStore {
    fn propose(&self, commands: Vec<Command>, deadline: Instant) -> Proposal<'_> {
        self.propose_with_quorum(|| self.store.propose(commands, deadline))
    }

    fn propose_exempt(
        &self,
        commands: Vec<Command>,
        exemption: Exemption,
        deadline: Instant,
    ) -> Proposal<'_> {
        self.propose_with_quorum(|| self.store.propose_exempt(commands, exemption, deadline))
    }

    fn read(
        &self,
        level: ReadLevel,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Snapshot, ReadError>> {
        let read = self.store.read(level, deadline);
        if let ReadLevel::AtLeast(revision) | ReadLevel::Exact(revision) = level
            && revision <= self.store.snapshot().revision()
        {
            return read;
        }

        let mut status = self.status.clone();
        Box::pin(async move {
            tokio::select! {
                biased;
                snapshot = read => snapshot,
                Ok(_) = status.wait_for(is_lost) => Err(ReadError::Stopping(NO_QUORUM.to_owned())),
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
            self.store.read_past(read, deadline).await
        })
    }

    fn snapshot(&self) -> Snapshot {
        self.store.snapshot()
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

    fn commit_time(&self) -> Option<Duration> {
        self.store.commit_time()
    }

    fn memory_usage(&self) -> Option<MemoryUsage> {
        self.store.memory_usage()
    }

    fn history_table(&self) -> Option<Arc<dyn HistoryTable>> {
        self.store.history_table()
    }
}
