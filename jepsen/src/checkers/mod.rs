//! Checkers: the properties that must hold in every round, one a file, one row each in [`ALL`].

mod alive;
mod availability;
mod backups;
mod bank;
mod counters;
mod deployments;
mod expectations;
mod history;
mod leases;
mod ledger;
pub mod linearizable;
mod locks;
mod nodes;
mod orders;
mod quotas;
mod readiness;
mod replicas;
mod restores;
mod revisions;
pub mod serializable;
mod set;
mod toggles;
mod undos;
mod watches;

use crate::common::checker::Checker;

pub static ALL: &[&Checker] = &[
    &linearizable::CHECKER,
    &serializable::CHECKER,
    &set::CHECKER,
    &counters::CHECKER,
    &bank::CHECKER,
    &ledger::SUMS,
    &ledger::TRANSFERS,
    &ledger::FENCING,
    &leases::CHECKER,
    &locks::CHECKER,
    &watches::CHECKER,
    &deployments::CHECKER,
    &nodes::CHECKER,
    &toggles::CHECKER,
    &quotas::CHECKER,
    &history::CHECKER,
    &undos::CHECKER,
    &revisions::CHECKER,
    &replicas::CHECKER,
    &backups::CHECKER,
    &restores::CHECKER,
    &orders::CHECKER,
    &expectations::MEMBERS,
    &availability::CHECKER,
    &readiness::CHECKER,
    &expectations::CHECKER,
    &alive::CHECKER,
];
