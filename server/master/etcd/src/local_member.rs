//! The interface to the local member beyond its store: metrics, leadership and membership.

use std::sync::Arc;
use std::time::Instant;

use raft_state::Keyring;
use raft_state::store::{BoxFuture, Member};

use crate::Status;
use crate::metrics::MetricsPage;
use crate::reconfig_check::VoterHealth;

/// The local member, for the Maintenance and Cluster services.
pub trait LocalMember: Send + Sync + 'static {
    /// Writes the metrics of Raft, the disk and the process.
    fn write_metrics(&self, _page: &mut MetricsPage) {}

    /// Transfers the leadership to another voter, and waits until it leads. Called on the leader
    /// only.
    ///
    /// # Errors
    /// When that member does not lead by the deadline.
    fn move_leader(&self, to: u64, deadline: Instant) -> BoxFuture<'_, Result<(), Status>>;

    /// Frees the disk space of what is compacted, if this member has a disk.
    ///
    /// # Errors
    /// When the disk lacks the room for it, or fails.
    fn defragment(&self) -> BoxFuture<'_, std::io::Result<()>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// The keys that encrypt Secrets in a snapshot, if this member has any.
    fn snapshot_keyring(&self) -> Option<Arc<dyn Keyring>> {
        None
    }

    /// Membership changes, if this member supports them.
    fn membership(&self) -> Option<&dyn Membership> {
        None
    }
}

/// Membership changes. Each returns once the change is committed.
pub trait Membership: Send + Sync {
    /// The members, confirmed by the leader.
    ///
    /// # Errors
    /// When no leader answers before the deadline.
    fn list(&self, deadline: Instant) -> BoxFuture<'_, Result<Vec<Member>, Status>>;

    /// The latest committed members, confirmed by a quorum.
    ///
    /// # Errors
    /// When no quorum answers before the deadline.
    fn confirmed_list(&self, deadline: Instant) -> BoxFuture<'_, Result<Vec<Member>, Status>>;

    /// The voters, and whether they answer.
    ///
    /// # Errors
    /// When no leader answers before the deadline.
    fn voters(&self, deadline: Instant) -> BoxFuture<'_, Result<Vec<VoterHealth>, Status>>;

    /// Adds a member with this peer address (host:port), as a learner or a voter. Returns its id.
    ///
    /// # Errors
    /// As etcd: the address is taken, the cluster is not healthy enough.
    fn add(
        &self,
        peer_address: String,
        learner: bool,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<u64, Status>>;

    /// Removes a member.
    ///
    /// # Errors
    /// As etcd: no such member, or too few would be left.
    fn remove(&self, id: u64, deadline: Instant) -> BoxFuture<'_, Result<(), Status>>;

    /// Promotes a learner to a voter.
    ///
    /// # Errors
    /// As etcd: no such member, not a learner, or not caught up.
    fn promote(&self, id: u64, deadline: Instant) -> BoxFuture<'_, Result<(), Status>>;

    /// Changes the peer address of a member.
    ///
    /// # Errors
    /// As etcd: no such member, or the address is taken.
    fn update(
        &self,
        id: u64,
        peer_address: String,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<(), Status>>;
}
