//! Real worlds: without findings, and the same in every run.
#![allow(clippy::print_stdout, reason = "the totals show what the worlds did")]

use std::path::Path;

use tests_sim::overrides::PlanOverrides;
use tests_sim::sweep::Sweep;
use tests_sim::sweep::world_kind::WorldKind;

/// The same worlds on every machine, however fast it is.
const WORLDS: u64 = 30;
/// Worlds with each script.
const SCRIPTED: u64 = 15;
/// Worlds under lasting conditions: always the same few, for each is long.
const LASTING: u64 = 8;
/// Worlds with flipped bits, and with changes of members: each takes about a second.
const DAMAGED: u64 = 8;
const CHANGED: u64 = 3;

fn real() -> WorldKind<'static> {
    WorldKind::Real(Path::new(env!("CARGO_BIN_EXE_sim")))
}

#[test]
fn real_worlds_have_no_findings() {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let overrides = &PlanOverrides::default();
    let sweep = Sweep {
        kind: real(),
        from: 1,
        seeds: WORLDS,
        until: None,
        threads,
        bug: None,
        overrides,
        progress: None,
    };
    let result = sweep.run();
    println!(
        "{} worlds, {} writes, {} reads",
        result.worlds, result.totals.writes, result.totals.reads
    );
    assert_eq!(result.failed, None, "replay it: ./x sim SEED");
    // Worlds in which nothing happens prove nothing.
    let (worlds, totals) = (result.worlds, result.totals);
    assert!(worlds == WORLDS && totals.writes > worlds * 20 && totals.reads > worlds * 5);
}

#[test]
fn real_worlds_survive_a_kill_in_a_snapshot_install() {
    survive("kill-in-install");
}

#[test]
fn real_worlds_survive_late_answers() {
    survive("late-answers");
}

#[test]
fn real_worlds_survive_partitions_while_a_follower_is_spare() {
    survive("spare-follower");
}

#[test]
fn real_worlds_survive_lost_restored_and_full_disks() {
    survive("disk-loss");
}

#[test]
fn real_worlds_survive_flipped_bits_beside_other_faults() {
    survive_in("damage", DAMAGED);
}

#[test]
fn real_worlds_keep_acknowledged_changes_of_members() {
    survive_in("member-changes", CHANGED);
}

#[test]
fn real_worlds_fail_over_in_time_on_a_lan() {
    survive("failover");
}

#[test]
fn real_worlds_make_progress_under_lasting_conditions() {
    let overrides =
        &PlanOverrides { script: Some("lasting".to_owned()), ..PlanOverrides::default() };
    for seed in 1..=LASTING {
        let findings = real().run(seed, overrides, None, 0).findings;
        assert!(findings.is_empty(), "replay it: ./x sim --script lasting {seed}\n{findings:?}");
    }
}

fn survive(script: &str) {
    survive_in(script, SCRIPTED);
}

fn survive_in(script: &str, worlds: u64) {
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let overrides = &PlanOverrides { script: Some(script.to_owned()), ..PlanOverrides::default() };
    let sweep = Sweep {
        kind: real(),
        from: 1,
        seeds: worlds,
        until: None,
        threads,
        bug: None,
        overrides,
        progress: None,
    };
    let result = sweep.run();
    println!("{} worlds, {} writes", result.worlds, result.totals.writes);
    assert_eq!(result.failed, None, "replay it: ./x sim --script {script} SEED");
    assert!(result.worlds == worlds && result.totals.writes > result.worlds * 20);
}

#[test]
fn a_seed_gives_the_same_real_world_in_every_run() {
    let run = |seed| real().run(seed, &PlanOverrides::default(), None, usize::MAX);
    for seed in 1..8 {
        let (first, second) = (run(seed), run(seed));
        assert_eq!(first.hash, second.hash, "seed {seed}");
        assert_eq!(first.trace.hash(), second.trace.hash(), "seed {seed}, step by step");
        assert!(first.trace.steps().len() > 100, "seed {seed} is a world");
    }
    assert_ne!(run(1).hash, run(2).hash);
}
