//! Model worlds: without findings, and the same in every run.

use tests_sim::model::plan::Plan;
use tests_sim::model::run::run;
use tests_sim::overrides::PlanOverrides;
use tests_sim::sweep::sweep_model;
use tests_sim::sweep::world_kind::WorldKind;
use tests_sim::workloads::ALL;

#[test]
fn model_worlds_have_no_findings() {
    // A world takes about 0.4 s. `./x nightly` sets the variable.
    let worlds: u64 = if std::env::var_os("TRIREME_TEST_LONG").is_some() { 1000 } else { 200 };
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let result = sweep_model(1, worlds, threads, None);
    assert_eq!(result.failed, None, "replay it: ./x sim --model SEED");
    assert_eq!(result.worlds, worlds);
    // Worlds in which nothing happens prove nothing.
    let totals = result.totals;
    assert!(
        totals.writes > worlds * 100 && totals.reads > worlds * 50 && totals.watched > worlds * 100
    );
}

#[test]
fn a_seed_gives_the_same_model_world_in_every_run() {
    let run = |seed| run(Plan::of(seed, &PlanOverrides::default()));
    for seed in 1..40 {
        let (first, second) = (run(seed), run(seed));
        assert_eq!(first.hash, second.hash, "seed {seed}");
        assert_eq!(first.trace.steps().len(), second.trace.steps().len(), "seed {seed}");
    }
    assert_ne!(run(1).hash, run(2).hash);
}

#[test]
fn seeds_that_once_failed_have_no_findings() {
    // 5306, 7556: a round counted in an older term of the same leader confirmed a read in a newer
    // one. 1000780: a reader of old revisions was told the floor from before a concurrent
    // compaction. 1042838: duplicated messages multiplied between a leader that sent on ahead and a
    // follower that lacked entries. 2065040: a machine was removed before the entry that added it
    // as a member was committed. 1798692344938: nodes kept calling a removed member after the
    // faults, so a rollout took too long. 2000000012901: proportional scaling moved a pod between
    // ReplicaSets, beyond maxSurge. 2000000041792: the checker expected proportional scaling to
    // spare available pods.
    for seed in [
        5306,
        7556,
        1_000_780,
        1_042_838,
        2_065_040,
        1_798_692_344_938,
        2_000_000_012_901,
        2_000_000_041_792,
    ] {
        let failed = sweep_model(seed, 1, 1, None).failed;
        assert_eq!(failed, None, "replay it: ./x sim --model {seed}");
    }
}

fn row(name: &str) -> usize {
    ALL.iter().position(|workload| workload.name == name).expect("a workload")
}

/// Two users with Deployments, and one client of each of these workloads.
fn with_managers(others: &[&str]) -> PlanOverrides {
    let mut clients = vec![(row("deployments"), 2)];
    clients.extend(others.iter().map(|name| (row(name), 1)));
    PlanOverrides { clients: Some(clients), ..PlanOverrides::default() }
}

#[test]
fn seeds_with_managers_that_once_failed_have_no_findings() {
    // A claim on an address whose Service was never written kept every later manager from starting.
    for (seed, others) in [(369, &["watches"][..]), (107, &["epochs", "bank"])] {
        let overrides = with_managers(others);
        let result = WorldKind::Model.run(seed, &overrides, None, 0);
        assert_eq!(
            result.findings,
            [],
            "replay it: {}",
            WorldKind::Model.command(seed, &overrides)
        );
    }
}

#[test]
fn managers_and_nodes_do_the_same_work_in_every_run() {
    let overrides = with_managers(&["objects"]);
    for seed in 1..6 {
        let run = || WorldKind::Model.run(seed, &overrides, None, usize::MAX);
        let (first, second) = (run(), run());
        assert_eq!(first.findings, [], "replay it: {}", WorldKind::Model.command(seed, &overrides));
        assert_eq!(first.hash, second.hash, "seed {seed}");
        assert_eq!(first.trace.hash(), second.trace.hash(), "seed {seed}, step by step");
        // Users write a few dozen objects; managers and nodes write hundreds.
        assert!(
            first.totals.revision > 200,
            "seed {seed} came to revision {}",
            first.totals.revision
        );
    }
}

#[test]
fn foreground_deletion_ends_whichever_member_leads() {
    let overrides =
        PlanOverrides { clients: Some(vec![(row("owners"), 2)]), ..PlanOverrides::default() };
    for seed in 1..20 {
        let result = WorldKind::Model.run(seed, &overrides, None, 0);
        assert_eq!(
            result.findings,
            [],
            "replay it: {}",
            WorldKind::Model.command(seed, &overrides)
        );
    }
}

#[test]
fn each_scenario_converges_whichever_member_leads() {
    for name in [
        "stateful_sets",
        "daemon_sets",
        "jobs",
        "cron_jobs",
        "evictions",
        "quotas",
        "failover",
        "dead_node",
        "undo",
        "rights",
    ] {
        let overrides = PlanOverrides {
            clients: Some(vec![(row(name), ALL[row(name)].most)]),
            ..PlanOverrides::default()
        };
        for seed in 1..=8 {
            let result = WorldKind::Model.run(seed, &overrides, None, 0);
            assert_eq!(
                result.findings,
                [],
                "replay it: {}",
                WorldKind::Model.command(seed, &overrides)
            );
        }
    }
}

#[test]
fn transactions_over_objects_and_keys_are_the_same_in_every_run() {
    let alone =
        PlanOverrides { clients: Some(vec![(row("ledger"), 2)]), ..PlanOverrides::default() };
    for (overrides, seeds) in [(alone, 1..9), (with_managers(&["ledger", "compaction"]), 1..3)] {
        for seed in seeds {
            let run = || WorldKind::Model.run(seed, &overrides, None, 0);
            let first = run();
            let replay = WorldKind::Model.command(seed, &overrides);
            assert_eq!(first.findings, [], "replay it: {replay}");
            assert_eq!(first.hash, run().hash, "{replay}");
        }
    }
}
