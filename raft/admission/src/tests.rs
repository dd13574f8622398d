//! Tests of the rules that shorten a wait or help outside the fault model. `tests/model_check`
//! covers the others.

use crate::*;

fn id(number: u64) -> MemberId {
    MemberId::new(number).unwrap()
}

fn birth() -> Option<Birth> {
    Birth::new(7)
}

fn vote() -> Ballot {
    Ballot::new(2, 1)
}

fn last() -> Position {
    Position { leader: vote(), entries: 9 }
}

/// Founder 1, whose settings name nobody else. A peer's address is its id.
fn opened(disk: Disk) -> Admission<u64> {
    Admission::new(
        Settings { founder: Some(id(1)), ..Settings::default() },
        Disk { birth: birth(), ..disk },
    )
}

fn used() -> Disk {
    Disk { id: Some(id(1)), has_vote: true, last: last(), ..Disk::default() }
}

fn checking(others: &[u64]) -> (Admission<u64>, Log<u64>) {
    let mut admission = opened(used());
    admission.advance(&Decision::Resume(id(1)));
    let masters = others.iter().map(|other| (id(*other), *other)).collect();
    (
        admission,
        Log {
            vote: vote(),
            last: last(),
            masters,
            is_only_voter: others.is_empty(),
            lineage: Some(5),
            ..Log::default()
        },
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
    assert_eq!(opened(Disk::default()).reply(), birth().map(Reply::Empty));
}

#[test]
fn a_lone_founder_listens_for_callers() {
    let mut admission = opened(Disk::default());
    needs("listen-first", &mut admission, &Log::default(), Decision::Wait(Wait::Callers));
    admission.hear_caller(2);
    admission.time_out();
    needs(
        "cluster-exists",
        &mut admission,
        &Log::default(),
        Decision::Wait(Wait::Cluster(vec![2])),
    );
}

#[test]
fn a_founder_that_got_no_id_waits_for_the_cluster() {
    let settings = Settings {
        founder: Some(id(1)),
        founders: vec![(id(2), 2), (id(3), 3)],
        ..Settings::default()
    };
    let mut admission = Admission::new(settings, Disk { birth: birth(), ..Disk::default() });
    admission.hear(2, Reply::Empty(Birth::new(8).unwrap()));
    admission.hear(3, Reply::Member(Testimony { is_formed: true, ..Testimony::default() }));
    needs("join", &mut admission, &Log::default(), Decision::Join(vec![3]));
    needs(
        "cluster-exists",
        &mut admission,
        &Log::default(),
        Decision::Wait(Wait::Cluster(vec![2, 3])),
    );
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
    let admission = opened(Disk { listed: Position { entries: 20, ..last() }, ..used() });
    assert_eq!(admission.decide(&Log::default()).1, Decision::Resume(id(1)));
}

#[test]
fn the_only_voter_yields_to_its_own_later_members() {
    let (mut admission, mut log) = checking(&[]);
    admission.advance(&Decision::Admit(vote()));
    log.is_ready = true;
    log.last_id = Some(id(2));
    // A member that it has removed, and one of the cluster that it was restored from.
    admission.hear(
        2,
        Reply::Member(Testimony { id: Some(id(2)), your_birth: birth(), ..Testimony::default() }),
    );
    admission.hear(
        4,
        Reply::Member(Testimony {
            id: Some(id(4)),
            you_were_removed: true,
            ..Testimony::default()
        }),
    );
    assert_eq!(admission.decide(&log).1, Decision::Stay);
    assert_eq!(admission.decide(&Log { is_ready: false, ..log.clone() }).1, Decision::Stay);

    // One that follows a clone.
    admission.hear_caller(5);
    admission.hear(
        5,
        Reply::Member(Testimony {
            id: Some(id(5)),
            your_birth: birth(),
            vote: vote(),
            ..Testimony::default()
        }),
    );
    assert_eq!(admission.decide(&log).1, Decision::Stay);

    let mut replaced = admission.clone();
    replaced.hear(
        3,
        Reply::Member(Testimony { id: Some(id(3)), lineage: log.lineage, ..Testimony::default() }),
    );
    needs("lost-member", &mut replaced, &log, Decision::Fence(Loss::Member(id(3))));
    admission.hear(
        3,
        Reply::Member(Testimony { id: Some(id(3)), your_birth: birth(), ..Testimony::default() }),
    );
    needs("lost-member", &mut admission, &log, Decision::Fence(Loss::Member(id(3))));
}

#[test]
fn a_member_does_not_campaign_twice_in_a_term() {
    let (mut admission, log) = checking(&[2, 3]);
    admission.hear(2, Reply::Member(Testimony { vote: Ballot::new(3, 1), ..Testimony::default() }));
    needs("lost-campaign", &mut admission, &log, Decision::Fence(Loss::Campaign(3)));
}

#[test]
fn a_granted_id_never_resumes_an_earlier_log() {
    let settings = Settings { granted: Some(id(4)), ..Settings::default() };
    let mut admission = Admission::new(settings.clone(), Disk { id: None, ..used() });
    needs("foreign-log", &mut admission, &Log::default(), Decision::Fence(Loss::ForeignLog));
    needs("granted", &mut admission, &Log::default(), Decision::Begin(id(4)));
    assert_eq!(admission.decide(&Log::default()).1, Decision::Stay);

    let mut restarted = Admission::new(settings, Disk { id: Some(id(4)), ..Disk::default() });
    needs("log-deleted", &mut restarted, &Log::default(), Decision::Fence(Loss::LogDeleted));
    assert_eq!(restarted.decide(&Log::default()).1, Decision::Wait(Wait::Callers));
}

#[test]
fn a_known_cluster_is_not_founded_again() {
    let emptied = |founders| {
        let settings = Settings {
            founder: Some(id(1)),
            founders,
            forbids_founding: true,
            ..Settings::default()
        };
        let mut admission = Admission::new(settings, Disk { birth: birth(), ..Disk::default() });
        admission.hear(2, Reply::Empty(Birth::new(8).unwrap()));
        admission.time_out();
        admission
    };
    needs("no-peers", &mut emptied(vec![]), &Log::default(), Decision::GiveUp(Loss::Emptied));
    needs(
        "cluster-exists",
        &mut emptied(vec![(id(2), 2)]),
        &Log::default(),
        Decision::Wait(Wait::Cluster(vec![2])),
    );
}

#[test]
#[should_panic(expected = "only after its check")]
fn a_fenced_member_cannot_be_admitted() {
    let (mut admission, _) = checking(&[2, 3]);
    admission.advance(&Decision::Fence(Loss::BehindList));
    admission.advance(&Decision::Admit(vote()));
}

#[test]
fn a_member_alone_waits_for_unknown_witnesses() {
    let (mut admission, log) = checking(&[2, 3]);
    admission.hear(2, Reply::Absent);
    admission.hear(3, Reply::Absent);
    needs("alone", &mut admission, &log, Decision::Wait(Wait::Contact(vec![2, 3])));
    assert!(!admission.is_timer_running(&log));

    admission.hear_caller(4);
    let last = Position { entries: 20, ..last() };
    admission.hear(
        3,
        Reply::Member(Testimony { last, masters: vec![(id(5), 5)], ..Testimony::default() }),
    );
    needs("witnesses", &mut admission, &log, Decision::Wait(Wait::Witnesses(vec![4, 5])));
}

#[test]
fn a_longer_log_of_an_earlier_leader_lacks_entries() {
    let at = |term, entries| Position { leader: Ballot::new(term, 1), entries };
    assert_eq!(
        [at(2, 9), at(0, 9), at(2, 10), at(3, 5)].map(|stored| last().lacks(stored)),
        [false, false, true, true]
    );
}
