//! Log messages while there is no leader: which voters this member cannot reach, at which addresses
//! it tried, and the errors.

use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use raft_membership::majority;
use raft_state::store::StoreStatus;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::election::leader::LeaderContact;
use crate::peer::address_book::UnreachedMember;
use crate::peer::connections::Peers;
use crate::raft::types::NodeId;

/// Where an election is possible it is over within this time, and members that are started together
/// have found each other.
const GRACE: Duration = Duration::from_secs(1);

/// Interval of checks while there is no leader.
const CHECK_EVERY: Duration = Duration::from_millis(250);

/// The first and the longest interval between two messages about the same condition.
const REPEAT_AFTER: Duration = Duration::from_secs(30);
const REPEAT_AFTER_MAX: Duration = Duration::from_secs(600);

/// When to log a condition that lasts: soon, and then ever more rarely.
pub(crate) struct Reminder {
    next: Instant,
    pause: Duration,
}

impl Reminder {
    /// For a condition that begins now.
    pub(crate) fn new() -> Self {
        Self { next: Instant::now() + GRACE, pause: REPEAT_AFTER }
    }

    /// Whether to log it now.
    pub(crate) fn is_due(&mut self) -> bool {
        let now = Instant::now();
        let is_due = now >= self.next;
        if is_due {
            self.next = now + self.pause;
            self.pause = (self.pause * 2).min(REPEAT_AFTER_MAX);
        }
        is_due
    }
}

/// Runs for as long as the member does.
pub(crate) async fn watch(
    peers: Arc<Peers>,
    leader_contact: Arc<LeaderContact>,
    mut status: watch::Receiver<StoreStatus>,
) {
    let mut reminder = Reminder::new();
    let mut is_reported = false;
    loop {
        let changed = status.wait_for(|status| is_reported || !status.ready);
        let Ok(current) = changed.await.map(|status| status.clone()) else { return };

        let is_heard = |leader| leader_contact.is_fresh(leader, GRACE);
        let has_leader = current.leads || current.leader.is_some_and(is_heard);
        if has_leader {
            if std::mem::take(&mut is_reported) {
                tracing::info!(leader = current.leader, "a quorum has a leader again");
            }
            reminder = Reminder::new();
        } else if !current.removed && reminder.is_due() {
            is_reported = true;
            let voters = current.members.iter().filter(|member| member.voter);
            let voters: Vec<NodeId> = voters.map(|member| member.id).collect();
            let others = voters.iter().copied().filter(|id| *id != current.id);
            let unreached = peers.addresses.unreached(others);
            tracing::warn!("{}", describe(voters.len(), &unreached));
        }
        sleep(CHECK_EVERY).await;
    }
}

fn describe(voters: usize, unreached: &[UnreachedMember]) -> String {
    let reached = voters - unreached.len();
    let needed = majority(voters);
    let mut text = if reached < needed {
        format!(
            "waiting for a quorum: {reached} of {voters} voters are here, and {needed} are needed"
        )
    } else {
        format!("waiting for a leader: {reached} of {voters} voters are here")
    };

    for member in unreached {
        // Writing to a string does not fail.
        let _ = write!(text, "; {} (member {}) is not reached", member.name, member.id);
        for (position, (address, why)) in member.failures.iter().enumerate() {
            let separator = if position == 0 { ":" } else { "," };
            let _ = write!(text, "{separator} {address}: {why}");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_names_unreached_voters_with_addresses_and_errors() {
        let failure = |address: &str, why: &str| (address.to_owned(), why.to_owned());
        let m2 = UnreachedMember {
            id: 2,
            name: "m2".to_owned(),
            failures: vec![
                failure("b:1", "Connection refused"),
                failure("c:1", "member 3 is there"),
            ],
        };
        let m3 = UnreachedMember { id: 3, name: "m3".to_owned(), failures: Vec::new() };
        assert_eq!(
            describe(3, &[m2.clone(), m3]),
            "waiting for a quorum: 1 of 3 voters are here, and 2 are needed; \
             m2 (member 2) is not reached: b:1: Connection refused, c:1: member 3 is there; m3 (member 3) is not reached"
        );
        let text = describe(3, &[m2]);
        assert!(text.starts_with("waiting for a leader: 2 of 3 voters are here; m2"), "{text}");
    }

    #[tokio::test(start_paused = true)]
    async fn reminders_become_rare() {
        let (mut reminder, begun) = (Reminder::new(), Instant::now());
        let mut logged = Vec::new();
        while begun.elapsed() < Duration::from_secs(2400) {
            if reminder.is_due() {
                logged.push(begun.elapsed().as_secs());
            }
            sleep(Duration::from_secs(1)).await;
        }
        assert_eq!(logged, [1, 31, 91, 211, 451, 931, 1531, 2131]);
    }
}
