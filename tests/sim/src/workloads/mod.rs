//! Workloads: what clients do, one a file, one row each in [`ALL`].

pub mod bank;
mod compaction;
mod cron_jobs;
mod daemon_sets;
pub(crate) mod dead_node;
pub mod deployments;
mod epochs;
pub(crate) mod evictions;
mod failover;
mod history;
mod holders;
pub(crate) mod jobs;
mod leases;
pub(crate) mod ledger;
pub(crate) mod objects;
mod owners;
pub(crate) mod quotas;
pub(crate) mod rights;
pub(crate) mod scenario;
pub(crate) mod stateful_sets;
mod undo;
mod watches;

use std::sync::Arc;

use crate::common::cluster::Cluster;
use crate::common::rng::Rng;

/// What a workload needs of the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// Their stores.
    Stores,
    /// Their managers, with controllers and scheduler.
    Managers,
    /// Their lease keepers, which count the time of leases: only real worlds have them.
    LeaseKeepers,
}

/// A workload.
pub struct Workload {
    /// As the command line names it.
    pub name: &'static str,
    /// How many of a thousand worlds have it.
    pub chance_permille: u64,
    /// The most clients that run it.
    pub most: u64,
    /// What it needs.
    pub needs: Needs,
    /// Starts so many clients.
    pub start: fn(&Arc<Cluster>, &Rng, u64),
}

/// The row of a scenario. Few worlds draw one: a world with managers takes as long as a hundred
/// without.
macro_rules! scenario {
    ($module:ident, $most:literal) => {
        Workload {
            name: stringify!($module),
            chance_permille: 4,
            most: $most,
            needs: Needs::Managers,
            start: |cluster, rng, clients| $module::SCENARIO.start(cluster, rng, clients),
        }
    };
}

/// One row each.
pub static ALL: &[Workload] = &[
    Workload {
        name: "objects",
        chance_permille: 850,
        most: 6,
        needs: Needs::Stores,
        start: objects::start,
    },
    Workload {
        name: "watches",
        chance_permille: 700,
        most: 6,
        needs: Needs::Stores,
        start: watches::start,
    },
    Workload {
        name: "epochs",
        chance_permille: 500,
        most: 3,
        needs: Needs::Stores,
        start: epochs::start,
    },
    Workload {
        name: "bank",
        chance_permille: 400,
        most: 3,
        needs: Needs::Stores,
        start: bank::start,
    },
    Workload {
        name: "leases",
        chance_permille: 350,
        most: 3,
        needs: Needs::Stores,
        start: leases::start,
    },
    Workload {
        name: "compaction",
        chance_permille: 400,
        most: 1,
        needs: Needs::Stores,
        start: compaction::start,
    },
    Workload {
        name: "deployments",
        chance_permille: 50,
        most: 2,
        needs: Needs::Managers,
        start: deployments::start,
    },
    Workload {
        name: "holders",
        chance_permille: 350,
        most: 3,
        needs: Needs::LeaseKeepers,
        start: holders::start,
    },
    Workload {
        name: "owners",
        chance_permille: 30,
        most: 2,
        needs: Needs::Managers,
        start: owners::start,
    },
    scenario!(stateful_sets, 1),
    scenario!(daemon_sets, 1),
    scenario!(jobs, 2),
    scenario!(evictions, 4),
    scenario!(quotas, 4),
    scenario!(cron_jobs, 1),
    // It outlasts other worlds by far, and runs only when it is named.
    Workload {
        name: "failover",
        chance_permille: 0,
        most: 1,
        needs: Needs::Managers,
        start: failover::start,
    },
    Workload {
        name: "history",
        chance_permille: 100,
        most: 1,
        needs: Needs::Stores,
        start: history::start,
    },
    // It runs only when it is named: `history` would prune what it needs.
    Workload {
        name: "undo",
        chance_permille: 0,
        most: 1,
        needs: Needs::Managers,
        start: undo::start,
    },
    // For the script `spare-follower`: it needs a world in which nobody else asks a follower.
    Workload {
        name: "at_leader",
        chance_permille: 0,
        most: 4,
        needs: Needs::Stores,
        start: objects::start_at_leader,
    },
    // It runs only when it is named, for its binding is no object that managers could read.
    Workload {
        name: "rights",
        chance_permille: 0,
        most: 4,
        needs: Needs::Stores,
        start: rights::start,
    },
    // For the script `disk-loss`, whose worlds are too long for busy clients.
    Workload {
        name: "occasional",
        chance_permille: 0,
        most: 3,
        needs: Needs::Stores,
        start: objects::start_slow,
    },
    // It runs only when it is named: it waits for ten pods before anything happens.
    Workload {
        name: "dead_node",
        chance_permille: 0,
        most: 1,
        needs: Needs::Managers,
        start: dead_node::start,
    },
    Workload {
        name: "ledger",
        chance_permille: 100,
        most: 2,
        needs: Needs::Stores,
        start: ledger::start,
    },
];

/// Whether one of these rows needs managers.
pub fn need_managers(rows: &[(usize, u64)]) -> bool {
    rows.iter().any(|(row, _)| ALL[*row].needs == Needs::Managers)
}

/// Draws the workloads of a world: rows of [`ALL`], each with its number of clients.
pub(crate) fn draw(rng: &mut Rng, is_met: fn(Needs) -> bool) -> Vec<(usize, u64)> {
    let mut drawn = Vec::new();
    for (row, workload) in ALL.iter().enumerate().filter(|(_, workload)| is_met(workload.needs)) {
        if workload.chance_permille > 0 && rng.permille(workload.chance_permille) {
            drawn.push((row, rng.between(1, workload.most)));
        }
    }
    if drawn.is_empty() {
        drawn.push((0, 2));
    }
    drawn
}
