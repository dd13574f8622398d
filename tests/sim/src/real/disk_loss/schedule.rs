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
    schedule.add_step("wait for service");
    schedule.faults.sort_by_key(|fault| fault.at_us);
    schedule.faults
}

impl Schedule<'_> {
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
