//! The simulator finds the bugs that are planted for it: a sample, or all with `TRIREME_TEST_LONG`,
//! as in `./x nightly`.
#![cfg(feature = "planted-bugs")]
#![allow(clippy::print_stdout, reason = "how many seeds each took is the point of the run")]

use std::path::Path;

use planted_bugs::{Bug, Finders};
use tests_sim::overrides::PlanOverrides;
use tests_sim::real::scripts;
use tests_sim::sweep::Sweep;
use tests_sim::sweep::world_kind::WorldKind;
use tests_sim::workloads::ALL;

/// A bug must show within this many model worlds: the slowest to find takes a few hundred.
const MODEL_SEEDS_MAX: u64 = 1000;
/// The same for real worlds.
const REAL_SEEDS_MAX: u64 = 1000;
/// The same for real worlds with the script that is made for the bug.
const SCRIPT_SEEDS_MAX: u64 = 100;
/// The same for worlds with managers and nodes, each of which takes a third of a second.
const MANAGERS_SEEDS_MAX: u64 = 100;

/// Bugs that show within a few worlds, for each test below. Finding all bugs takes ten minutes.
const SAMPLE: &[Bug] = &[
    Bug::AckBeforeQuorum,
    Bug::StaleFollowerRead,
    Bug::PreconditionIgnored,
    Bug::EventLostAtResume,
    Bug::OutdatedSnapshotOffered,
    Bug::BindingTwice,
    Bug::JobPodUncounted,
    Bug::DeletedNodeReachable,
];

/// Sweeps with each of these bugs until it is found.
fn find_bugs(
    kind: WorldKind<'_>,
    seeds: u64,
    overrides: &PlanOverrides,
    wanted: impl Fn(Finders) -> bool,
) {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let bugs =
        if std::env::var_os("TRIREME_TEST_LONG").is_some() { planted_bugs::ALL } else { SAMPLE };
    let mut missed = Vec::new();
    for bug in bugs.iter().copied().filter(|bug| wanted(bug.finders())) {
        let sweep = Sweep {
            kind,
            from: 1,
            seeds,
            until: None,
            threads,
            bug: Some(bug),
            overrides,
            progress: None,
        };
        match sweep.run().failed {
            Some((seed, property)) => {
                println!("{:<28} after {seed:>4} worlds: {property}", bug.name())
            }
            None => missed.push(bug.name()),
        }
    }
    assert!(missed.is_empty(), "not found within {seeds} seeds: {missed:?}");
}

#[test]
fn real_worlds_find_their_planted_bugs() {
    let kind = WorldKind::Real(Path::new(env!("CARGO_BIN_EXE_sim")));
    find_bugs(kind, REAL_SEEDS_MAX, &PlanOverrides::default(), |finders| finders.real);
}

#[test]
fn real_worlds_with_scripts_find_their_planted_bugs() {
    let kind = WorldKind::Real(Path::new(env!("CARGO_BIN_EXE_sim")));
    for script in scripts::ALL {
        let overrides =
            PlanOverrides { script: Some(script.name.to_owned()), ..PlanOverrides::default() };
        find_bugs(kind, SCRIPT_SEEDS_MAX, &overrides, |finders| {
            finders.script == Some(script.name)
        });
    }
}

#[test]
fn model_worlds_find_their_planted_bugs() {
    find_bugs(WorldKind::Model, MODEL_SEEDS_MAX, &PlanOverrides::default(), |finders| {
        finders.model
    });
}

#[test]
fn worlds_with_managers_find_their_planted_bugs() {
    for (row, workload) in ALL.iter().enumerate() {
        let overrides =
            PlanOverrides { clients: Some(vec![(row, workload.most)]), ..PlanOverrides::default() };
        find_bugs(WorldKind::Model, MANAGERS_SEEDS_MAX, &overrides, |finders| {
            finders.managers == Some(workload.name)
        });
    }
}

#[test]
fn each_check_of_the_ledger_finds_its_bug() {
    let row = ALL.iter().position(|workload| workload.name == "ledger").expect("a workload");
    let overrides = PlanOverrides { clients: Some(vec![(row, 2)]), ..PlanOverrides::default() };
    for (bug, property) in [
        (Bug::TransactionEndsEarly, "readers see whole transactions"),
        (Bug::TransactionAppliedTwice, "a transfer is applied once"),
        (Bug::TransactionGuardIgnored, "no deposed leader writes"),
    ] {
        let is_found = |seed| {
            let findings = WorldKind::Model.run(seed, &overrides, Some(bug), 0).findings;
            findings.iter().any(|finding| finding.property == property)
        };
        assert!((1..=MANAGERS_SEEDS_MAX).any(is_found), "{property}: {} is not found", bug.name());
    }
}
