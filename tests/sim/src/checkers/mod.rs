//! The properties that must hold in every world, one a file, one row each in [`ALL`].

mod acknowledged;
mod applied_once;
mod bank;
pub mod checker;
mod epochs;
mod history;
mod kube;
mod lease_time;
mod leases;
mod ledger;
pub mod monitor;
mod not_applied;
mod reads;
mod refusals;
mod replicas;
mod revisions;
mod rights;
mod watches;

use checker::Checker;

/// A property.
pub struct Property {
    /// Its name in findings.
    pub name: &'static str,
    /// Makes a checker for one world.
    pub make: fn() -> Box<dyn Checker>,
}

/// One row each.
pub static ALL: &[Property] = &[
    Property { name: "replicas agree", make: || Box::<replicas::Replicas>::default() },
    Property { name: "revisions count up", make: || Box::<revisions::Revisions>::default() },
    Property {
        name: "nothing is applied twice",
        make: || Box::<applied_once::AppliedOnce>::default(),
    },
    Property { name: "refusals are true", make: || Box::<refusals::Refusals>::default() },
    Property { name: "a stale epoch changes nothing", make: || Box::<epochs::Epochs>::default() },
    Property { name: "rights end at once", make: || Box::<rights::Rights>::default() },
    Property { name: "transactions are atomic", make: || Box::<bank::Bank>::default() },
    Property {
        name: "no deposed leader writes",
        make: || Box::<ledger::fencing::Fencing>::default(),
    },
    Property {
        name: "a transfer is applied once",
        make: || Box::<ledger::receipts::Receipts>::default(),
    },
    Property {
        name: "readers see whole transactions",
        make: || Box::<ledger::sums::Sums>::default(),
    },
    Property { name: "leases end once, in their time", make: || Box::<leases::Leases>::default() },
    Property {
        name: "leases live as long as promised",
        make: || Box::<lease_time::LeaseTime>::default(),
    },
    Property {
        name: "no node holds more than it has",
        make: || Box::<kube::capacity::Capacity>::default(),
    },
    Property {
        name: "bound pods stay where they are",
        make: || Box::<kube::bindings::Bindings>::default(),
    },
    Property {
        name: "deployments stay in bounds",
        make: || Box::<kube::deployments::Deployments>::default(),
    },
    Property {
        name: "a replica set takes no pod that it needs",
        make: || Box::<kube::replica_set::ReplicaSet>::default(),
    },
    Property {
        name: "garbage goes, and nothing else",
        make: || Box::<kube::garbage::Garbage>::default(),
    },
    Property {
        name: "an ordinal has at most one pod",
        make: || Box::<kube::ordinals::Ordinals>::default(),
    },
    Property {
        name: "a fenced pod never runs twice",
        make: || Box::<kube::pod_runs::PodRuns>::default(),
    },
    Property { name: "claims are bound once", make: || Box::<kube::claims::Claims>::default() },
    Property { name: "jobs count exactly", make: || Box::<kube::job_counts::JobCounts>::default() },
    Property {
        name: "evictions keep to budgets",
        make: || Box::<kube::budgets::Budgets>::default(),
    },
    Property {
        name: "a dead node's pods stay out of their Services",
        make: || Box::<kube::dead_endpoints::DeadEndpoints>::default(),
    },
    Property { name: "quotas are never exceeded", make: || Box::<kube::quotas::Quotas>::default() },
    Property {
        name: "controllers at rest have no work",
        make: || Box::<kube::at_rest::AtRest>::default(),
    },
    Property {
        name: "no acknowledged write is lost",
        make: || Box::<acknowledged::Acknowledged>::default(),
    },
    Property {
        name: "what was not applied stays so",
        make: || Box::<not_applied::NotApplied>::default(),
    },
    Property { name: "reads are linearizable", make: || Box::<reads::Reads>::default() },
    Property { name: "history has every write once", make: || Box::<history::History>::default() },
    Property { name: "watches keep their promises", make: || Box::<watches::Watches>::default() },
];
