//! Fast failover: an election without waiting for the election timeout, when the leader's process is known to be dead.
//!
//! When the connection to the leader broke and its machine refuses new ones, no process listens there any longer, and
//! the lease that it held is void. A refused connection is proof. Silence is none: then the timers decide. A pre-vote
//! still comes first, so that a quorum must agree.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{TransferLeaderRequest, VoteRequest, VoteResponse};
use tokio::sync::{Mutex, mpsc, watch};
use tokio::time::Instant;

use crate::leader::{LeaderContact, LeaderView};
use crate::peer::connections::Peers;
use crate::raft::{Raft, read_state};
use crate::types::{TypeConfig, Vote};

/// No member has this id: a transfer of leadership to it only ends the lease.
const NOBODY: u64 = 0;

/// How long, and how often, the leader is probed after its connection broke.
const PROBE_FOR: Duration = Duration::from_millis(100);
const PROBE_EVERY: Duration = Duration::from_millis(5);

/// Between the attempts of one member, and from one rank to the next: about a round of votes on a local network.
const STEP: Duration = Duration::from_millis(12);

/// Attempts before the election timeout takes over.
const ATTEMPTS: u32 = 6;

/// The candidacies of other members, as far as they bear on this member's own.
#[derive(Default)]
pub(crate) struct Rivals {
    /// Held while a request for this member's vote is with the Raft core, and while this member decides to stand.
    ///
    /// openraft stands in the term after whichever vote it has when it is told to. Told right after it has granted one, it
    /// would unseat the candidate that is winning with it, and lack that leader's first entry to win itself.
    pub(crate) vote_lock: Mutex<()>,
    /// The vote that this member had when a shorter log asked for a pre-vote, until that has ended a wait.
    outdated: watch::Sender<Option<Vote>>,
}

impl Rivals {
    /// Takes note of a pre-vote that this member has answered.
    pub(crate) fn note_pre_vote(&self, request: &VoteRequest<TypeConfig>, answer: &VoteResponse<TypeConfig>) {
        if request.last_log_id < answer.last_log_id {
            self.outdated.send_replace(Some(answer.vote));
        }
    }

    /// Waits for this member's turn to stand in place of the leader of `vote`. One of two survivors stands as soon as the other has
    /// shown a shorter log, for nobody else can win. Among more, several would stand at once. A pre-vote from long before the death
    /// counts too, once: both survivors may then stand together.
    async fn wait_for_turn(&self, vote: Vote, voters: usize, pause: Duration) {
        let mut outdated = self.outdated.subscribe();
        let is_only_candidate = outdated.wait_for(|own| voters == 3 && *own == Some(vote));
        if tokio::time::timeout(pause, is_only_candidate).await.is_ok() {
            self.outdated.send_replace(None);
        }
    }
}

/// Stands for election in place of a leader whose process is dead.
pub(crate) struct FastFailover {
    pub(crate) raft: Raft,
    pub(crate) peers: Arc<Peers>,
    pub(crate) leader: watch::Receiver<LeaderView>,
    pub(crate) leader_contact: Arc<LeaderContact>,
    pub(crate) rivals: Arc<Rivals>,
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
        let mut pause = STEP / 4 + STEP * u32::try_from(rank).unwrap_or(1);
        for _ in 0..ATTEMPTS {
            self.rivals.wait_for_turn(vote, voters.len(), pause).await;
            if !self.stand_if_vote_is(vote).await {
                return;
            }
            pause = STEP * u32::try_from(voters.len()).unwrap_or(3);
        }
    }

    /// Begins a pre-vote unless this member has voted anew. Returns whether it did.
    async fn stand_if_vote_is(&self, vote: Vote) -> bool {
        let _deciding = self.rivals.vote_lock.lock().await;
        // The metrics show a vote only once it is on the disk.
        read_state(&self.raft, |state| *state.vote_ref()).await == Some(vote)
            && self.raft.trigger().elect(true).await.is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::log_id;

    /// A pre-vote whose log ends at this index, answered by a log that ends at 7.
    fn ask(rivals: &Rivals, own: Vote, index: u64) {
        let request = VoteRequest::new(Vote::new(3, 2), Some(log_id(2, 1, index)));
        rivals.note_pre_vote(&request, &VoteResponse::new(own, Some(log_id(2, 1, 7)), index >= 7));
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_one_survivor_that_can_win_stands_before_its_turn() {
        let (vote, earlier) = (Vote::new_committed(2, 1), Vote::new_committed(1, 1));
        for (what, own, index, voters, is_early) in [
            ("a shorter log", vote, 6, 3, true),
            ("an equal log", vote, 7, 3, false),
            ("a longer log", vote, 8, 3, false),
            ("a shorter log under an earlier leader", earlier, 6, 3, false),
            ("a shorter log among five", vote, 6, 5, false),
        ] {
            // The pre-vote comes before the wait, or during it.
            for asked_after in [Duration::ZERO, STEP / 3] {
                let (rivals, begun) = (Rivals::default(), Instant::now());
                let rival = async {
                    if !asked_after.is_zero() {
                        tokio::time::sleep(asked_after).await;
                    }
                    ask(&rivals, own, index);
                };
                tokio::join!(biased; rival, rivals.wait_for_turn(vote, voters, STEP));
                let waited = begun.elapsed();
                assert_eq!(waited, if is_early { asked_after } else { STEP }, "{what}");
                rivals.wait_for_turn(vote, voters, STEP).await;
                assert_eq!(begun.elapsed(), waited + STEP, "{what}, the next attempt");
            }
        }
    }
}
