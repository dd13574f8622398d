//! The schedule of a world that loses disks: phases that follow each other without a pause, each
//! with several faults at once.
//!
//! Each world draws from its own subset of the faults, so that long chains of a few kinds are
//! likely (swarm testing).

use super::faults;
use crate::common::fault::ScheduledFault;
use crate::common::rng::Rng;

const PARTITIONS: &[&str] =
    &["leader alone", "leader alone", "one alone", "halves", "one way", "bridge"];
const DISKS: &[&str] =
    &["empty disks", "partly deleted disks", "restored disks", "restored disks", "full disks"];
const PROCESSES: &[&str] =
    &["crash one", "crash one", "crash the leader", "crash all", "pause the followers"];
const MEMBERS: &[&str] = &["replace", "replace", "join", "membership", "transfer"];

/// Subsets whose faults interact most, which half of the worlds take: names, and in how many of a
/// thousand phases one of them happens.
const THEMES: &[&[(&[&str], u64)]] = &[
    &[
        (&["crash all"], 800),
        (&["empty disks", "empty disks", "partly deleted disks"], 700),
        (&["slow starts"], 500),
    ],
    &[(&["leader alone"], 900), (&["restored disks"], 500)],
    &[(&["leader alone", "one alone"], 900), (&["partly deleted disks"], 500)],
    &[(&["crash one", "one alone"], 1000), (&["replace"], 500)],
    &[(&["leader alone"], 600), (&["crash the leader"], 700)],
];

const STATE_DAMAGE: &[&str] =
    &["unnoticed bits", "bits in read tables", "states refuse writes", "bits before a start"];
const LOG_DAMAGE: &[&str] =
    &["bits in running logs", "bits in running logs", "a log's bit before a start"];
/// What damage overlaps with. Each lasts for its whole phase.
const BESIDE_DAMAGE: &[&str] = &[
    "crash one",
    "crash one",
    "crash one",
    "crash the leader",
    "full disks",
    "full disks",
    "one alone",
];
/// What follows damage within its phase.
const AFTER_DAMAGE: &[&str] = &["crash the leader", "crash one", "crash all", "transfer"];

struct Schedule<'a> {
    rng: &'a mut Rng,
    faults: Vec<ScheduledFault>,
    now_us: u64,
}

/// Draws the faults of a cluster with so many founders.
pub fn draw(rng: &mut Rng, founders: u64) -> Vec<ScheduledFault> {
    let groups: Vec<(Vec<&str>, u64)> = if rng.permille(500) {
        THEMES[rng.index(THEMES.len())]
            .iter()
            .map(|(names, chance_permille)| (names.to_vec(), *chance_permille))
            .collect()
    } else {
        let subset = |names: &[&'static str]| {
            let subset = (0..rng.between(1, 3)).map(|_| names[rng.index(names.len())]).collect();
            (subset, [0, 300, 600, 900][rng.index(4)])
        };
        [PARTITIONS, DISKS, PROCESSES, MEMBERS].map(subset).into()
    };
    let mut schedule = Schedule { rng, faults: Vec::new(), now_us: 0 };
    schedule.begin(founders);

    let phases = schedule.rng.between(4, 8);
    for phase in 0..phases {
        if phase + 2 == phases && schedule.rng.permille(500) {
            schedule.add("a majority may be lost", 0, 0);
        }
        if founders == 1 && schedule.rng.permille(100) {
            schedule.add_step("wait for calm");
            schedule.add_step("reset the only founder");
        }
        schedule.add_phase(&groups);
    }
    schedule.finish()
}

/// Draws phases in which bits flip, mostly while a member is down or a disk is full.
pub fn draw_damage(rng: &mut Rng) -> Vec<ScheduledFault> {
    let kinds = [STATE_DAMAGE, STATE_DAMAGE, LOG_DAMAGE, &[STATE_DAMAGE, LOG_DAMAGE].concat()]
        [rng.index(4)]
    .to_vec();
    let mut schedule = Schedule::formed(rng);
    for _ in 0..schedule.rng.between(1, 3) {
        // A member that has been down this long is dead to the others, and a full disk is known.
        let first_us = [0, 2_500_000, 2_500_000][schedule.rng.index(3)];
        let phase_us = first_us + schedule.rng.between(2_000_000, 3_500_000);
        if schedule.rng.permille(750) {
            schedule.add_one_of(BESIDE_DAMAGE, 0, phase_us);
        }
        for _ in 0..schedule.rng.between(1, 2) {
            let after_us = first_us + schedule.rng.below(500_000);
            schedule.add_one_of(&kinds, after_us, 0);
        }
        if schedule.rng.permille(400) {
            let after_us = first_us + schedule.rng.below(1_000_000);
            schedule.add_one_of(AFTER_DAMAGE, after_us, 100_000);
        }
        for after_us in [first_us / 2, first_us, first_us + 700_000] {
            schedule.add("writes", after_us, 0);
        }
        schedule.add("wait for service", phase_us - 2_000, 0);
        schedule.now_us += phase_us;
    }
    schedule.finish()
}

/// Draws changes of members that no follower can store, each followed by the leader's death.
pub fn draw_member_changes(rng: &mut Rng) -> Vec<ScheduledFault> {
    // An idle member checks its free space every two seconds.
    const NOTICED_US: u64 = 2_200_000;
    let mut schedule = Schedule::formed(rng);
    for _ in 0..schedule.rng.between(1, 2) {
        // Mostly after the leader's first attempt has timed out, and the order was repeated.
        let death_us = NOTICED_US + [200_000, 6_000_000, 6_000_000][schedule.rng.index(3)];
        let room_us = death_us - [0, 0, 0, 150_000][schedule.rng.index(4)];
        schedule.add("followers store nothing", 0, room_us);
        schedule.add("change a member", NOTICED_US, 0);
        schedule.add("crash the leader", death_us, 3_000_000);
        schedule.add("wait for service", death_us + 2_900_000, 0);
        schedule.now_us += death_us + 3_500_000;
    }
    schedule.finish()
}

impl<'a> Schedule<'a> {
    /// A schedule that begins when the cluster has formed, and has reached its feature level.
    fn formed(rng: &'a mut Rng) -> Self {
        let mut schedule = Self { rng, faults: Vec::new(), now_us: 0 };
        schedule.add("writes", 1_100_000, 0);
        schedule.now_us = 2_500_000;
        schedule.add_step("wait for calm");
        schedule
    }

    fn finish(mut self) -> Vec<ScheduledFault> {
        self.add_step("wait for service");
        self.faults.sort_by_key(|fault| fault.at_us);
        self.faults
    }

    fn add_one_of(&mut self, names: &[&str], after_us: u64, length_us: u64) {
        let name = names[self.rng.index(names.len())];
        self.add(name, after_us, length_us);
    }

    fn add(&mut self, name: &str, after_us: u64, length_us: u64) {
        let kind = faults::ALL.iter().position(|fault| fault.name == name).expect("a fault's name");
        self.faults.push(ScheduledFault {
            at_us: self.now_us + after_us,
            length_us,
            kind,
            seed: self.rng.draw(),
        });
    }

    /// Adds a fault that nothing overlaps.
    fn add_step(&mut self, name: &str) {
        self.add(name, 1_000, 0);
        self.now_us += 2_000;
    }

    /// Most clusters get time to form, and their members to become witnesses. The others meet
    /// faults while they are founded.
    fn begin(&mut self, founders: u64) {
        if self.rng.permille(600) {
            self.add("slow starts", 0, 0);
        }
        if founders == 1 {
            self.now_us += 1_100_000;
            self.add_step("join");
            self.add_step("join");
        }
        if self.rng.permille(850) {
            self.add("writes", 1_100_000, 0);
            self.now_us += 3_500_000;
        } else {
            self.now_us += self.rng.between(0, 200_000);
        }
    }

    /// `groups` has names of faults, and in how many of a thousand phases one of them happens.
    fn add_phase(&mut self, groups: &[(Vec<&str>, u64)]) {
        let phase_us = self.rng.between(1_000_000, 4_000_000);
        for (names, chance_permille) in groups {
            if !self.rng.permille(*chance_permille) {
                continue;
            }
            let name = names[self.rng.index(names.len())];
            let lasts = PARTITIONS.contains(&name) || name == "full disks";
            let after_us = if lasts {
                0
            } else {
                [0, 0, 150_000, self.rng.below(phase_us / 2)][self.rng.index(4)]
            };
            let rest_us = phase_us - after_us;
            let length_us = match name {
                "replace" => rest_us / 3,
                _ if lasts || (PROCESSES.contains(&name) && self.rng.permille(600)) => rest_us,
                _ => [0, self.rng.below(rest_us)][self.rng.index(2)],
            };
            self.add(name, after_us, length_us);
        }
        for after_us in [0, phase_us / 3] {
            if self.rng.permille(400) {
                self.add("writes", after_us, 0);
            }
        }
        if self.rng.permille(500) {
            self.add("wait for service", phase_us - 2_000, 0);
        }
        self.now_us += phase_us;
    }
}
