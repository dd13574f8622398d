use super::Action::{PauseForElection, Transfer, TransferWithoutCatchUp};
use super::Reason::*;
use super::*;
use crate::election::observation::fixtures::{damage_disks, entry, fill_disks, healthy, voter};
use crate::members::view::AckedAt;
use crate::members::view::fixtures::{id, view};

const CHECK: Duration = Duration::from_millis(25);
const SECOND: Duration = Duration::from_secs(1);

/// What is wrong with a healthy cluster, so many milliseconds after it began.
type Fault = fn(&mut Observation, u64);

/// The decisions of a leader that keeps a fault for so long, each with its time in milliseconds.
fn decisions(fault: Fault, length: Duration) -> Vec<(u64, Decision)> {
    let mut policy = HandoverPolicy::default();
    let begun = Instant::now();
    let first_ack: AckedAt = openraft::Instant::now();
    let times = (0..).map(|check| CHECK * check).take_while(|time| *time < length);
    let decide = |time: Duration| {
        let ms = u64::try_from(time.as_millis()).unwrap();
        let mut seen = healthy(begun + time, first_ack + time);
        fault(&mut seen, ms);
        (ms, policy.decide(&seen, CHECK, false))
    };
    times.map(decide).collect()
}

fn attempts(fault: Fault, length: Duration) -> Vec<(u64, Action)> {
    let actions = decisions(fault, length).into_iter().map(|(ms, it)| (ms, it.action));
    actions.filter(|(_, action)| !matches!(action, Action::Stay(_))).collect()
}

fn stuck_disk(seen: &mut Observation, _: u64) {
    seen.oldest_write = Some(7);
    seen.stored = entry(9);
}

fn locked_out(seen: &mut Observation, _: u64) {
    voter(seen, 2).report.unreached = vec![1];
}

fn closed_port(seen: &mut Observation, ms: u64) {
    locked_out(seen, ms);
    voter(seen, 3).report.unreached = vec![1];
}

fn higher_priority(seen: &mut Observation, _: u64) {
    voter(seen, 2).report.timing.as_mut().unwrap().leader_priority = 200;
}

fn stalled_entry(seen: &mut Observation, _: u64) {
    seen.cluster.last_index = Some(11);
}

/// Of five voters, the leader reaches only 3, and 2, which refuses entries again and again.
fn full_follower(seen: &mut Observation, ms: u64) {
    seen.cluster = view("1* 2% 3 4- 5-");
    seen.cluster.last_index = Some(11);
    for number in [2, 3] {
        voter(seen, number).matched = entry(number + 8);
        voter(seen, number).silence = Some(Duration::ZERO);
    }
    voter(seen, 2).report.received_bytes = ms;
}

/// The term has just begun, and only 2 has reported on its disk.
fn new_and_full(seen: &mut Observation, ms: u64) {
    seen.cluster.leading_for = Duration::from_millis(ms);
    seen.cluster.disks.with_room.remove(&3);
    fill_disks(seen, &[1]);
}

/// No quorum has answered for this long.
fn unanswered(seen: &mut Observation, ms: u64) {
    let age = Duration::from_millis(ms);
    seen.quorum_acked = seen.quorum_acked.map(|at| at - age);
    seen.quorum_ack_age = Some(age);
}

/// All links fail for 300 ms of each 400.
fn flapping(seen: &mut Observation, ms: u64) {
    if ms % 400 < 300 {
        unanswered(seen, ms % 400);
    }
    seen.cluster.members.values_mut().for_each(|voter| voter.gaps = 2);
}

#[test]
fn a_leader_gives_way_for_a_fault_that_lasts() {
    let across = |reason| TransferWithoutCatchUp { same_side: BTreeSet::new(), reason };
    let cases: [(&str, Fault, u64, Action); 17] = [
        (
            "3 connects to a quorum with room",
            full_follower,
            400,
            Transfer { to: id(3), reason: FullFollowers },
        ),
        (
            "a damaged state, of which 3 needs a snapshot",
            |seen, _| {
                seen.has_damaged_state = true;
                seen.is_sending_snapshot = true;
                voter(seen, 3).matched = None;
                seen.cluster.last_index = Some(1_000);
                voter(seen, 2).matched = entry(1_000);
            },
            0,
            Transfer { to: id(2), reason: DamagedDisk },
        ),
        (
            "damage, and 3 has some too",
            |seen, _| damage_disks(seen, &[1, 3]),
            0,
            Transfer { to: id(2), reason: DamagedDisk },
        ),
        (
            "a full disk, and both others are damaged",
            |seen, _| {
                fill_disks(seen, &[1]);
                damage_disks(seen, &[2, 3]);
            },
            0,
            Transfer { to: id(3), reason: FullDisk },
        ),
        (
            "a full disk",
            |seen, _| fill_disks(seen, &[1]),
            0,
            Transfer { to: id(3), reason: FullDisk },
        ),
        (
            "a full disk, and a follower that connects to nobody",
            |seen, _| {
                fill_disks(seen, &[1]);
                voter(seen, 3).report.unreached = vec![1, 2];
            },
            0,
            Transfer { to: id(2), reason: FullDisk },
        ),
        (
            "a new leader is full, and 3 never reports",
            |seen, ms| new_and_full(seen, ms),
            1500,
            Transfer { to: id(2), reason: FullDisk },
        ),
        (
            "the same, and 3 reports room",
            |seen, ms| {
                new_and_full(seen, ms);
                seen.cluster.disks.with_room.extend((ms >= 200).then_some(3));
            },
            200,
            Transfer { to: id(3), reason: FullDisk },
        ),
        ("a stuck log", stuck_disk, 1500, Transfer { to: id(3), reason: StuckDisk }),
        (
            "a stuck apply",
            |seen, _| seen.applied = entry(9),
            1500,
            Transfer { to: id(3), reason: StuckDisk },
        ),
        ("a locked-out follower", locked_out, 600, Transfer { to: id(3), reason: Unreachable }),
        ("a higher priority", higher_priority, 5000, Transfer { to: id(2), reason: LowerPriority }),
        ("flapping links", flapping, 600, across(FlappingLinks)),
        ("an entry that arrives nowhere", stalled_entry, 600, across(StalledReplication)),
        (
            "the same for a new leader",
            |seen, ms| {
                stalled_entry(seen, ms);
                seen.is_new = true;
            },
            1200,
            across(StalledReplication),
        ),
        (
            "the same behind bulk data",
            |seen, ms| {
                stalled_entry(seen, ms);
                seen.is_sending_bulk = true;
            },
            4800,
            across(StalledReplication),
        ),
        (
            "a stuck disk, and one follower with the longer log",
            |seen, ms| {
                stuck_disk(seen, ms);
                voter(seen, 2).matched = entry(11);
            },
            1500,
            Transfer { to: id(2), reason: StuckDisk },
        ),
    ];
    for (case, fault, at_ms, action) in cases {
        assert_eq!(attempts(fault, SECOND * 6).first(), Some(&(at_ms, action)), "{case}");
    }
}

#[test]
fn a_leader_stays_where_no_other_would_do_better() {
    let cases: [(&str, Fault); 17] = [
        ("no fault", |_, _| {}),
        ("a full follower, and two voters are dead", |seen, ms| {
            full_follower(seen, ms);
            voter(seen, 3).report.unreached = vec![4, 5];
        }),
        ("a damaged state that no member needs", |seen, _| seen.has_damaged_state = true),
        ("two are damaged, and the third is down", |seen, _| {
            damage_disks(seen, &[1, 2]);
            voter(seen, 3).silence = None;
        }),
        ("two are damaged, and the third is full", |seen, _| {
            damage_disks(seen, &[1, 2]);
            fill_disks(seen, &[3]);
        }),
        ("a majority of disks is full", |seen, _| fill_disks(seen, &[1, 2])),
        ("a full disk, and the others have yet to report", |seen, _| {
            fill_disks(seen, &[1]);
            seen.cluster.disks.with_room.clear();
        }),
        ("a new leader is full, and 3 reports late that it is too", |seen, ms| {
            new_and_full(seen, ms);
            seen.cluster.disks.full.extend((ms >= 200).then_some(3));
        }),
        ("a locked-out follower, and the third is full", |seen, ms| {
            locked_out(seen, ms);
            fill_disks(seen, &[3]);
        }),
        ("a follower's disk is slow too", |seen, ms| {
            stuck_disk(seen, ms);
            voter(seen, 2).report.writing_us = Some(ms * 1000);
        }),
        ("a stuck disk, and a follower is down", |seen, ms| {
            stuck_disk(seen, ms);
            voter(seen, 2).silence = None;
        }),
        ("a locked-out follower, and the third is down", |seen, ms| {
            locked_out(seen, ms);
            voter(seen, 3).silence = None;
        }),
        ("the preferred member keeps crashing", |seen, ms| {
            higher_priority(seen, ms);
            voter(seen, 2).report.may_lead = ms % 4000 != 0;
        }),
        ("the preferred member would serve fewer", |seen, ms| {
            higher_priority(seen, ms);
            voter(seen, 3).report.unreached = vec![2];
        }),
        ("a large entry is arriving", |seen, ms| {
            stalled_entry(seen, ms);
            voter(seen, 2).report.received_bytes = ms;
        }),
        ("its own bulk data makes links flap", |seen, ms| {
            flapping(seen, ms);
            seen.is_sending_bulk = true;
        }),
        ("no quorum", |seen, ms| {
            stalled_entry(seen, ms);
            unanswered(seen, ms);
        }),
    ];
    for (case, fault) in cases {
        assert_eq!(attempts(fault, SECOND * 10), [], "{case}");
    }
}

#[test]
fn a_fault_that_others_may_share_allows_few_attempts() {
    let times = |fault, length| -> Vec<u64> {
        attempts(fault, length).into_iter().map(|(ms, _)| ms).collect()
    };
    assert_eq!(times(locked_out, SECOND * 61), [600, 900, 1200, 60_600, 60_900]);
    assert_eq!(times(|seen, _| damage_disks(seen, &[1]), SECOND * 10), [0, 300, 600]);
    assert_eq!(times(stuck_disk, SECOND * 3), [1500, 1800, 2100, 2400, 2700]);
    assert_eq!(times(|seen, _| fill_disks(seen, &[1]), SECOND), [0, 300, 600, 900]);
}

/// The number of hand-overs in each of five terms of one member, a second apart. Each term ends
/// after the second attempt would be due.
fn attempts_by_term(fault: Fault) -> [usize; 5] {
    let mut policy = HandoverPolicy::default();
    let begun = Instant::now();
    let first_ack: AckedAt = openraft::Instant::now();
    [0, 1, 2, 3, 4].map(|term| {
        policy.begin_term();
        let is_attempt = |check: &u32| {
            let time = SECOND * 2 * term + CHECK * *check;
            let mut seen = healthy(begun + time, first_ack + time);
            fault(&mut seen, 0);
            !matches!(policy.decide(&seen, CHECK, false).action, Action::Stay(_))
        };
        (0..40).filter(is_attempt).count()
    })
}

#[test]
fn a_repeated_attempt_counts_as_one_hand_over() {
    assert_eq!(attempts_by_term(locked_out), [2, 2, 1, 0, 0]);
}

#[test]
fn a_leader_to_which_no_majority_connects_always_gives_way() {
    assert_eq!(attempts_by_term(closed_port), [2; 5]);
}

#[test]
fn a_stall_that_outlasts_a_hand_over_pauses_the_leader() {
    let later = attempts(stalled_entry, SECOND * 3).split_off(1);
    assert_eq!(later, [(900, PauseForElection), (2100, PauseForElection)]);
    assert_eq!(changes_of_silence(stalled_entry), [925, 1700, 2125, 2900]);
}

#[test]
fn a_leader_without_a_quorum_alternates_pauses_and_heartbeats() {
    assert_eq!(changes_of_silence(unanswered), [400, 1200, 1500, 2300, 2600]);
}

fn changes_of_silence(fault: Fault) -> Vec<u64> {
    let all = decisions(fault, SECOND * 3);
    let changes = all.windows(2).filter(|pair| pair[0].1.is_silent != pair[1].1.is_silent);
    changes.map(|pair| pair[1].0).collect()
}

#[test]
fn only_a_fault_makes_a_leader_decline_its_return() {
    let declines = |fault| decisions(fault, SECOND * 6).iter().any(|(_, it)| it.is_failing);
    assert!(declines(stuck_disk) && declines(locked_out) && declines(stalled_entry));
    assert!(!declines(higher_priority));
}
