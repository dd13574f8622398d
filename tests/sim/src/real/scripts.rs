//! Scripts: faults in an order to which independent ones combine too seldom. One row each in
//! [`ALL`].

use std::time::Duration;

use super::plan::Plan;
use super::{disk_loss, failover, faults, lasting};
use crate::common::fault::ScheduledFault;
use crate::common::rng::Rng;
use crate::workloads;

/// What takes the place of a plan's faults.
pub struct Script {
    /// As the command line names it.
    pub name: &'static str,
    /// How many of a thousand worlds have it.
    pub chance_permille: u64,
    /// Draws the faults, and sets what else they need of the plan.
    pub draw: fn(&mut Rng, &mut Plan) -> Vec<ScheduledFault>,
}

/// One row each.
pub static ALL: &[Script] = &[
    Script { name: "kill-in-install", chance_permille: 150, draw: kill_in_install },
    Script { name: "late-answers", chance_permille: 30, draw: late_answers },
    Script { name: "spare-follower", chance_permille: 30, draw: spare_follower },
    // Its worlds are ten times as long as others, so it runs only when it is named.
    Script { name: "lasting", chance_permille: 0, draw: lasting::draw },
    Script { name: "disk-loss", chance_permille: 100, draw: disk_loss },
    Script { name: "failover", chance_permille: 0, draw: failover::draw },
    Script { name: "damage", chance_permille: 80, draw: damage },
    Script { name: "member-changes", chance_permille: 20, draw: member_changes },
];

/// One member is down until it needs a snapshot, is killed while it installs it, and leads when
/// members join that need one.
fn kill_in_install(rng: &mut Rng, plan: &mut Plan) -> Vec<ScheduledFault> {
    let limits = &mut plan.settings.limits;
    limits.snapshot_log_bytes = rng.between(4_000, 12_000);
    limits.keep_log_bytes = rng.between(0, 500);
    let (down_at_us, down_us) =
        (rng.between(1_500_000, 2_500_000), rng.between(1_500_000, 2_500_000));
    let leads_at_us = down_at_us + down_us + rng.between(600_000, 1_000_000);
    vec![
        fault("kill in an install", down_at_us, down_us, rng),
        fault("who was killed leads", leads_at_us, 300_000, rng),
    ]
}

/// One leader after the other is deposed while the answers to its last entries are on their way.
fn late_answers(rng: &mut Rng, _: &mut Plan) -> Vec<ScheduledFault> {
    (0..4).map(|round| fault("late answers", 800_000 + round * 1_400_000, 880_000, rng)).collect()
}

/// While one client writes at the leader, it loses some followers and then all, and the members
/// change.
fn spare_follower(rng: &mut Rng, plan: &mut Plan) -> Vec<ScheduledFault> {
    (plan.settings.links.delay_us, plan.settings.sync_us) = ((100, 1_000), (50, 500));
    let row = workload("at_leader");
    plan.workloads = vec![(row, workloads::ALL[row].most)];
    let round = |round: u64| {
        let at_us = 800_000 + round * 800_000;
        [
            fault("halves", at_us, 500_000, rng),
            fault("leader alone", at_us + rng.between(3_000, 15_000), 480_000, rng),
            fault("membership", at_us + 650_000, 100_000, rng),
        ]
    };
    (0..3).flat_map(round).collect()
}

/// Disks are emptied, partly deleted, restored and filled.
fn disk_loss(rng: &mut Rng, plan: &mut Plan) -> Vec<ScheduledFault> {
    plan.settings.members = [1, 3, 3, 3, 5][rng.index(5)];
    prepare_disk_faults(rng, plan);
    disk_loss::schedule::draw(rng, plan.settings.members)
}

/// Bits flip in states and logs, beside dead members, full disks and other flipped bits.
fn damage(rng: &mut Rng, plan: &mut Plan) -> Vec<ScheduledFault> {
    plan.settings.members = [1, 3, 3, 3, 3, 3, 5][rng.index(7)];
    if plan.settings.members == 1 {
        // Its log is its only source of a state.
        plan.settings.limits = raft_node::Limits::default();
    }
    plan.settings.scrub.every = Duration::from_millis(rng.between(200, 1_500));
    prepare_disk_faults(rng, plan);
    disk_loss::schedule::draw_damage(rng)
}

/// Members are changed while the followers store nothing, and then the leader dies.
fn member_changes(rng: &mut Rng, plan: &mut Plan) -> Vec<ScheduledFault> {
    prepare_disk_faults(rng, plan);
    disk_loss::schedule::draw_member_changes(rng)
}

/// Worlds with faults of disks are long, so their clients are few, or there are none.
fn prepare_disk_faults(rng: &mut Rng, plan: &mut Plan) {
    plan.loses_disks = true;
    if rng.permille(300) {
        plan.workloads.clear();
        plan.settings.compaction.every = Duration::ZERO;
    } else {
        plan.workloads =
            vec![(workload("occasional"), 3), (workload("holders"), 3), (workload("watches"), 1)];
    }
}

fn workload(name: &str) -> usize {
    workloads::ALL.iter().position(|workload| workload.name == name).expect("a workload's name")
}

fn fault(name: &str, at_us: u64, length_us: u64, rng: &mut Rng) -> ScheduledFault {
    let kind = faults::ALL.iter().position(|fault| fault.name == name).expect("a fault's name");
    ScheduledFault { at_us, length_us, kind, seed: rng.draw() }
}
