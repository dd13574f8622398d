//! A client's read on this member: it waits until the state is as current as the client asks.
//! `requests/read/mod.rs` says why a follower may serve it.

use std::future::Future;
use std::time::Instant;

use planted_bugs::planted;
use raft_state::Snapshot;
use raft_state::store::{LeaseTime, ReadError, ReadLevel};

use crate::node::{Node, STOPPING};
use crate::storage::state::applied::AppliedState;

impl Node {
    pub(super) async fn read_now(
        &self,
        level: ReadLevel,
        deadline: Instant,
    ) -> Result<Snapshot, ReadError> {
        self.refuse_when_stopping().map_err(ReadError::Stopping)?;
        let reader = &self.context.reader;
        match level {
            ReadLevel::Linearizable if planted!(StaleFollowerRead) => Ok(reader.snapshot()),
            ReadLevel::Linearizable => {
                let index = self.within(deadline, self.read_index.request()).await?;
                let index = index.map_err(|_| stopping())?;
                self.wait_applied(deadline, |applied| applied.index >= index).await?;
                Ok(reader.snapshot())
            }
            ReadLevel::AtLeast(revision) => {
                self.wait_applied(deadline, |applied| applied.revision >= revision).await?;
                Ok(reader.snapshot())
            }
            ReadLevel::Exact(revision) => {
                self.wait_applied(deadline, |applied| applied.revision >= revision).await?;
                reader.snapshot_at(revision).await
            }
        }
    }

    pub(super) async fn lease_times_now(
        &self,
        ids: Vec<i64>,
        renew: bool,
        deadline: Instant,
    ) -> Result<Vec<Option<LeaseTime>>, ReadError> {
        self.refuse_when_stopping().map_err(ReadError::Stopping)?;
        let times = self.within(deadline, self.leases.times(ids, renew)).await?;
        times.map_err(|_| stopping())
    }

    /// Waits until this member has applied enough.
    async fn wait_applied(
        &self,
        deadline: Instant,
        mut enough: impl FnMut(&AppliedState) -> bool,
    ) -> Result<(), ReadError> {
        if enough(&self.context.applied.borrow()) {
            return Ok(());
        }
        let mut applied = self.context.applied.clone();
        let reached = self.within(deadline, applied.wait_for(enough)).await?;
        reached.map(drop).map_err(|_| stopping())
    }

    /// Runs `work` until the deadline, or until [`Node::end_calls`].
    pub(super) async fn within<T>(
        &self,
        deadline: Instant,
        work: impl Future<Output = T>,
    ) -> Result<T, ReadError> {
        let calls_ended = async {
            // Waiting fails only if the member itself is gone.
            let _ = self.ending.subscribe().wait_for(|ending| *ending).await;
        };
        let too_late =
            |_| ReadError::DeadlineExceeded { current: self.context.applied.borrow().revision };
        tokio::select! {
            biased;
            done = tokio::time::timeout_at(deadline.into(), work) => done.map_err(too_late),
            () = calls_ended => Err(stopping()),
        }
    }
}

fn stopping() -> ReadError {
    ReadError::Stopping(STOPPING.to_owned())
}
