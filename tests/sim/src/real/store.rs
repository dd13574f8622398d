//! The [`Store`] of a member in a real world. Each call runs inside the member's process, and ends
//! with it.

use std::future::Future;
use std::sync::Arc;
use std::time::{Duration, Instant};

use raft_node::Node;
use raft_state::object_history::HistoryTable;
use raft_state::store::{
    BoxFuture, Cursor, Interruption, LeaseTime, ProposeError, ReadError, ReadLevel, Store,
    StoreStatus, WatchError,
};
use raft_state::{Command, Outcome, Revision, Snapshot};
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};

use crate::common::clock::Clock;

/// The store of one process.
pub struct RealStore {
    /// The member.
    pub node: Arc<Node>,
    /// The runtime of its process.
    pub handle: Handle,
    /// The world's time.
    pub clock: Clock,
}

impl RealStore {
    /// Runs a call inside the process; `None` when there is no answer in time, or the process has
    /// ended.
    fn run<T, F>(
        &self,
        deadline: Instant,
        call: impl FnOnce(Arc<Node>, Instant) -> F + Send + 'static,
    ) -> BoxFuture<'_, Option<T>>
    where
        T: Send + 'static,
        F: Future<Output = T> + Send,
    {
        let at_us = self.clock.us_of(deadline);
        let left = Duration::from_micros(at_us.saturating_sub(self.clock.now_us()));
        let node = self.node.clone();
        let (done, answer) = oneshot::channel();
        self.handle.spawn(async move {
            // The deadline by the process' own clock.
            let until = (tokio::time::Instant::now() + left).into_std();
            // The caller may have given up.
            let _ = done.send(call(node, until).await);
        });
        Box::pin(async move {
            tokio::select! {
                biased;
                answer = answer => answer.ok(),
                // The process may be paused.
                () = self.clock.sleep_until(at_us + 100_000) => None,
            }
        })
    }
}

fn no_answer() -> String {
    "the process ended, or is paused".to_owned()
}

impl Store for RealStore {
    fn propose(
        &self,
        commands: Vec<Command>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Outcome>, ProposeError>> {
        let answer =
            self.run(deadline, |node, until| async move { node.propose(commands, until).await });
        let unknown = || Err(ProposeError::OutcomeUnknown(Interruption::Stopping(no_answer())));
        Box::pin(async move { answer.await.unwrap_or_else(unknown) })
    }

    fn read(
        &self,
        level: ReadLevel,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Snapshot, ReadError>> {
        let answer =
            self.run(deadline, move |node, until| async move { node.read(level, until).await });
        Box::pin(
            async move { answer.await.unwrap_or_else(|| Err(ReadError::Stopping(no_answer()))) },
        )
    }

    fn snapshot(&self) -> Snapshot {
        self.node.snapshot()
    }

    fn watch(&self, prefix: &[u8], after: Revision) -> Result<Box<dyn Cursor>, WatchError> {
        self.node.watch(prefix, after)
    }

    fn watch_from(&self, prefix: &[u8], first: Revision) -> Result<Box<dyn Cursor>, WatchError> {
        self.node.watch_from(prefix, first)
    }

    fn lease_keep_alive(
        &self,
        ids: Vec<i64>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Option<LeaseTime>>, ReadError>> {
        let answer = self
            .run(deadline, |node, until| async move { node.lease_keep_alive(ids, until).await });
        Box::pin(
            async move { answer.await.unwrap_or_else(|| Err(ReadError::Stopping(no_answer()))) },
        )
    }

    fn lease_times(
        &self,
        ids: Vec<i64>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Option<LeaseTime>>, ReadError>> {
        let answer =
            self.run(deadline, |node, until| async move { node.lease_times(ids, until).await });
        Box::pin(
            async move { answer.await.unwrap_or_else(|| Err(ReadError::Stopping(no_answer()))) },
        )
    }

    fn status(&self) -> watch::Receiver<StoreStatus> {
        self.node.status()
    }

    fn history_table(&self) -> Option<Arc<dyn HistoryTable>> {
        self.node.history_table()
    }
}
