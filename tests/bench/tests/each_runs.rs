//! Every benchmark runs to its end in seconds, at a small size, and prints what it measured.
//!
//! The figures are not checked: the machine is shared with other tests.

use std::path::Path;
use std::process::Command;

const BENCHMARKS: &str = env!("CARGO_BIN_EXE_tests-bench");

#[track_caller]
fn check(args: &[&str], expected: &[&str]) {
    check_program(Command::new(BENCHMARKS), args, expected);
}

#[track_caller]
fn check_program(mut program: Command, args: &[&str], expected: &[&str]) {
    let output = program.args(args).output().expect("the benchmarks");
    let (out, err) =
        (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "{args:?}: {out}{err}");
    for words in expected {
        assert!(out.contains(words), "{args:?}: {words:?} is not in\n{out}{err}");
    }
}

#[test]
fn failover_loses_no_write() {
    check(&["failover", "--kills=1", "--writers=1"], &["\"lost\": 0", "\"applied_twice\": 0"]);
}

#[test]
fn crash_of_all_masters_loses_no_write() {
    check(&["crash", "--crashes=1", "--writers=1"], &["\"lost\": 0", "\"applied_twice\": 0"]);
}

#[test]
fn rolling_update_finishes_while_leaders_are_killed() {
    // Each pod takes longer than there is between two kills.
    check(
        &["rolling", "--replicas=6", "--nodes=2", "--kill-every-s=1", "--ready-delay-ms=1500"],
        &["\"most_not_terminating\"", "\"fewest_available\""],
    );
}

#[test]
fn api_benchmark_runs_without_kubernetes() {
    let sizes = ["--pods=20", "--deployed=20", "--agents=2"];
    check(
        &[&["api", "--alone"][..], &sizes].concat(),
        &["Deployment to bound, pods per second", "\"kubernetes\":null"],
    );
}

#[test]
fn history_benchmark_has_the_bytes_of_a_version() {
    check(&["history", "--namespaces=1", "--writes=50"], &["disk_bytes_per_version"]);
}

#[test]
fn scale_benchmark_delivers_watch_events_in_order() {
    check(&["scale", "--size=0.0005", "--only=watches"], &["in order without a gap"]);
}

#[test]
fn schedule_benchmark_binds_every_pod() {
    check(
        &["schedule", "--alone", "--masters=1", "--nodes=10", "--pods=30", "--only=spread"],
        &["\"bound\":30"],
    );
}

#[test]
fn cluster_benchmark_finishes_its_rolling_update() {
    check(
        &["scale", "--cluster", "--size=0.002"],
        &["10 nodes, 300 pods, 3 Services", "rolling update"],
    );
}

/// Builds the benchmarks in Go, which downloads their modules. `None` is a skip.
fn go_benchmarks(directory: &Path) -> Option<Command> {
    let program = directory.join("bench");
    tests_e2e::go::build(Path::new("go"), ".", &program).then(|| Command::new(program))
}

/// A failed operation fails the command. Python's rows are left out: they need an installation.
#[test]
fn every_shape_runs_without_a_peer() {
    if tests_skip::lacks(&["unshare", "ip"]) {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    let Some(mut program) = go_benchmarks(directory.path()) else { return };
    program.env("TRIREME_BIN", tests_e2e::cluster::binary()).env("TRIREME_BENCH_RUST", BENCHMARKS);
    check_program(
        program,
        &["shapes", "-alone", "-runs=1", "-size=0.002", "-duration=10ms"],
        &["| small: put x64 |", "| libraries: Rust: lock", "| tenfold: undo", "| links of 30 ms:"],
    );
}

#[test]
fn go_benchmarks_are_formatted_and_pass_vet() {
    let directory = tempfile::tempdir().unwrap();
    if tests_skip::lacks(&["gofmt"]) || go_benchmarks(directory.path()).is_none() {
        return;
    }
    for (program, args) in [("gofmt", ["-l", "."]), ("go", ["vet", "."])] {
        let output = Command::new(program).args(args).current_dir("go").output().unwrap();
        assert!(output.status.success() && output.stdout.is_empty(), "{output:?}");
    }
}
