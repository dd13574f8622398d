//! Runs the plan of a real world.

use super::disk_loss::world::DiskLossWorld;
use super::faults;
use super::plan::Plan;
use super::world::World;
use crate::simulation::{WorldResult, simulate};
use crate::workloads;

/// Runs a plan.
pub fn run(plan: Plan) -> WorldResult {
    let Plan { settings, faults, workloads, length_us, lasting, outage, loses_disks } = plan;
    let mut world = World::new(settings, workloads::need_managers(&workloads));
    if loses_disks {
        return simulate(
            DiskLossWorld::new(world, &faults, length_us),
            settings.seed,
            &workloads,
            length_us,
        );
    }
    if let Some(conditions) = lasting {
        conditions.check_progress(&mut world);
    }
    if let Some(outage) = outage {
        outage.check_time(&mut world);
    }
    let start_us = world.now_us();
    let length_us = start_us + length_us;
    for mut fault in faults {
        fault.at_us += start_us;
        world.schedule_fault(&faults::ALL[fault.kind], fault, length_us);
    }
    simulate(world, settings.seed, &workloads, length_us)
}
