//! Who should lead next: the one choice of a successor, whatever the leader's reason to give way.

use raft_membership::MemberId;

use crate::election::observation::Observation;
use crate::members::view::MemberView;

/// What matters most in a successor.
#[derive(Clone, Copy, Debug)]
pub(super) enum Goal {
    /// The leader cannot go on. The longest log wins the election soonest, and a voter that is
    /// silent, full or damaged is better than none.
    SoonestElection,
    /// The leader could go on, so its successor must be one that stays.
    MostServed,
    /// Like [`Self::MostServed`], but chosen by priority.
    HighestPriority,
}

/// The best of the other voters that the caller's reason allows.
pub(super) fn choose(
    seen: &Observation,
    goal: Goal,
    is_eligible: impl Fn(&MemberView) -> bool,
) -> Option<MemberId> {
    let reach = seen.reach();
    let would_stay =
        |voter: &MemberView| seen.cluster.is_answering(voter) && !seen.cluster.must_not_lead(voter);

    let eligible = seen.others().filter(|voter| is_eligible(voter));
    let best = match goal {
        Goal::SoonestElection => {
            eligible.max_by_key(|voter| (voter.matched, would_stay(voter), voter.acked))
        }
        Goal::MostServed => eligible
            .filter(|voter| would_stay(voter))
            .max_by_key(|voter| (reach.of(voter.id), voter.matched)),
        Goal::HighestPriority => eligible
            .filter(|voter| would_stay(voter))
            .max_by_key(|voter| (voter.priority(), voter.id)),
    };
    best.map(|voter| voter.id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::election::observation::fixtures::{damage_disks, entry, fill_disks, healthy, voter};

    #[test]
    fn a_full_or_damaged_disk_leads_only_when_it_is_needed() {
        type Change = fn(&mut Observation);
        // The choice for the soonest election, the most served and the highest priority.
        let cases: [(&str, Change, [Option<u64>; 3]); 8] = [
            ("equal voters", |_| {}, [Some(3); 3]),
            ("a longer log", |it| voter(it, 2).matched = entry(11), [Some(2), Some(2), Some(3)]),
            ("3 does not answer", |it| voter(it, 3).silence = None, [Some(2); 3]),
            ("3 is full", |it| fill_disks(it, &[3]), [Some(2); 3]),
            ("3 is damaged", |it| damage_disks(it, &[3]), [Some(2); 3]),
            ("both are full", |it| fill_disks(it, &[2, 3]), [Some(3); 3]),
            (
                "3 is full, and has the longer log",
                |it| {
                    fill_disks(it, &[3]);
                    voter(it, 3).matched = entry(11);
                },
                [Some(3), Some(2), Some(2)],
            ),
            (
                "3 is full, and 2 does not answer",
                |it| {
                    fill_disks(it, &[3]);
                    voter(it, 2).silence = None;
                },
                [Some(3), None, None],
            ),
        ];
        for (case, change, expected) in cases {
            let mut seen = healthy(tokio::time::Instant::now(), openraft::Instant::now());
            change(&mut seen);
            let goals = [Goal::SoonestElection, Goal::MostServed, Goal::HighestPriority];
            assert_eq!(
                goals.map(|goal| choose(&seen, goal, |_| true).map(MemberId::get)),
                expected,
                "{case}"
            );
        }
    }
}
