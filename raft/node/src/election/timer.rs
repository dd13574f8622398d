//! The election timer: a member stands when its leader has been silent, or a round of votes has
//! taken too long.
//!
//! Only time in which this process ran counts. One that was stopped or starved finds the clock far
//! ahead and its messages unread.

use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use crate::election::leader::LeaderContact;
use crate::election::timeouts::Timeouts;
use crate::election::voter::{Event, Voter};
use crate::node::context::Context;
use crate::raft::types::{LeaderId, NodeId, is_only_voter};

/// Members stand this far apart, the highest id first, because it would win a tie. It is about a
/// round of votes on a LAN.
const STEP: Duration = Duration::from_millis(12);

/// Timers fire this late on an idle machine.
const RESOLUTION: Duration = Duration::from_millis(2);

/// When this member stands next.
struct ElectionTimer<'a> {
    timeouts: &'a Timeouts,
    vote: LeaderId,
    /// When the candidate of that vote was last heard as the leader.
    heard: Option<Instant>,
    /// Terms that have begun since a leader was heard.
    rounds: u32,
    /// Pre-votes of this member since its vote or the leader's last message.
    attempts: u32,
    /// Whether another member got a round of its own. It gets only one: it may not reach a quorum.
    has_yielded: bool,
    /// How much later than the first member this one stands.
    turn: Duration,
    due: Instant,
}

impl<'a> ElectionTimer<'a> {
    fn new(timeouts: &'a Timeouts, vote: LeaderId) -> Self {
        let due = Instant::now() + timeouts.round(0);
        Self {
            timeouts,
            vote,
            heard: None,
            rounds: 0,
            attempts: 0,
            has_yielded: false,
            turn: Duration::ZERO,
            due,
        }
    }

    fn restart(&mut self, due: Instant) {
        self.due = due + self.turn;
        self.attempts = 0;
        self.has_yielded = false;
    }

    fn set_vote(&mut self, vote: LeaderId) {
        if vote > self.vote {
            self.rounds += u32::from(vote.term > self.vote.term);
            self.vote = vote;
            self.heard = None;
            self.restart(Instant::now() + self.timeouts.round(self.rounds.saturating_sub(1)));
        }
    }

    fn set_heard(&mut self, heard: Instant) {
        if Some(heard) > self.heard {
            self.heard = Some(heard);
            self.rounds = 0;
            self.restart(heard + self.timeouts.election());
        }
    }

    fn handle(&mut self, event: Event, voters: usize) {
        let now = Instant::now();
        match event {
            // The other survivors need a moment to find out too.
            Event::LeaderDied(leader) if leader == self.vote.node_id && !self.has_yielded => {
                self.restart(now + STEP / 4)
            }
            Event::OtherStands if !self.has_yielded => {
                self.has_yielded = true;
                self.due = self.due.max(now + self.timeouts.round(0) + self.turn);
            }
            // Of two survivors only this one can win. Among more, several would stand at once.
            Event::ShorterLogStands if voters == 3 && !self.has_yielded => self.due = now,
            Event::LeaderDied(_) | Event::OtherStands | Event::ShorterLogStands => {}
        }
    }

    /// Takes the latest message of the leader into account.
    fn hear(&mut self, contact: &LeaderContact) {
        if let Some(heard) = contact.last(self.vote) {
            self.set_heard(heard);
        }
    }

    /// Sets the time of the next pre-vote. They change nothing, and late answers count, so they may
    /// follow each other closely.
    fn retry(&mut self) {
        self.attempts = self.attempts.saturating_add(1);
        let pause = (STEP * 2 * self.attempts).min(self.timeouts.timing.heartbeat);
        self.due = Instant::now() + pause + self.timeouts.round_trip() / 2;
    }

    /// Adds time in which this process did not run, up to one election timeout from now. Otherwise:
    /// a follower is paused, resumes with its timer run out, and stands against a healthy leader.
    fn postpone(&mut self, missed: Duration) {
        let latest = self.due.max(Instant::now() + self.timeouts.election());
        self.due = (self.due + missed).min(latest);
    }
}

/// How much later than the first member `own` stands. The silent leader takes no turn.
fn turn(own: NodeId, leader: NodeId, voters: impl Iterator<Item = NodeId>) -> Duration {
    voters.filter(|id| *id > own && *id != leader).map(|_| STEP).sum()
}

/// Runs until Raft stops.
pub(super) async fn run(
    context: Context,
    voter: Arc<Voter>,
    mut events: mpsc::UnboundedReceiver<Event>,
) {
    let timeouts = &*context.peers.timeouts;
    let mut changes = context.raft.server_metrics();
    let mut timer = ElectionTimer::new(timeouts, changes.borrow_watched().vote.leader_id);
    // A starting member may not stand before its peers confirm its membership. That wait counts as
    // the leader's silence. If there is a healthy leader, the pre-vote is refused.
    context.gate.opened().await;

    let mut event = None;
    loop {
        let raft = changes.borrow_watched().clone();
        let membership = &raft.membership_config;

        // Exactly one timer runs. openraft's own elects the only voter at once, and elects a leader
        // again whose transfer nobody has taken up.
        let is_running = raft.state != ServerState::Leader && !is_only_voter(membership, raft.id);
        let openraft_timer = context.raft.runtime_config();
        let wants_openraft_timer = !is_running;
        if openraft_timer.is_elect_enabled() != wants_openraft_timer {
            openraft_timer.elect(wants_openraft_timer);
        }
        if !is_running {
            timer.rounds = 0;
        }

        timer.turn = turn(raft.id, raft.vote.leader_id.node_id, membership.voter_ids());
        timer.set_vote(raft.vote.leader_id);
        timer.hear(&context.leader_contact);
        if let Some(event) = event.take() {
            timer.handle(event, membership.voter_ids().count());
        }

        if is_running && timer.due <= Instant::now() {
            tracing::debug!(
                silence = ?timer.heard.map(|at| at.elapsed()),
                timer.rounds,
                timer.attempts,
                "the election timer has run out"
            );
            let Some(vote) = voter.stand(timer.vote).await else { return };
            timer.retry();
            timer.set_vote(vote);
        }

        // It wakes at each heartbeat too, to notice when this process does not run.
        let wake = timer.due.min(Instant::now() + timeouts.timing.heartbeat);
        tokio::select! {
            biased;
            changed = changes.changed() => if changed.is_err() { return },
            received = events.recv() => event = received,
            () = sleep_until(wake), if is_running => {}
        }
        let late = wake.elapsed();
        if is_running && late > RESOLUTION {
            timeouts.record_scheduling_delay(late);
            timer.hear(&context.leader_contact);
            timer.postpone(late);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn vote(term: u64, node_id: u64) -> LeaderId {
        LeaderId { term, node_id }
    }

    fn left_ms(timer: &ElectionTimer<'_>) -> u128 {
        (timer.due - Instant::now()).as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn each_failed_round_makes_the_next_longer() {
        let timeouts = Timeouts::default();
        let mut timer = ElectionTimer::new(&timeouts, vote(1, 1));
        for (next, expected_ms) in
            [(vote(2, 2), 240), (vote(2, 3), 240), (vote(3, 2), 480), (vote(4, 2), 720)]
        {
            timer.set_vote(next);
            assert_eq!(left_ms(&timer), expected_ms, "{next}");
        }
        timer.set_heard(Instant::now());
        assert_eq!(left_ms(&timer), 320);
        timer.set_vote(vote(5, 3));
        assert_eq!(left_ms(&timer), 240);
    }

    #[tokio::test(start_paused = true)]
    async fn events_move_the_timer() {
        use Event::*;
        for (events, voters, expected_ms) in [
            (&[LeaderDied(1)][..], 3, 3),
            (&[LeaderDied(2)], 3, 320),
            (&[LeaderDied(1), OtherStands], 3, 240),
            (&[LeaderDied(1), ShorterLogStands], 3, 0),
            (&[LeaderDied(1), ShorterLogStands], 5, 3),
        ] {
            let timeouts = Timeouts::default();
            let mut timer = ElectionTimer::new(&timeouts, vote(1, 1));
            timer.set_heard(Instant::now());
            events.iter().for_each(|event| timer.handle(*event, voters));
            assert_eq!(left_ms(&timer), expected_ms, "{events:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_candidate_that_cannot_win_delays_others_once() {
        let timeouts = Timeouts::default();
        let mut timer = ElectionTimer::new(&timeouts, vote(1, 1));
        timer.handle(Event::OtherStands, 5);
        tokio::time::advance(Duration::from_millis(200)).await;
        timer.handle(Event::OtherStands, 5);
        assert_eq!(left_ms(&timer), 40);
    }
}
