//! Reach: how many voters each voter would serve as the leader.
//!
//! A leader connects to its followers for entries, and they connect to it for proposals and reads.
//! Heartbeats test only the first direction, so followers report the members that they cannot
//! connect to. Leadership moves only to a greater reach, and therefore comes to rest while the
//! network stays as it is.

use std::collections::BTreeMap;

use raft_membership::{MemberId, majority};

use crate::raft::types::NodeId;

/// The leader and the voters that answer it, each with the members that it cannot connect to.
pub(super) struct Reach<'a> {
    pub(super) unreached: BTreeMap<MemberId, &'a [NodeId]>,
    /// The number of all voters.
    pub(super) voters: usize,
}

impl Reach<'_> {
    /// The number of voters, itself included, that are connected with this one in both directions.
    pub(super) fn of(&self, leader: MemberId) -> usize {
        let connects = |from: MemberId, to: MemberId| {
            self.unreached.get(&from).is_some_and(|unreached| !unreached.contains(&to.get()))
        };
        self.unreached
            .keys()
            .filter(|voter| connects(**voter, leader) && connects(leader, **voter))
            .count()
    }

    /// The voters that hear this leader and cannot connect to it.
    pub(super) fn locked_out(&self, leader: MemberId) -> Vec<MemberId> {
        self.unreached
            .iter()
            .filter(|(_, unreached)| unreached.contains(&leader.get()))
            .map(|(voter, _)| *voter)
            .collect()
    }

    /// The voters that would serve a majority, and more voters than this leader does.
    pub(super) fn better_than(&self, leader: MemberId) -> impl Iterator<Item = MemberId> {
        let needed = majority(self.voters).max(self.of(leader) + 1);
        self.unreached.keys().copied().filter(move |voter| self.of(*voter) >= needed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::view::fixtures::id;

    #[test]
    fn only_a_voter_that_serves_more_is_better() {
        // What members 1, 2 and so on cannot connect to. Member 1 leads.
        let check = |what: &str, voters: usize, unreached: &[&[u64]], expected: &[u64]| {
            let reach =
                Reach { unreached: (1..).map(id).zip(unreached.iter().copied()).collect(), voters };
            assert_eq!(
                reach.better_than(id(1)).map(MemberId::get).collect::<Vec<_>>(),
                expected,
                "{what}"
            );
        };
        check("no fault", 3, &[&[], &[], &[]], &[]);
        check("the leader's port is closed", 3, &[&[], &[1], &[1]], &[2, 3]);
        check("for one follower", 3, &[&[], &[1], &[]], &[3]);
        check("and the third is off", 3, &[&[], &[1, 3]], &[]);
        check("all ports are closed", 3, &[&[], &[1, 3], &[1, 2]], &[]);
        check("a follower connects to nobody", 3, &[&[], &[1, 3], &[]], &[]);
        check("the others are no majority", 5, &[&[], &[1, 4, 5], &[1, 4, 5]], &[]);
    }
}
