//! Orders about the members, and the leader's decision about each. Pure, so that tables can test
//! it.
//!
//! No answer rests on an uncommitted membership: a repeated order would find the entry of its first
//! attempt, be told "done", and lose that entry with the leader.

use pb::administer_response::Result as Answer;
use planted_bugs::planted;
use raft_membership::{MemberId, majority};
use raft_proto::peer as pb;
use raft_state::store::MemberKind;

use crate::members::change::Change;
use crate::members::kind_change::{self, KindChange};
use crate::members::view::{ClusterView, Liveness, MemberView};
use crate::peer::address_book::is_unspecified;
use crate::raft::types::Address;

/// What is asked of the leader.
#[derive(Clone, Debug)]
pub(crate) enum Order {
    /// Adds a learner. One without an id only asks whether it may join, and gets the id that is
    /// reserved for it, if there is one.
    Add(Option<MemberId>, Address),
    SetKind(MemberId, MemberKind),
    SetPeerAddress(MemberId, String),
    /// A member reports the addresses that it was started with.
    Started(MemberId, Address, AnswersAt),
    Transfer(MemberId),
    /// A member that is being removed has stopped serving.
    Left(MemberId),
    /// A damaged member asks whether it may stop, to be rebuilt.
    StepDown(MemberId),
}

/// The peer address at which the leader reaches a member that reports its addresses.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AnswersAt {
    /// The one in the membership. It stays, also if the member answers at both.
    Known,
    Reported,
    Neither,
}

/// What the leader does about an order.
#[derive(Debug, PartialEq)]
pub(crate) enum Decision {
    /// It answers, once a quorum has confirmed that it leads.
    Answer(Answer),
    /// It answers once this change is committed.
    Change(Change, Answer),
    /// It cannot decide yet, for this reason.
    Later(String),
}

/// Decides an order. `is_retired` says whether an id was removed from the cluster.
pub(crate) fn decide(
    view: &ClusterView,
    order: Order,
    is_retired: impl Fn(MemberId) -> bool,
) -> Decision {
    let with_member = |id, decide: &dyn Fn(&MemberView) -> Decision| {
        view.members.get(&id).map_or_else(|| unknown(id), decide)
    };
    let decision = match order {
        Order::Add(Some(id), _) if is_retired(id) => {
            refuse(format!("id {id} was removed from the cluster and is not used again"))
        }
        Order::Add(id, address) => add(view, id, address),
        Order::SetKind(id, MemberKind::Leaving) if is_retired(id) => done(),
        Order::SetKind(id, kind) => with_member(id, &|member| set_kind(view, member, kind)),
        Order::SetPeerAddress(id, peer) => {
            with_member(id, &|member| set_peer_address(view, member, &peer))
        }
        Order::Started(id, reported, answers_at) => {
            with_member(id, &|member| set_started_addresses(member, &reported, answers_at))
        }
        Order::Transfer(id) => with_member(id, &|member| transfer(view, member)),
        Order::Left(id) => view.members.get(&id).map_or_else(done, remove_drained),
        Order::StepDown(id) => view.members.get(&id).map_or_else(done, |it| step_down(view, it)),
    };

    match decision {
        // Another leader may be what gets the membership committed.
        Decision::Change(Change::TransferLeadership(_), _) => decision,
        _ if !view.is_committed() && !planted!(UncommittedChangeAcknowledged) => {
            Decision::Later("a change of the membership is not committed yet".to_owned())
        }
        Decision::Answer(Answer::Unknown(_)) if !view.is_applied => {
            Decision::Later("the membership is changing".to_owned())
        }
        _ => decision,
    }
}

fn done() -> Decision {
    Decision::Answer(Answer::Done(String::new()))
}

fn refuse(why: String) -> Decision {
    Decision::Answer(Answer::Refused(why))
}

fn unknown(id: MemberId) -> Decision {
    Decision::Answer(Answer::Unknown(no_such_member(id.get())))
}

pub(crate) fn no_such_member(id: u64) -> String {
    format!("the cluster has no member {id}")
}

fn change(change: Change) -> Decision {
    Decision::Change(change, Answer::Done(String::new()))
}

fn unheard(member: &MemberView) -> Decision {
    Decision::Later(format!("{} has not answered the new leader yet", member.name()))
}

fn add(view: &ClusterView, id: Option<MemberId>, address: Address) -> Decision {
    if id.is_some_and(|id| view.members.contains_key(&id)) {
        return done();
    }

    // A machine that lost its data joins under its old name, which is refused while the old member
    // lives.
    let is_namesake = |known: &&MemberView| {
        !address.is_reserved()
            && known.name() == address.name
            && known.kind() != MemberKind::Leaving
    };
    for known in view.members.values().filter(is_namesake) {
        match view.liveness(known) {
            Liveness::Alive => {
                return refuse(format!(
                    "{} is alive as member {}: stop it first, or choose another name",
                    address.name, known.id
                ));
            }
            Liveness::Unheard => return unheard(known),
            Liveness::Silent => {}
        }
    }

    match (id, view.members.values().find(|known| known.address.peer == address.peer)) {
        (_, Some(_)) if address.is_reserved() => {
            refuse(format!("{} is a member's address already", address.peer))
        }
        // A reserved id is handed out only once. The next request from this address gets a new id,
        // even if it is the same member after a lost answer.
        (None, Some(known)) if known.address.is_reserved() => {
            let kind =
                if address.kind == MemberKind::Replica { address.kind } else { known.kind() };
            let joined = Change::Set(known.id, Address { kind, ..address });
            Decision::Change(joined, Answer::Reserved(known.id.get()))
        }
        (None, _) => done(),
        (Some(id), _) => change(Change::Add(id, address)),
    }
}

fn set_kind(view: &ClusterView, member: &MemberView, kind: MemberKind) -> Decision {
    match kind_change::check(view, member, kind) {
        KindChange::Already => done(),
        KindChange::Refused(why) if view.is_uncertain() => Decision::Later(why),
        KindChange::Refused(why) => refuse(why),
        KindChange::Set(Some(_)) if view.liveness(member) == Liveness::Unheard => unheard(member),
        KindChange::Set(note) => {
            let address = Address { kind, ..member.address.clone() };
            Decision::Change(
                Change::Set(member.id, address),
                Answer::Done(note.unwrap_or_default()),
            )
        }
    }
}

fn set_peer_address(view: &ClusterView, member: &MemberView, peer: &str) -> Decision {
    if member.address.peer == peer {
        return done();
    }
    if view.members.values().any(|other| other.address.peer == peer) {
        return refuse(format!("{peer} is a member's address already"));
    }
    change(Change::Set(member.id, Address { peer: peer.to_owned(), ..member.address.clone() }))
}

/// Merges the addresses that a member was started with into those of the membership.
fn set_started_addresses(
    member: &MemberView,
    reported: &Address,
    answers_at: AnswersAt,
) -> Decision {
    let mut address = Address { etcd: reported.etcd.clone(), ..member.address.clone() };
    if !reported.api.is_empty() && !is_unspecified(&reported.api) {
        address.api.clone_from(&reported.api);
    }
    match answers_at {
        AnswersAt::Known => {}
        AnswersAt::Reported => address.peer.clone_from(&reported.peer),
        AnswersAt::Neither => {
            return refuse(format!(
                "it is unreachable at {}: set its address with --advertise-peer",
                reported.peer
            ));
        }
    }
    if address == member.address { done() } else { change(Change::Set(member.id, address)) }
}

fn transfer(view: &ClusterView, to: &MemberView) -> Decision {
    let name = to.name();
    if to.id == view.leader {
        return done();
    }
    if !to.is_voter {
        return refuse(format!("{name} does not vote, so it cannot lead"));
    }
    if view.liveness(to) == Liveness::Silent {
        return refuse(format!("{name} does not answer"));
    }
    if view.must_not_lead(to) {
        let fault = if to.is_damaged() { "damaged" } else { "nearly full" };
        return refuse(format!("the disk of {name} is {fault}"));
    }
    // Otherwise: the successor has just frozen, the transfer ends in an election, and the repeated
    // order costs another one.
    if !view.is_answering(to) {
        return Decision::Later(format!("{name} does not answer"));
    }
    change(Change::TransferLeadership([to.id].into()))
}

fn remove_drained(member: &MemberView) -> Decision {
    let name = member.name();
    if member.kind() != MemberKind::Leaving {
        return refuse(format!("{name} is not leaving: trireme cluster remove {name}"));
    }
    if member.is_voter {
        return Decision::Later(format!("{name} still votes"));
    }
    change(Change::Remove(member.id))
}

/// A damaged member may stop once it does not vote. Its committed demotion is its permit, so every
/// later leader knows that the next damaged member cannot count on it.
fn step_down(view: &ClusterView, damaged: &MemberView) -> Decision {
    if !damaged.is_voter {
        return done();
    }
    if view.is_joint {
        return Decision::Later("the voters are changing".to_owned());
    }
    let mut voters = view.voter_ids();
    if voters.len() == 1 {
        let why =
            "no other voter has its data: add masters, or restore a backup into a new cluster";
        return refuse(why.to_owned());
    }
    if damaged.id == view.leader {
        return refuse("it leads, and no sound voter has taken over".to_owned());
    }

    // A voter that died just before the damage was found has not been silent for long.
    let has_answered_since = |voter: &MemberView| voter.silence <= damaged.damaged_for;
    let can_stay = |voter: &&MemberView| {
        voter.id != damaged.id
            && view.keeps_up(voter)
            && view.is_answering(voter)
            && view.has_room(voter)
            && has_answered_since(voter)
    };
    if view.voters().filter(can_stay).count() < majority(voters.len()) {
        return refuse(TOO_FEW_VOTERS.to_owned());
    }
    voters.remove(&damaged.id);
    change(Change::SetVoters(voters))
}

/// Why a damaged voter stays.
pub(crate) const TOO_FEW_VOTERS: &str =
    "the other voters that answer, keep up and have room are too few for a quorum";

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::members::view::fixtures::{id, ids, member, view};
    use crate::raft::types::log_id;

    /// The id 9 is retired.
    fn decided(view: &ClusterView, order: Order) -> Decision {
        decide(view, order, |it| it == id(9))
    }

    fn joiner(name: &str, peer: &str) -> Address {
        Address { name: name.to_owned(), peer: peer.to_owned(), ..Address::default() }
    }

    #[test]
    fn no_answer_rests_on_an_uncommitted_membership() {
        let mut view = view("1* 2 3 4?=s 5?#");
        for order in [
            Order::Add(Some(id(4)), joiner("m4", "peer4")),
            Order::Add(Some(id(9)), joiner("m9", "peer9")),
            Order::Add(None, joiner("", "peer4")),
            Order::Add(None, joiner("m6", "peer6")),
            Order::SetKind(id(4), MemberKind::Standby),
            Order::SetKind(id(9), MemberKind::Leaving),
            Order::SetKind(id(7), MemberKind::Leaving),
            Order::SetPeerAddress(id(2), "peer2".to_owned()),
            Order::SetPeerAddress(id(2), "peer3".to_owned()),
            Order::Started(id(2), joiner("m2", "peer2"), AnswersAt::Known),
            Order::Transfer(id(4)),
            Order::Left(id(7)),
            Order::StepDown(id(5)),
        ] {
            view.membership_at = None;
            assert!(matches!(decided(&view, order.clone()), Decision::Answer(_)), "{order:?}");
            view.membership_at = Some(log_id(1, 1, 7));
            assert!(matches!(decided(&view, order.clone()), Decision::Later(_)), "{order:?}");
        }
        let transfer = change(Change::TransferLeadership(ids(&[2])));
        assert_eq!(decided(&view, Order::Transfer(id(2))), transfer);
    }

    #[test]
    fn orders_wait_for_a_member_that_a_new_leader_has_not_heard() {
        let rejoin = Order::Add(Some(id(5)), joiner("m3", "peer3"));
        let promote = Order::SetKind(id(4), MemberKind::Master);
        for (text, order, expected) in [
            ("1* 2 3", &rejoin, "is alive as member 3"),
            ("1* 2 3~", &rejoin, "Later"),
            ("1* 2 3-", &rejoin, "Add"),
            ("1* 2 3~", &Order::Transfer(id(3)), "Later"),
            ("1* 2 3-", &Order::Transfer(id(3)), "Refused"),
            ("1* 2 3#", &Order::Transfer(id(3)), "is damaged"),
            ("1* 2 3%", &Order::Transfer(id(3)), "is nearly full"),
            ("1* 2 4?~=s", &promote, "Later"),
            ("1* 2 4?-=s", &promote, "m4 does not answer"),
        ] {
            let decision = format!("{:?}", decided(&view(text), order.clone()));
            assert!(decision.contains(expected), "{text}: {decision}");
        }
    }

    #[test]
    fn a_damaged_voter_is_demoted_when_the_others_are_a_quorum() {
        let step_down = |view: &ClusterView| decided(view, Order::StepDown(id(2)));
        let demoted = |staying| change(Change::SetVoters(ids(staying)));
        let too_few = || refuse(TOO_FEW_VOTERS.to_owned());
        for (what, text, expected) in [
            ("one of three", "1* 2# 3", demoted(&[1, 3])),
            ("the first of two damaged ones", "1* 2# 3#", demoted(&[1, 3])),
            ("the second", "1* 2# 3?#", too_few()),
            ("beside a dead one", "1* 2# 3-", too_few()),
            ("beside one that may be dead", "1* 2# 3~", too_few()),
            ("beside a full one", "1* 2# 3%", too_few()),
            ("one of five, beside a dead one", "1* 2# 3- 4 5", demoted(&[1, 3, 4, 5])),
            ("beside two dead ones", "1* 2# 3- 4- 5", too_few()),
            ("a learner", "1* 2?# 3 4-", done()),
        ] {
            assert_eq!(step_down(&view(text)), expected, "{what}");
        }
        for text in ["2*#", "2*# 1?", "2*# 1 3"] {
            assert!(
                matches!(step_down(&view(text)), Decision::Answer(Answer::Refused(_))),
                "{text}"
            );
        }

        let mut lagging = view("1* 2# 3");
        member(&mut lagging, 3).matched = Some(log_id(1, 1, 0));
        assert_eq!(step_down(&lagging), too_few());
        let mut just_died = view("1* 2# 3");
        member(&mut just_died, 2).damaged_for = Some(Duration::from_millis(50));
        member(&mut just_died, 3).silence = Some(Duration::from_millis(60));
        assert_eq!(step_down(&just_died), too_few());
    }
}
