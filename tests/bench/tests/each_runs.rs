//! Every benchmark runs to its end in seconds, at a small size, and prints what it measured.
//!
//! The figures are not checked: the machine is shared with other tests.

use std::process::Command;

#[track_caller]
fn check(args: &[&str], expected: &[&str]) {
    let output = Command::new(env!("CARGO_BIN_EXE_tests-bench"))
        .args(args)
        .output()
        .expect("the benchmarks");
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
    let sizes =
        ["--pods=20", "--gets=50", "--watchers=2", "--watched=3", "--deployed=20", "--agents=2"];
    check(
        &[&["api", "--alone"][..], &sizes].concat(),
        &["Deployment to bound, pods per second", "\"kubernetes\":null"],
    );
}

#[test]
fn history_benchmark_reads_the_past() {
    check(
        &["history", "--namespaces=1", "--writes=50", "--versions=2000"],
        &["namespace_at_a_past_time"],
    );
}

#[test]
fn transactions_benchmark_has_each_verb() {
    check(&["transactions", "--transactions=1", "--clients=2"], &["Create", "Patch", "Delete"]);
}

#[test]
fn store_benchmark_runs_without_etcd() {
    check(
        &["store", "--alone", "--seconds=0.05", "--only=put, 100 on 4"],
        &["trireme put, 100 on 4"],
    );
}

#[test]
fn store_benchmark_has_the_floor_for_one_client() {
    check(
        &["store", "--alone", "--seconds=0.05", "--only=put, 1 on 1"],
        &["floor   put, 1 on 1", "switches"],
    );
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

#[test]
fn go_benchmarks_are_formatted_and_pass_vet() {
    if tests_skip::lacks(&["go", "gofmt"]) {
        return;
    }
    for (program, args) in [("gofmt", ["-l", "."]), ("go", ["vet", "."])] {
        let output = Command::new(program).args(args).current_dir("go").output().unwrap();
        assert!(output.status.success() && output.stdout.is_empty(), "{output:?}");
    }
}
