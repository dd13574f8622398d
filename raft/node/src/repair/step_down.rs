//! Step down: a member that finds its own disk damaged while it serves leaves, as soon as the
//! others are a quorum without it.
//!
//! It serves from memory, which is sound; but it can neither send its files to others nor start
//! from them again. So it transfers leadership first, and goes on voting until the other living
//! voters are a quorum: a cluster with one member down must not lose another for a bit that nobody
//! needs yet. Then it fences itself, and is rebuilt as any fenced member.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_membership::majority;
use tokio::sync::mpsc;
use tokio::time::Instant;

use crate::config::Autopilot;
use crate::election::handover::successor_among;
use crate::members::admin::{AdminClient, ClusterStatus, MemberStatus};
use crate::node::context::Context;
use crate::repair::fence::Fence;

/// Interval between checks whether this member can leave.
const CHECK_EVERY: Duration = Duration::from_millis(200);
/// How long the leader may take to answer, or a successor to take over.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Interval between log messages that this member is damaged and cannot leave.
const REMIND_EVERY: Duration = Duration::from_secs(60);

/// Waits for a report of damage, then steps down.
pub(crate) struct StepDown {
    pub(crate) admin: AdminClient,
    pub(crate) context: Context,
    pub(crate) fence: Fence,
}

/// What a damaged member does next.
#[derive(Debug, PartialEq, Eq)]
enum NextStep {
    /// Leave: the others are a quorum.
    Leave,
    /// Transfer leadership to one of these, because it leads.
    TransferLeadership(BTreeSet<u64>),
    /// Go on, for this reason.
    Stay(&'static str),
}

impl StepDown {
    pub(crate) async fn run(self, mut damage_reports: mpsc::UnboundedReceiver<String>) {
        let Some(why) = damage_reports.recv().await else { return };
        let mut reminded: Option<Instant> = None;
        loop {
            let step = match self.admin.status(Instant::now() + TIMEOUT).await {
                Ok(status) => next_step(self.admin.id, &status, &self.context.config.autopilot),
                Err(_) => NextStep::Stay("there is no leader"),
            };
            match step {
                NextStep::Leave => match self.admin.step_down(Instant::now() + TIMEOUT).await {
                    Ok(()) => {
                        self.fence.fence(&why);
                        return;
                    }
                    Err(obstacle) => {
                        tracing::warn!("this member is damaged ({why}), and waits: {obstacle}")
                    }
                },
                NextStep::TransferLeadership(candidates) => self.hand_over(&candidates).await,
                NextStep::Stay(obstacle) => {
                    if reminded.is_none_or(|at| at.elapsed() > REMIND_EVERY) {
                        tracing::error!(
                            "this member is damaged ({why}), and keeps running until it can be rebuilt: {obstacle}"
                        );
                        reminded = Some(Instant::now());
                    }
                }
            }

            // A change of the status ends the wait.
            let mut status = self.context.status.clone();
            status.mark_unchanged();
            if let Ok(Err(_)) = tokio::time::timeout(CHECK_EVERY, status.changed()).await {
                return;
            }
        }
    }

    async fn hand_over(&self, candidates: &BTreeSet<u64>) {
        let Some(to) = successor_among(&self.context, candidates) else {
            tracing::debug!(?candidates, "not handing leadership over: none of these is a voter");
            return;
        };
        tracing::warn!(to, "handing leadership over");
        if let Err(error) = self.admin.transfer(to, Instant::now() + TIMEOUT).await {
            tracing::warn!(to, "leadership was not handed over: {error}");
        }
    }
}

/// What the member `id` does next, by the status of the cluster.
fn next_step(id: u64, status: &ClusterStatus, policy: &Autopilot) -> NextStep {
    if status.changing {
        return NextStep::Stay("the voters are changing");
    }

    let voters = || status.members.iter().filter(|voter| voter.member.voter);
    let is_healthy_other = |voter: &&MemberStatus| {
        let lag = status.last_index.saturating_sub(voter.matched_index);
        voter.member.id != id && voter.silent < policy.fresh && lag <= policy.lag_entries
    };
    let others: Vec<_> = voters().filter(is_healthy_other).collect();

    if status.leader == id {
        if others.is_empty() {
            return NextStep::Stay(
                "no other voter has its data: add masters, or restore a backup into a new cluster",
            );
        }
        return NextStep::TransferLeadership(others.iter().map(|voter| voter.member.id).collect());
    }

    let votes = voters().any(|voter| voter.member.id == id);
    if votes && others.len() < majority(voters().count()) {
        return NextStep::Stay("the other live voters are too few for a quorum");
    }
    NextStep::Leave
}

#[cfg(test)]
mod tests {
    use raft_state::store::Member;

    use super::*;

    #[test]
    fn a_damaged_member_leaves_when_the_others_are_a_quorum() {
        const DEAD: u64 = 60_000;
        let policy = Autopilot::default();
        // Id, votes, silent for so many ms, entries of 1000.
        let check =
            |what: &str, leader: u64, members: &[(u64, bool, u64, u64)], expected: NextStep| {
                let members = members.iter().map(|(id, voter, silent, matched)| MemberStatus {
                    timing: None,
                    member: Member { id: *id, voter: *voter, ..Member::default() },
                    matched_index: *matched,
                    silent: Duration::from_millis(*silent),
                    note: String::new(),
                });
                let members = members.collect();
                let status =
                    ClusterStatus { leader, term: 1, last_index: 1000, changing: false, members };
                let found = next_step(1, &status, &policy);
                match (&found, &expected) {
                    (NextStep::Stay(_), NextStep::Stay(_)) => {}
                    _ => assert_eq!(found, expected, "{what}"),
                }
            };
        let all = [(1, true, 0, 1000), (2, true, 10, 1000), (3, true, 10, 999)];
        check("a follower of three", 2, &all, NextStep::Leave);
        check("a leader of three", 1, &all, NextStep::TransferLeadership([2, 3].into()));
        let one_dead = [(1, true, 0, 1000), (2, true, 10, 1000), (3, true, DEAD, 1000)];
        check("a follower beside a dead one", 2, &one_dead, NextStep::Stay(""));
        check("a leader beside a dead one", 1, &one_dead, NextStep::TransferLeadership([2].into()));
        let one_lags = [(1, true, 0, 1000), (2, true, 10, 1000), (3, true, 10, 0)];
        check("a follower beside one that has nothing yet", 2, &one_lags, NextStep::Stay(""));
        check("a leader that is alone", 1, &[(1, true, 0, 1000)], NextStep::Stay(""));
        check(
            "a leader with a learner",
            1,
            &[(1, true, 0, 1000), (2, false, 1, 1000)],
            NextStep::Stay(""),
        );
        check(
            "a learner",
            2,
            &[(1, false, 1, 1000), (2, true, 0, 1000), (3, true, DEAD, 9)],
            NextStep::Leave,
        );
    }
}
