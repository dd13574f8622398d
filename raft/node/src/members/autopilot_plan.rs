//! Autopilot's plan: the next change of the voters, from what the leader sees. Pure, so that tables
//! can test it.
//!
//! One change at a time, and after each the cluster can go on whatever happens next:
//! - a learner votes only when it has caught up, and never while it is damaged;
//! - the number of voters is odd: a fourth master waits for a fifth. But two that remain both vote,
//!   so that a write is on two disks;
//! - a voter that leaves is replaced in the same change if a learner is ready;
//! - no change is begun that the living members cannot finish: they must be a quorum of the old
//!   voters and of the new ones;
//! - a voter that did not ask to leave is dropped only if the living members without it are such a
//!   quorum.

use std::collections::BTreeSet;

use raft_membership::{MemberId, majority};
use raft_state::store::MemberKind;

use crate::members::change::Change;
use crate::members::view::{ClusterView, Liveness, MemberView};

/// More voters than this make every write slower and nothing safer.
const VOTERS_MAX: usize = 7;

/// The next change, if any.
pub(crate) fn next_change(view: &ClusterView) -> Option<Change> {
    if !view.is_committed() {
        return None;
    }
    if view.is_joint {
        return Some(Change::LeaveJoint);
    }
    match target_voters(view) {
        Some(target) if !target.contains(&view.leader) => {
            let can_lead = |voter: &&MemberView| target.contains(&voter.id) && view.is_alive(voter);
            let candidates: BTreeSet<MemberId> =
                view.voters().filter(can_lead).map(|voter| voter.id).collect();
            if candidates.is_empty() {
                // The leader steps down by itself once the change is committed.
                return Some(Change::SetVoters(target));
            }
            Some(Change::TransferLeadership(candidates))
        }
        Some(target) => Some(Change::SetVoters(target)),
        None => removable(view).map(Change::Remove),
    }
}

/// The voters that there should be, when they differ from the present ones and the change is safe.
pub(crate) fn target_voters(view: &ClusterView) -> Option<BTreeSet<MemberId>> {
    let mut ready = ready_learners(view);
    let (leaving, staying): (Vec<_>, Vec<_>) =
        view.voters().partition(|voter| should_leave(view, voter));
    if leaving.is_empty() {
        return maintain_voters(view, &ready);
    }

    // First the members that replace one of the same name.
    ready.sort_by_key(|id| (!leaving.iter().any(|old| old.name() == view.members[id].name()), *id));
    let mut target: BTreeSet<MemberId> = staying.iter().map(|voter| voter.id).collect();
    let mut ready = ready.into_iter();
    target.extend(ready.by_ref().take(leaving.len()));
    if target.len() < 3 {
        target.extend(ready.take(3 - target.len()));
    } else if target.len().is_multiple_of(2) && !view.policy.allows_even_voters {
        match ready.next() {
            Some(one_more) => drop(target.insert(one_more)),
            None => drop(target.remove(&voter_to_demote(view, &target)?)),
        }
    }
    (!target.is_empty() && can_commit(view, &target, None)).then_some(target)
}

/// Changes that nobody asked for: replaces dead voters, makes an even number odd, promotes waiting
/// masters.
fn maintain_voters(view: &ClusterView, ready: &[MemberId]) -> Option<BTreeSet<MemberId>> {
    let voters = view.voter_ids();
    let mut target = voters.clone();
    let dead = view.other_voters().find(|voter| view.silent_for(voter) >= view.policy.dead_after);
    let mut dropped = None;
    match (dead, ready) {
        _ if view.policy.allows_even_voters => target.extend(ready),
        (_, [first, ..]) if voters.len().is_multiple_of(2) => drop(target.insert(*first)),
        (_, []) if voters.len().is_multiple_of(2) => {
            let one = voter_to_demote(view, &voters)?;
            target.remove(&one);
            dropped = Some(one);
        }
        (Some(dead), [replacement, ..]) => {
            target.remove(&dead.id);
            target.insert(*replacement);
            dropped = Some(dead.id);
        }
        _ => {
            let room = VOTERS_MAX.saturating_sub(voters.len());
            let pairs = ready.len().min(room) / 2;
            target.extend(ready.iter().take(pairs * 2));
        }
    }
    (target != voters && can_commit(view, &target, dropped)).then_some(target)
}

/// A learner that can be removed now.
fn removable(view: &ClusterView) -> Option<MemberId> {
    let mut learners = view.members.values().filter(|member| !member.is_voter);
    let removable = learners.find(|learner| {
        let has_stopped =
            view.liveness(learner) == Liveness::Silent || learner.leaving_for >= view.policy.drain;
        let has_left = learner.kind() == MemberKind::Leaving && has_stopped;
        has_left || replacement(view, learner).is_some()
    });
    removable.map(|learner| learner.id)
}

/// Whether the members that replicate, except `without`, can commit a change to these voters.
fn can_commit(view: &ClusterView, target: &BTreeSet<MemberId>, without: Option<MemberId>) -> bool {
    let counts = |id: &&MemberId| Some(**id) != without && view.is_replicating(&view.members[*id]);
    let is_quorum =
        |of: &BTreeSet<MemberId>| of.iter().filter(counts).count() >= majority(of.len());
    is_quorum(&view.voter_ids()) && is_quorum(target)
}

/// A newer member with the same name: the same machine after its data were lost.
fn replacement<'a>(view: &'a ClusterView, old: &MemberView) -> Option<&'a MemberView> {
    if old.address.is_reserved() {
        return None;
    }
    view.members.values().find(|newer| newer.id > old.id && newer.name() == old.name())
}

/// Masters that could vote and do not, the oldest first.
fn ready_learners(view: &ClusterView) -> Vec<MemberId> {
    view.members.values().filter(|member| is_ready(view, member)).map(|it| it.id).collect()
}

fn is_ready(view: &ClusterView, member: &MemberView) -> bool {
    !member.is_voter
        && member.is_master()
        && !member.address.is_reserved()
        && !member.is_damaged()
        && view.is_alive(member)
        && view.policy.is_caught_up(view.lag(member))
        && replacement(view, member).is_none()
}

fn should_leave(view: &ClusterView, voter: &MemberView) -> bool {
    !voter.is_master()
        || replacement(view, voter).is_some_and(|newer| newer.is_voter || is_ready(view, newer))
}

/// The voter to drop when their number must become odd: a silent one, else a damaged one, else the
/// newest, and never the leader.
fn voter_to_demote(view: &ClusterView, of: &BTreeSet<MemberId>) -> Option<MemberId> {
    of.iter().copied().filter(|id| *id != view.leader).max_by_key(|id| {
        let voter = &view.members[id];
        (view.liveness(voter) == Liveness::Silent, voter.is_damaged(), *id)
    })
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::members::view::fixtures::{id, ids, member, view};

    fn voters(numbers: &[u64]) -> Option<Change> {
        Some(Change::SetVoters(ids(numbers)))
    }

    fn check(what: &str, text: &str, expected: Option<Change>) {
        assert_eq!(next_change(&view(text)), expected, "{what}: {text}");
    }

    #[test]
    fn masters_that_have_caught_up_are_promoted_in_pairs() {
        check("nothing to do", "1* 2 3", None);
        check("a second master waits for a third", "1* 2?", None);
        check("two make one into three", "1* 2? 3?", voters(&[1, 2, 3]));
        check("one of them has not caught up", "1* 2? 3!", None);
        check("one of them is dead", "1* 2? 3?-", None);
        check("a fourth waits for a fifth", "1* 2 3 4?", None);
        check("a fifth is there", "1* 2 3 4? 5?", voters(&[1, 2, 3, 4, 5]));
        check("four at once", "1* 2? 3? 4? 5?", voters(&[1, 2, 3, 4, 5]));
        check("seven are enough", "1* 2 3 4 5 6 7 8? 9?", None);
        check("one of them may be dead", "1* 2? 3?~", None);
        check("one of them has stepped down", "1* 2 3?#", None);
        check("replicas are never promoted", "1* 2 3 4?=r 5?=r", None);
        check("demoted masters are not promoted", "1* 2 3 4?=s 5?", None);
        check("what an earlier leader began is ended first", "1* 2 3", None);
    }

    #[test]
    fn a_joint_configuration_is_left_first() {
        let mut joint = view("1* 2 3 4? 5?");
        joint.is_joint = true;
        assert_eq!(next_change(&joint), Some(Change::LeaveJoint));
    }

    #[test]
    fn dead_voters_are_replaced_when_a_learner_is_ready() {
        check("no learner", "1* 2 3-", None);
        check("a learner", "1* 2 3- 4?", voters(&[1, 2, 4]));
        check("a learner that has not caught up", "1* 2 3- 4!", None);
        check("one at a time", "1* 2 3- 4 5- 6? 7?", voters(&[1, 2, 4, 5, 6]));
        check("a replica", "1* 2 3- 4?=r", None);
        check("no quorum", "1* 2- 3- 4? 5?", None);
    }

    #[test]
    fn a_leaving_voter_is_replaced_or_another_is_dropped_with_it() {
        check("a learner replaces it", "1* 2 3=l 4?", voters(&[1, 2, 4]));
        check("no learner: both others vote", "1* 2 3=l", voters(&[1, 2]));
        check("the same for a dead one", "1* 2 3-=l", voters(&[1, 2]));
        check("and for a demoted one", "1* 2 3=s", voters(&[1, 2]));
        check("while its replacement catches up", "1* 2 3-=l 4!", voters(&[1, 2]));
        check("not while one of the two is dead", "1* 2- 3=l", None);
        check("or may be", "1* 2~ 3=l", None);
        check("one of two is replaced", "1* 2=l 3?", voters(&[1, 3]));
        check("one of two leaves", "1* 2=l", voters(&[1]));
        check("the only voter leaves two masters", "1*=l 2? 3?", voters(&[2, 3]));
        check("five become three", "1* 2 3 4 5=l", voters(&[1, 2, 3]));
        check("the dead one is dropped with it", "1* 2- 3 4 5=l", voters(&[1, 3, 4]));
        check("demoted, with a learner", "1* 2=s 3 4?", voters(&[1, 3, 4]));
        check("two at once", "1* 2 3 4=l 5=l", voters(&[1, 2, 3]));
        check(
            "the leader transfers leadership first",
            "1*=l 2 3",
            Some(Change::TransferLeadership(ids(&[2, 3]))),
        );
        check("the last voter stays", "1*=l", None);
        check("unless a learner can replace it", "1*=l 2?", voters(&[2]));
        check("too few live to commit it", "1* 2- 3- 4 5-=l", None);
        check("the others must be a quorum", "1* 2- 3=l 4- 5", voters(&[1, 2, 5]));
    }

    #[test]
    fn a_machine_that_lost_its_data_replaces_itself() {
        check("once it has caught up", "1* 2-@m2 3 4?@m2", voters(&[1, 3, 4]));
        check("not before", "1* 2-@m2 3 4!@m2", None);
        check("before other learners", "1* 2-@m2 3 4? 5?@m2", voters(&[1, 3, 5]));
        check("then the old id is removed", "1* 2?-@m2 3 4@m2", Some(Change::Remove(id(2))));
        check("a learner's at once", "1* 2?-@r=r 3!@r=r", Some(Change::Remove(id(2))));
    }

    #[test]
    fn a_leaving_learner_is_removed_once_stopped_or_drained() {
        check("it still serves", "1* 2?=l", None);
        check("it is gone", "1* 2?-=l", Some(Change::Remove(id(2))));
        let mut late = view("1* 2?=l");
        member(&mut late, 2).leaving_for = Duration::from_secs(60);
        assert_eq!(next_change(&late), Some(Change::Remove(id(2))));
        check("a dead learner that was not removed", "1* 2?-", None);
    }

    #[test]
    fn an_even_number_of_voters_becomes_odd() {
        check("one more", "1* 2 3 4 5?", voters(&[1, 2, 3, 4, 5]));
        check("one less", "1* 2 3 4", voters(&[1, 2, 3]));
        check("the dead one", "1* 2- 3 4", voters(&[1, 3, 4]));
        check("the damaged one", "1* 2# 3 4", voters(&[1, 3, 4]));
        check("two voters stay", "1* 2", None);
        check("until a third joins", "1* 2 3?", voters(&[1, 2, 3]));
    }

    /// From every small view the changes come to an end, and the living members can commit each of
    /// them.
    #[test]
    fn planned_changes_are_safe_and_come_to_an_end() {
        let words = ["", "-", "=l", "-=l", "=s", "?", "?-", "?=l", "!", "?=r"];
        for a in words {
            for b in words {
                for c in words {
                    for d in words {
                        let mut now = view(&format!("1* 2{a} 3{b} 4{c} 5{d}"));
                        let before = format!("{a:?} {b:?} {c:?} {d:?}");
                        apply_changes(&mut now, &before);
                    }
                }
            }
        }
    }

    fn apply_changes(now: &mut ClusterView, start: &str) {
        for _ in 0..20 {
            match next_change(now) {
                None => return,
                Some(Change::SetVoters(target)) => {
                    assert!(can_commit(now, &target, None), "{start}: {target:?}");
                    assert!(
                        target.len() == 2 || !target.len().is_multiple_of(2),
                        "{start}: {target:?} is even"
                    );
                    let staying = now.voters().filter(|voter| !should_leave(now, voter));
                    assert!(
                        target.len() >= staying.count().min(2),
                        "{start}: {target:?} leaves one copy"
                    );
                    for (id, seen) in &mut now.members {
                        seen.is_voter = target.contains(id);
                    }
                }
                Some(Change::Remove(id)) => {
                    assert!(!now.members[&id].is_voter, "{start}: {id} votes");
                    now.members.remove(&id);
                }
                Some(Change::TransferLeadership(ids)) => now.leader = *ids.first().unwrap(),
                Some(other) => unreachable!("{other:?}"),
            }
        }
        panic!("{start}: no end");
    }
}
