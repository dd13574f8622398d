//! Fast failover: an election without waiting for the election timeout, when the leader's process is known to be dead.
//!
//! When the connection to the leader broke and its machine refuses new ones, no process listens there any longer, and
//! the lease that it held is void. A refused connection is proof. Silence is none: then the timers decide. A pre-vote
//! still comes first, so that a quorum must agree.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use tokio::sync::{Mutex, mpsc, watch};
use tokio::time::Instant;

use crate::leader::{LeaderContact, LeaderView};
use crate::peer::connections::Peers;
use crate::raft::{Raft, read_state};
use crate::types::Vote;

/// No member has this id: a transfer of leadership to it only ends the lease.
const NOBODY: u64 = 0;

/// How long, and how often, the leader is probed after its connection broke.
const PROBE_FOR: Duration = Duration::from_millis(100);
const PROBE_EVERY: Duration = Duration::from_millis(5);

/// Between the attempts of one member, and from one rank to the next: about a round of votes on a local network.
const STEP: Duration = Duration::from_millis(12);

/// Attempts before the election timeout takes over.
const ATTEMPTS: u32 = 6;

/// Held while a request for this member's vote is with the Raft core, and while this member decides to stand.
///
/// openraft stands in the term after whichever vote it has when it is told to. Told right after it has granted one, it
/// would unseat the candidate that is winning with it, and lack that leader's first entry to win itself.
pub(crate) type VoteLock = Arc<Mutex<()>>;

/// Stands for election in place of a leader whose process is dead.
pub(crate) struct FastFailover {
    pub(crate) raft: Raft,
    pub(crate) peers: Arc<Peers>,
    pub(crate) leader: watch::Receiver<LeaderView>,
    pub(crate) leader_contact: Arc<LeaderContact>,
    pub(crate) vote_lock: VoteLock,
}

impl FastFailover {
    /// Runs for as long as the member does. `broken_streams` names peers whose append stream to this member broke.
    pub(crate) async fn run(self, mut broken_streams: mpsc::UnboundedReceiver<u64>) {
        while let Some(peer) = broken_streams.recv().await {
            if self.is_dead_leader(peer).await {
                self.elect(peer).await;
            }
            // Other streams of the same connection broke with it.
            while broken_streams.try_recv().is_ok() {}
        }
    }

    /// Whether `peer` leads and its process is dead. Its listening socket may close a moment after its connections.
    async fn is_dead_leader(&self, peer: u64) -> bool {
        let broken = Instant::now();
        while broken.elapsed() < PROBE_FOR {
            let view = self.leader.borrow().clone();
            if view.leader != Some(peer) || self.leader_contact.is_fresh(peer, broken.elapsed()) {
                return false;
            }
            if self.peers.is_refused(peer, &view.address).await {
                return true;
            }
            tokio::time::sleep(PROBE_EVERY).await;
        }
        false
    }

    async fn elect(&self, dead: u64) {
        let metrics = self.raft.metrics();
        let (vote, voters) = {
            let now = metrics.borrow_watched();
            (now.vote, now.membership_config.voter_ids().collect::<Vec<_>>())
        };
        let id = *self.raft.node_id();
        // A learner may not stand.
        if !vote.committed || vote.leader_id.node_id != dead || !voters.contains(&id) {
            return;
        }
        tracing::info!(leader = dead, "the leader's process is gone");
        let end_lease = TransferLeaderRequest::new(vote, NOBODY, None);
        if self.raft.handle_transfer_leader(end_lease).await.is_err() {
            return;
        }
        // One after the other, so that the survivors do not stand against each other. The highest id would win anyway.
        let rank = voters.iter().filter(|voter| **voter > id && **voter != dead).count();
        tokio::time::sleep(STEP / 4 + STEP * u32::try_from(rank).unwrap_or(1)).await;
        for _ in 0..ATTEMPTS {
            if !self.stand_if_vote_is(vote).await {
                return;
            }
            tokio::time::sleep(STEP * u32::try_from(voters.len()).unwrap_or(3)).await;
        }
    }

    /// Begins a pre-vote unless this member has voted anew. Returns whether it did.
    async fn stand_if_vote_is(&self, vote: Vote) -> bool {
        let _deciding = self.vote_lock.lock().await;
        // The metrics show a vote only once it is on the disk.
        read_state(&self.raft, |state| *state.vote_ref()).await == Some(vote)
            && self.raft.trigger().elect(true).await.is_ok()
    }
}
