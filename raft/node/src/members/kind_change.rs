//! Checks of a request to change a member's kind: whether it makes sense, and is safe now. Pure.

use raft_state::store::MemberKind;

use crate::members::autopilot_plan::target_voters;
use crate::members::view::{ClusterView, MemberView};

/// What to do about a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum KindChange {
    /// Nothing: the member has this kind already.
    Already,
    /// Set the kind, and autopilot does the rest. If autopilot has to wait, the text says for what.
    Set(Option<String>),
    /// Refuse it: it makes no sense, or is not safe now.
    Refused(String),
}

/// Checks a request to make a member one of this kind.
pub(crate) fn check(view: &ClusterView, member: &MemberView, kind: MemberKind) -> KindChange {
    let name = member.name();
    match (member.kind(), kind) {
        (MemberKind::Leaving, MemberKind::Leaving) => return KindChange::Already,
        (MemberKind::Leaving, _) => {
            return KindChange::Refused(format!(
                "{name} is leaving the cluster; add it again as a new member"
            ));
        }
        (MemberKind::Replica, MemberKind::Master | MemberKind::Standby) => {
            return KindChange::Refused(format!(
                "{name} is a read replica, which never votes; remove it and add it as a master"
            ));
        }
        (before, _) if before == kind && (kind != MemberKind::Master || member.is_voter) => {
            return KindChange::Already;
        }
        _ => {}
    }

    // Plan the voters as if the kind were set.
    let id = member.id;
    let mut changed = view.clone();
    changed.members.entry(id).and_modify(|member| member.address.kind = kind);
    let will_vote = target_voters(&changed).map(|voters| voters.contains(&id));

    if kind == MemberKind::Master {
        if will_vote == Some(true) {
            return KindChange::Set(None);
        }
        let blocker = promotion_blocker(&changed, &changed.members[&id]);
        return KindChange::Set(Some(blocker.unwrap_or_else(|| format!("{name} waits"))));
    }
    if !member.is_voter || will_vote == Some(false) {
        return KindChange::Set(None);
    }
    KindChange::Refused(refusal(view, name))
}

/// Why a voter must stay.
fn refusal(view: &ClusterView, name: &str) -> String {
    let voters = view.voters().count();
    if voters == 1 {
        return format!("{name} is the only voter: add another master first (trireme cluster add)");
    }
    let alive = view.voters().filter(|voter| view.is_alive(voter)).count();
    format!(
        "{alive} of {voters} voters answer, too few to continue without {name}: start or remove the others, or add masters (trireme cluster add) first"
    )
}

/// What a master waits for before it can vote; `None` when it votes, or is not meant to.
pub(crate) fn promotion_blocker(view: &ClusterView, member: &MemberView) -> Option<String> {
    if member.is_voter || !member.is_master() {
        return None;
    }
    let name = member.name();
    if !view.is_alive(member) {
        return Some(format!("{name} does not answer"));
    }
    if member.is_damaged() {
        return Some(format!("{name} is damaged, and must be rebuilt"));
    }
    let lag = view.lag(member);
    if !view.policy.is_caught_up(lag) {
        return Some(format!("{name} is catching up, {lag} entries behind"));
    }
    if target_voters(view).is_some() {
        return None;
    }
    let voters = view.voters().count();
    Some(format!(
        "{name} waits as a learner until another master joins: the number of voters ({voters}) stays odd"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::view::fixtures::{self, view};

    #[test]
    fn a_request_is_accepted_refused_or_explained() {
        let check = |view: &ClusterView, id: u64, kind: MemberKind, expected: &str| {
            let answer = match check(view, &view.members[&fixtures::id(id)], kind) {
                KindChange::Already => "already".to_owned(),
                KindChange::Set(None) => "done".to_owned(),
                KindChange::Set(Some(note)) => note,
                KindChange::Refused(why) => why,
            };
            assert!(answer.contains(expected), "{id} as {kind:?}: {answer}");
        };
        let three = view("1* 2 3 4? 5?=r");
        check(&three, 2, MemberKind::Master, "already");
        check(
            &three,
            4,
            MemberKind::Master,
            "until another master joins: the number of voters (3) stays odd",
        );
        check(&three, 5, MemberKind::Master, "a read replica, which never votes");
        check(&three, 5, MemberKind::Leaving, "done");
        check(&three, 3, MemberKind::Leaving, "done");
        check(&three, 3, MemberKind::Standby, "done");
        let one = view("1*");
        check(&one, 1, MemberKind::Leaving, "the only voter");
        let few_alive = view("1* 2 3- 4- 5-");
        check(&few_alive, 2, MemberKind::Leaving, "2 of 5 voters answer");
        check(&view("1* 2 3-"), 2, MemberKind::Leaving, "2 of 3 voters answer");
        check(&view("1* 2 3-"), 3, MemberKind::Leaving, "done");
    }
}
