//! The plan of a model world, drawn from a seed: settings, faults and workloads.
//!
//! Swarm testing (Groce et al., ISSTA 2012): each seed leaves most faults and workloads out, for
//! together they mask each other.

use super::faults;
use super::raft::Timing;
use super::settings::Settings;
use crate::common::fault::ScheduledFault;
use crate::common::link::LinkConditions;
use crate::common::rng::Rng;
use crate::overrides::PlanOverrides;
use crate::workloads::{self, Needs};

/// A plan.
#[derive(Clone, Debug)]
pub struct Plan {
    /// The settings of the world.
    pub settings: Settings,
    /// In order of time.
    pub faults: Vec<ScheduledFault>,
    /// Rows of [`workloads::ALL`], each with its number of clients.
    pub workloads: Vec<(usize, u64)>,
    /// When faults and workloads end, microseconds.
    pub length_us: u64,
}

impl Plan {
    /// The plan of a seed, with these overrides.
    pub fn of(seed: u64, overrides: &PlanOverrides) -> Self {
        let mut rng = Rng::new(seed);
        let members = *rng.pick(&[3, 3, 3, 5, 1]).unwrap_or(&3);
        let length_us = rng.between(4_000_000, 10_000_000);
        let slow = rng.permille(200);
        let election = if slow { 600_000 } else { 150_000 };
        // A narrow spread makes candidates meet in one term.
        let spread = if rng.permille(300) { election / 4 } else { election };
        let timing =
            Timing { heartbeat_us: election / 5, election_us: (election, election + spread) };
        let links = LinkConditions {
            delay_us: *rng
                .pick(&[(100, 1_000), (200, 5_000), (1_000, 20_000)])
                .unwrap_or(&(100, 1_000)),
            reorders: rng.permille(500),
            ..LinkConditions::default()
        };
        let settings = Settings {
            seed,
            members,
            timing,
            links,
            sync_us: *rng.pick(&[(50, 500), (500, 5_000), (2_000, 30_000)]).unwrap_or(&(50, 500)),
            torn_writes: rng.permille(500),
            flush_us: *rng.pick(&[50_000, 300_000, 2_000_000]).unwrap_or(&300_000),
            keep_entries: *rng.pick(&[0, 5, 50]).unwrap_or(&5),
        };
        let workloads = workloads::draw(&mut rng.fork(1), |needs| needs != Needs::LeaseKeepers);
        let mut plan = Self { settings, faults: Vec::new(), workloads, length_us };
        plan.draw_faults(&mut rng.fork(2));
        overrides.apply(&mut plan.faults, &mut plan.workloads, &mut plan.length_us);
        plan
    }

    fn draw_faults(&mut self, rng: &mut Rng) {
        let chosen: Vec<usize> = (0..faults::ALL.len()).filter(|_| rng.permille(350)).collect();
        if chosen.is_empty() {
            return;
        }
        let pause_us = *rng.pick(&[300_000, 1_000_000, 2_500_000]).unwrap_or(&1_000_000);
        let mut at_us = rng.between(200_000, 1_500_000);
        while at_us < self.length_us {
            let kind = *rng.pick(&chosen).unwrap_or(&chosen[0]);
            // Some come in bursts, a fraction of an election apart.
            let times = if rng.permille(250) { rng.between(3, 8) } else { 1 };
            for _ in 0..times {
                let length_us = if times > 1 {
                    rng.between(5_000, 300_000)
                } else {
                    rng.between(20_000, 2_000_000)
                };
                self.faults.push(ScheduledFault { at_us, length_us, kind, seed: rng.draw() });
                at_us += rng.between(1_000, self.settings.timing.election_us.0 / 2);
            }
            at_us += rng.between(pause_us / 4, 2 * pause_us);
        }
    }
}
