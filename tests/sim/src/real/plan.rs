//! The plan of a real world, drawn from a seed: settings, faults and workloads.

use std::time::Duration;

use raft_node::{Autopilot, Compaction, Limits, Scrub, Timing};

use super::failover::Outage;
use super::lasting::Conditions;
use super::settings::Settings;
use super::{disk_loss, faults, scripts};
use crate::common::fault::ScheduledFault;
use crate::common::link::LinkConditions;
use crate::common::rng::Rng;
use crate::overrides::PlanOverrides;
use crate::workloads;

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
    /// Progress under these conditions is checked before faults and workloads begin.
    pub lasting: Option<Conditions>,
    /// This outage is timed before faults and workloads begin.
    pub outage: Option<Outage>,
    /// Whether the faults are rows of [`disk_loss::faults::ALL`], in place of [`faults::ALL`].
    pub loses_disks: bool,
}

impl Plan {
    /// The plan of a seed, with these overrides.
    pub fn of(seed: u64, overrides: &PlanOverrides) -> Self {
        let mut rng = Rng::new(seed).fork(0x5417);
        let members = *rng.pick(&[3, 3, 3, 5]).unwrap_or(&3);
        let length_us = rng.between(2_000_000, 6_000_000);
        let links = LinkConditions {
            delay_us: *rng
                .pick(&[(100, 1_000), (200, 5_000), (1_000, 15_000)])
                .unwrap_or(&(100, 1_000)),
            reorders: rng.permille(300),
            ..LinkConditions::default()
        };
        let short = rng.permille(500);
        let limits = Limits {
            snapshot_log_bytes: if short { rng.between(2_000, 20_000) } else { 64 << 20 },
            keep_log_bytes: if short { rng.between(0, 8_000) } else { 64 << 20 },
            batch_bytes: *rng.pick(&[500, 8_000, 1 << 20]).unwrap_or(&8_000),
            ..Limits::default()
        };
        let every =
            Duration::from_millis(if rng.permille(300) { rng.between(300, 1_000) } else { 0 });
        let autopilot = Autopilot {
            fresh: Duration::from_millis(500),
            dead_after: Duration::from_secs(rng.between(1, 4)),
            lag_entries: 64,
            drain: Duration::from_millis(rng.between(0, 800)),
            allows_even_voters: false,
        };
        let settings = Settings {
            seed,
            members,
            timing: Timing::default(),
            limits,
            compaction: Compaction { every, keep: every },
            autopilot,
            scrub: Scrub::default(),
            links,
            sync_us: *rng.pick(&[(50, 500), (500, 5_000), (2_000, 30_000)]).unwrap_or(&(50, 500)),
            torn_writes: rng.permille(500),
            flush_us: *rng.pick(&[50_000, 300_000, 2_000_000]).unwrap_or(&300_000),
            drift_ppm: if rng.permille(300) { rng.between(0, 100_000) } else { 0 },
        };
        let workloads = workloads::draw(&mut rng.fork(1), |_| true);
        let mut plan = Self {
            settings,
            faults: Vec::new(),
            workloads,
            length_us,
            lasting: None,
            outage: None,
            loses_disks: false,
        };
        plan.draw_faults(&mut rng.fork(2));
        let mut script_rng = rng.fork(3);
        let script = scripts::ALL.iter().find(|script| match &overrides.script {
            Some(name) => script.name == name,
            None => script_rng.permille(script.chance_permille),
        });
        if let Some(script) = script {
            plan.faults = (script.draw)(&mut script_rng, &mut plan);
            let end_us = plan.faults.last().map_or(0, |last| last.at_us + last.length_us);
            plan.length_us = end_us + script_rng.between(50_000, 500_000);
        }
        overrides.apply(&mut plan.faults, &mut plan.workloads, &mut plan.length_us);
        plan
    }

    /// The name of a fault's kind.
    pub fn fault_name(&self, fault: &ScheduledFault) -> &'static str {
        if self.loses_disks {
            disk_loss::faults::ALL[fault.kind].name
        } else {
            faults::ALL[fault.kind].name
        }
    }

    fn draw_faults(&mut self, rng: &mut Rng) {
        let chosen: Vec<usize> = (0..faults::ALL.len()).filter(|_| rng.permille(350)).collect();
        if chosen.is_empty() {
            return;
        }
        let pause_us = *rng.pick(&[300_000, 1_000_000]).unwrap_or(&1_000_000);
        let mut at_us = rng.between(100_000, 800_000);
        while at_us < self.length_us {
            let kind = *rng.pick(&chosen).unwrap_or(&chosen[0]);
            let times = if rng.permille(250) { rng.between(3, 6) } else { 1 };
            for _ in 0..times {
                let length_us = if times > 1 {
                    rng.between(5_000, 300_000)
                } else {
                    rng.between(20_000, 1_500_000)
                };
                self.faults.push(ScheduledFault { at_us, length_us, kind, seed: rng.draw() });
                at_us += rng.between(1_000, 100_000);
            }
            at_us += rng.between(pause_us / 4, 2 * pause_us);
        }
    }
}
