//! Instruction counts for sections of a test, by callgrind. Unlike times, they do not depend on the
//! machine's load, and virtual machines often have no hardware counters.
//!
//! The test starts itself again under callgrind. That child runs the sections, and the parent reads
//! their profiles.

use std::collections::BTreeMap;
use std::process::Command;

/// The variable that is set in the child.
const CHILD: &str = "TRIREME_TEST_UNDER_CALLGRIND";
/// The name under which a profile has all its instructions.
pub(super) const TOTAL: &str = "total";

/// The instructions of each function, with those of the functions that it calls.
pub(super) type Profile = BTreeMap<String, u64>;

pub(super) fn is_child() -> bool {
    std::env::var_os(CHILD).is_some()
}

/// Begins the first section. Until then the child is not instrumented, and about ten times faster.
pub(super) fn start() {
    let pid = format!("--pid={}", std::process::id());
    let mut vgdb = Command::new("vgdb")
        .args([&*pid, "--max-invoke-ms=0", "instrumentation", "on"])
        .spawn()
        .expect("vgdb");
    // Valgrind takes commands only while the program computes.
    while vgdb.try_wait().expect("the status of vgdb").is_none() {}
    assert!(vgdb.wait().is_ok_and(|status| status.success()), "vgdb failed");
    end_section();
}

/// Ends a section, and begins the next.
#[inline(never)]
pub(super) fn end_section() {
    std::hint::black_box("callgrind writes a profile at each call of this function");
}

/// Runs a test of this program as the child. Returns the profiles of its sections.
pub(super) fn profiles(test: &str) -> impl Iterator<Item = Profile> {
    let directory = tempfile::tempdir().expect("a temporary directory");
    let output = Command::new("valgrind")
        .args(["--quiet", "--tool=callgrind", "--instr-atstart=no", "--callgrind-out-file=profile"])
        .arg(concat!("--dump-before=", module_path!(), "::end_section*"))
        .arg(std::env::current_exe().expect("the test program"))
        .args([test, "--exact", "--nocapture"])
        .env(CHILD, "1")
        .current_dir(&directory)
        .output()
        .expect("valgrind");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));

    // The first file ends where the first section begins.
    (2_usize..).map(move |number| {
        parse(
            &std::fs::read_to_string(directory.path().join(format!("profile.{number}")))
                .expect("a section's profile"),
        )
    })
}

/// Reads callgrind's format. A function is `(ID) NAME` at its first mention and `(ID)` later, and a
/// cost is `POSITION COUNT`.
fn parse(text: &str) -> Profile {
    let mut names = BTreeMap::new();
    let mut costs = BTreeMap::<&str, u64>::new();
    let mut current = "";
    for line in text.lines() {
        let (head, rest) = line.split_once(' ').unwrap_or((line, ""));
        if let Some((role @ ("fn" | "cfn"), id)) = head.split_once('=') {
            let name = *names.entry(id).or_insert(rest);
            if role == "fn" {
                current = name;
            }
        } else if head == "totals:" {
            costs.insert(TOTAL, rest.parse().expect("a count"));
        } else if head.starts_with(|first: char| first.is_ascii_digit() || "+-*".contains(first)) {
            *costs.entry(current).or_default() += rest.parse::<u64>().unwrap_or(0);
        }
    }
    costs.into_iter().map(|(name, cost)| (name.to_owned(), cost)).collect()
}
