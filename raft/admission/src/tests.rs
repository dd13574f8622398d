//! Tests of the rules that shorten a wait or help outside the fault model. `tests/model_check` covers the others.

use crate::*;

const BIRTH: u64 = 7;
const VOTE: Ballot = Ballot { term: 2, candidate: 1 };
const LAST: Position = Position { leader: VOTE, entries: 9 };

/// Founder 1, whose settings name nobody else. A peer's address is its id.
fn opened(disk: Disk) -> Admission<u64> {
    Admission::new(Settings { founder: Some(1), ..Settings::default() }, Disk { birth: BIRTH, ..disk })
}

fn used() -> Disk {
    Disk { id: 1, has_vote: true, last: LAST, ..Disk::default() }
}

fn checking(others: &[u64]) -> (Admission<u64>, Log<u64>) {
    let mut admission = opened(used());
    admission.advance(&Decision::Resume(1));
    let masters = others.iter().map(|id| (*id, *id)).collect();
    (
        admission,
        Log { vote: VOTE, last: LAST, masters, is_only_voter: others.is_empty(), last_id: None, lineage: Some(5) },
    )
}

/// Asserts a decision, and that it is another without the rule.
#[track_caller]
fn needs(rule: &str, admission: &mut Admission<u64>, log: &Log<u64>, expected: Decision<u64>) {
    let others: Vec<_> = Rule::ALL.into_iter().filter(|other| other.name != rule).collect();
    assert_eq!(admission.decide(log).1, expected);
    assert_ne!(admission.decide_by(&others, log).1, expected);
    admission.advance(&expected);
}

#[test]
fn a_damaged_member_needs_a_new_id() {
    let mut admission = opened(Disk { damage: Some("bad".into()), ..used() });
    assert_eq!(admission.reply(), None);
    needs("damaged", &mut admission, &Log::default(), Decision::Fence(Loss::Damage("bad".into())));
    assert_eq!(admission.reply(), Some(Reply::Lost));
}

#[test]
fn a_starting_member_never_says_that_it_is_empty() {
    assert_eq!(opened(used()).reply(), None);
    assert_eq!(checking(&[2, 3]).0.reply(), None);
    assert_eq!(opened(Disk::default()).reply(), Some(Reply::Empty(BIRTH)));
}

#[test]
fn a_lone_founder_listens_for_callers() {
    let mut admission = opened(Disk::default());
    needs("listen-first", &mut admission, &Log::default(), Decision::Wait(Wait::Callers));
    admission.hear_caller(2);
    admission.time_out();
    needs("cluster-exists", &mut admission, &Log::default(), Decision::Wait(Wait::Cluster(vec![2])));
}

#[test]
fn a_founder_that_got_no_id_waits_for_the_cluster() {
    let settings = Settings { founder: Some(1), founders: vec![(2, 2), (3, 3)], ..Settings::default() };
    let mut admission = Admission::new(settings, Disk { birth: BIRTH, ..Disk::default() });
    admission.hear(2, Reply::Empty(8));
    admission.hear(3, Reply::Member(Testimony { is_formed: true, ..Testimony::default() }));
    needs("join", &mut admission, &Log::default(), Decision::Join(vec![3]));
    needs("cluster-exists", &mut admission, &Log::default(), Decision::Wait(Wait::Cluster(vec![2, 3])));
}

#[test]
fn a_damaged_lone_member_gives_up() {
    let mut admission = opened(used());
    admission.advance(&Decision::Fence(Loss::LogDeleted));
    admission.time_out();
    needs("no-peers", &mut admission, &Log::default(), Decision::GiveUp(Loss::LogDeleted));
}

#[test]
fn a_lone_master_may_go_back_to_any_copy() {
    let admission = opened(Disk { listed: Position { entries: 20, ..LAST }, ..used() });
    assert_eq!(admission.decide(&Log::default()).1, Decision::Resume(1));
}

#[test]
fn the_only_voter_yields_to_its_own_later_members() {
    let (mut admission, mut log) = checking(&[]);
    admission.advance(&Decision::Admit(VOTE));
    log.last_id = Some(2);
    // A member that it has removed, and one of the cluster that it was restored from.
    admission.hear(2, Reply::Member(Testimony { id: 2, your_birth: BIRTH, ..Testimony::default() }));
    admission.hear(4, Reply::Member(Testimony { id: 4, you_were_removed: true, ..Testimony::default() }));
    assert_eq!(admission.decide(&log).1, Decision::Stay);
    assert_eq!(admission.decide(&Log { last_id: None, ..log.clone() }).1, Decision::Stay);

    // One that follows a clone.
    admission.hear_caller(5);
    admission.hear(5, Reply::Member(Testimony { id: 5, your_birth: BIRTH, vote: VOTE, ..Testimony::default() }));
    assert_eq!(admission.decide(&log).1, Decision::Stay);

    let mut replaced = admission.clone();
    replaced.hear(3, Reply::Member(Testimony { id: 3, lineage: log.lineage, ..Testimony::default() }));
    needs("lost-member", &mut replaced, &log, Decision::Fence(Loss::Member(3)));
    admission.hear(3, Reply::Member(Testimony { id: 3, your_birth: BIRTH, ..Testimony::default() }));
    needs("lost-member", &mut admission, &log, Decision::Fence(Loss::Member(3)));
}

#[test]
fn a_member_does_not_campaign_twice_in_a_term() {
    let (mut admission, log) = checking(&[2, 3]);
    admission.hear(2, Reply::Member(Testimony { vote: Ballot { term: 3, candidate: 1 }, ..Testimony::default() }));
    needs("lost-campaign", &mut admission, &log, Decision::Fence(Loss::Campaign(3)));
}

#[test]
fn a_leader_with_a_quorum_ends_the_wait() {
    let (mut admission, log) = checking(&[2, 3, 4, 5]);
    let vote = Ballot { term: 3, candidate: 2 };
    admission.hear(2, Reply::Member(Testimony { vote, leads: true, ..Testimony::default() }));
    needs("leader-confirms", &mut admission, &log, Decision::Admit(vote));
}

#[test]
fn a_member_alone_waits_for_unknown_witnesses() {
    let (mut admission, log) = checking(&[2, 3]);
    admission.hear(2, Reply::Absent);
    admission.hear(3, Reply::Absent);
    needs("alone", &mut admission, &log, Decision::Wait(Wait::Contact(vec![2, 3])));
    assert!(!admission.is_timer_running(&log));

    admission.hear_caller(4);
    let last = Position { entries: 20, ..LAST };
    admission.hear(3, Reply::Member(Testimony { last, masters: vec![(5, 5)], ..Testimony::default() }));
    needs("witnesses", &mut admission, &log, Decision::Wait(Wait::Witnesses(vec![4, 5])));
}

#[test]
fn a_longer_log_of_an_earlier_leader_lacks_entries() {
    let at = |term, entries| Position { leader: Ballot { term, candidate: 1 }, entries };
    assert_eq!([at(2, 9), at(0, 9), at(2, 10), at(3, 5)].map(|stored| LAST.lacks(stored)), [false, false, true, true]);
}
