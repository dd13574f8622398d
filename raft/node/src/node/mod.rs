//! One member of the cluster, as the layers above use it.

mod admin;
pub(crate) mod context;
pub(crate) mod metrics;
mod read;
pub(crate) mod readiness;
pub(crate) mod resources;
mod shutdown;
mod write;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use raft_membership::Position;
use raft_proto::peer::MemberTiming;
use raft_state::object_history::HistoryTable;
use raft_state::store::memory_budget::{Exemption, MemoryUsage, default_budget};
use raft_state::store::{
    BoxFuture, Cursor, LeaseTime, PastRead, PastState, ProposeError, ReadError, ReadLevel, Store,
    StoreStatus, WatchError,
};
use raft_state::{Command, Outcome, Revision, Snapshot};
use tokio::sync::{mpsc, oneshot, watch};

use crate::maintenance::reclaim::ReclaimRequest;
use crate::maintenance::write_refusal::CurrentRefusal;
use crate::members::admin::AdminClient;
use crate::members::feature_level::FeatureLevels;
use crate::node::context::Context;
use crate::node::metrics::Metrics;
use crate::node::resources::MemberThreads;
use crate::peer::certificates::revocations::Revocations;
use crate::raft::status::RaftStatus;
use crate::raft::types::position;
use crate::requests::leases::request::LeaseQueue;
use crate::requests::propose::byte_window::ByteWindow;
use crate::requests::propose::key_check::KeyCheck;
use crate::requests::propose::manager_window::ManagerWindow;
use crate::requests::propose::router::ProposalQueue;
use crate::requests::read::read_index::ReadIndexQueue;
use crate::storage::state::applied::AppliedState;
use crate::storage::state::pending_proposals::PendingProposals;

/// What clients are told while this member stops.
const STOPPING: &str = "the member is stopping";

/// A member: its Raft core, its peer port, its log and its state.
///
/// Its own threads run all of it, so the methods may be called from any tokio runtime. Stop it with
/// [`Node::shutdown`]; a node that is merely dropped stops without handing leadership over.
pub struct Node {
    pub(crate) cluster_id: String,
    pub(crate) context: Context,
    pub(crate) pending: Arc<PendingProposals>,
    pub(crate) proposals: ProposalQueue,
    pub(crate) key_check: KeyCheck,
    pub(crate) manager_window: Arc<ManagerWindow>,
    pub(crate) byte_window: ByteWindow,
    pub(crate) read_index: ReadIndexQueue,
    pub(crate) leases: LeaseQueue,
    pub(crate) reclaim: mpsc::UnboundedSender<ReclaimRequest>,
    pub(crate) write_refusal: Arc<CurrentRefusal>,
    /// Set before Raft is stopped on purpose.
    pub(crate) is_stopping: Arc<AtomicBool>,
    /// Set when other members say that this one was removed.
    pub(crate) is_removed: Arc<AtomicBool>,
    pub(crate) admin: AdminClient,
    /// The position of the latest membership in the log.
    pub(crate) membership: watch::Receiver<Position>,
    /// Closes the peer port.
    pub(crate) closing: watch::Sender<bool>,
    /// Ends reads that wait.
    pub(crate) ending: watch::Sender<bool>,
    /// Set by [`Node::end_watches`].
    pub(crate) watches_ended: watch::Sender<bool>,
    /// `None` once this member has stopped, and where it is simulated.
    pub(crate) threads: Mutex<Option<MemberThreads>>,
}

/// A hash over the whole state of a member. Members compare theirs at the same index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateHash {
    pub index: u64,
    /// The store's revision at that index.
    pub revision: Revision,
    /// Equal on all sound members at that index.
    pub hash: u128,
}

impl Node {
    /// A random number, drawn when this member started. It names the member in command ids and
    /// epochs.
    pub fn boot_id(&self) -> u64 {
        self.pending.boot_id()
    }

    pub fn id(&self) -> u64 {
        self.context.id()
    }

    /// The hash over the whole state, with the log index at which it holds.
    pub fn state_hash(&self) -> StateHash {
        let AppliedState { index, revision, hash, .. } = *self.context.applied.borrow();
        StateHash { index, revision, hash }
    }

    /// The cluster's id as stored in the data directory. After a recovery it differs from the
    /// configured one.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// The feature levels of this member's build and of its cluster.
    pub fn levels(&self) -> &FeatureLevels {
        &self.context.peers.headers.levels
    }

    pub fn revocations(&self) -> &Revocations {
        &self.context.peers.headers.revocations
    }

    pub fn metrics(&self) -> &Arc<Metrics> {
        &self.context.metrics
    }

    /// What this member has measured, and the timeouts in force.
    pub fn timing(&self) -> MemberTiming {
        self.context.peers.timeouts.to_pb()
    }

    /// The state of the Raft core as text, for debugging.
    pub fn describe(&self) -> String {
        self.context.raft.metrics().borrow_watched().to_string()
    }

    /// The role of this member in Raft, and the indexes of its log.
    pub fn raft_status(&self) -> RaftStatus {
        let status = RaftStatus::of(&self.context.raft.metrics().borrow_watched());
        // openraft learns late of the end of an apply.
        let applied_index = self.context.applied.borrow().index.min(status.committed_index);
        RaftStatus { applied_index: applied_index.max(status.applied_index), ..status }
    }

    /// Whether this member has just heard a quorum, or a leader that has one. Its status shows a
    /// loss only after seconds.
    pub fn hears_quorum(&self) -> bool {
        let limit = self.context.peers.timeouts.election() * 2;
        self.quorum_silence().is_some_and(|age| age < limit)
    }

    /// How long ago this member last heard a quorum, or a leader that had one.
    pub fn quorum_silence(&self) -> Option<Duration> {
        let as_follower =
            self.context.leader_contact.last_with_quorum.lock().map(|at| at.elapsed());
        [self.raft_status().quorum_acked, as_follower].into_iter().flatten().min()
    }

    /// The end of this member's log.
    pub fn log_end(&self) -> Position {
        position(self.context.raft.data_metrics().borrow_watched().last_log)
    }

    /// Waits until a membership beyond `known` is committed and on this member's disk, and returns
    /// its position. A log that ends before it has gone back in time. `None` when the member stops.
    pub fn stored_membership(&self, known: Position) -> BoxFuture<'static, Option<Position>> {
        let mut membership = self.membership.clone();
        let mut commits = self.context.raft.watch_commit_progress();
        let mut syncs = self.context.raft.watch_log_progress();
        Box::pin(async move {
            let latest = *membership.wait_for(|latest| *latest > known).await.ok()?;
            let committed =
                commits.wait_until(|committed| !position(*committed).lacks(latest)).await.ok()?;
            let is_synced = syncs.wait_until(|synced| {
                synced.as_ref().is_some_and(|synced| synced.last_log_id >= committed)
            });
            is_synced.await.ok()?;
            Some(latest)
        })
    }

    /// Gives the space of compacted versions and expired history on this member's disk back to the
    /// file system. Reads and writes go on meanwhile.
    ///
    /// # Errors
    /// When the disk lacks the room for it, is damaged or fails.
    pub async fn defragment(&self) -> std::io::Result<()> {
        let (done, result) = oneshot::channel();
        // If sending fails, `done` is dropped.
        let _ = self.reclaim.send(done);
        result.await.map_err(|_| std::io::Error::other(STOPPING))?
    }

    /// The error is the message for the client.
    fn refuse_when_stopping(&self) -> Result<(), String> {
        if self.is_removed.load(Ordering::Acquire) {
            return Err("the member was removed from the cluster".to_owned());
        }
        if self.is_stopping.load(Ordering::Acquire) {
            return Err(STOPPING.to_owned());
        }
        Ok(())
    }
}

impl Store for Node {
    fn propose(
        &self,
        commands: Vec<Command>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Outcome>, ProposeError>> {
        Box::pin(self.propose_now(commands, None, deadline))
    }

    fn propose_exempt(
        &self,
        commands: Vec<Command>,
        exemption: Exemption,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Outcome>, ProposeError>> {
        Box::pin(self.propose_now(commands, Some(exemption), deadline))
    }

    fn read(
        &self,
        level: ReadLevel,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Snapshot, ReadError>> {
        Box::pin(self.read_now(level, deadline))
    }

    fn snapshot(&self) -> Snapshot {
        self.context.reader.snapshot()
    }

    fn watch(&self, prefix: &[u8], after: Revision) -> Result<Box<dyn Cursor>, WatchError> {
        self.refuse_when_stopping().map_err(WatchError::Stopping)?;
        self.context.reader.watch(prefix, after)
    }

    fn watch_from(&self, prefix: &[u8], first: Revision) -> Result<Box<dyn Cursor>, WatchError> {
        self.refuse_when_stopping().map_err(WatchError::Stopping)?;
        self.context.reader.watch_from(prefix, first)
    }

    fn lease_keep_alive(
        &self,
        ids: Vec<i64>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Option<LeaseTime>>, ReadError>> {
        Box::pin(self.lease_times_now(ids, true, deadline))
    }

    fn lease_times(
        &self,
        ids: Vec<i64>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Vec<Option<LeaseTime>>, ReadError>> {
        Box::pin(self.lease_times_now(ids, false, deadline))
    }

    fn status(&self) -> watch::Receiver<StoreStatus> {
        self.context.status.clone()
    }

    fn read_past(
        &self,
        read: PastRead,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<PastState, ReadError>> {
        Box::pin(async move {
            self.read_now(ReadLevel::AtLeast(read.revision), deadline).await?;
            self.context.reader.read_past(&read).await
        })
    }

    fn commit_time(&self) -> Option<Duration> {
        Some(self.context.metrics.recent_proposals.mean())
    }

    fn memory_usage(&self) -> Option<MemoryUsage> {
        let AppliedState { size_bytes, voter_memory_bytes, .. } = *self.context.applied.borrow();
        // A new cluster has not stored the voters' memory yet.
        let memory = voter_memory_bytes
            .unwrap_or_else(|| self.metrics().memory_limit_bytes.load(Ordering::Relaxed));
        let derived = (memory > 0).then(|| default_budget(memory));
        let budget_bytes = self.context.config.limits.memory_budget_bytes.or(derived)?;
        Some(MemoryUsage { used_bytes: size_bytes, budget_bytes })
    }

    fn history_table(&self) -> Option<Arc<dyn HistoryTable>> {
        self.context.reader.history_table()
    }
}
