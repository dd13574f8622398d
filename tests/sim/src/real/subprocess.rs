//! Runs a real world in a process of its own. Libraries draw random bits from the system when a
//! process begins (tokio for the order in which it wakes tasks). The binary `sim` returns the same
//! bits each time, so a seed gives the same world only as the first of its process. A panic also
//! ends only that world.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::process::Command;

use planted_bugs::Bug;

use crate::checkers::monitor::Finding;
use crate::common::trace::{Step, Trace};
use crate::overrides::PlanOverrides;
use crate::simulation::{Totals, WorldResult};

/// Runs the world of a seed in a process of this binary, which is `sim`. Its trace holds the last
/// `steps` steps.
///
/// # Panics
/// When the process cannot be started.
pub fn run(
    binary: &Path,
    seed: u64,
    overrides: &PlanOverrides,
    bug: Option<Bug>,
    steps: usize,
) -> WorldResult {
    let mut command = Command::new(binary);
    command
        .args(["--alone", &seed.to_string(), "--steps", &steps.to_string()])
        .args(overrides.arguments());
    if let Some(bug) = bug {
        command.args(["--bug", bug.name()]);
    }
    let output = command.output().unwrap_or_else(|error| panic!("{}: {error}", binary.display()));
    let printed = String::from_utf8_lossy(&output.stdout);
    read(&printed).unwrap_or_else(|| {
        let text =
            String::from_utf8_lossy(&output.stderr).lines().take(5).collect::<Vec<_>>().join(" / ");
        let finding = Finding {
            property: "nothing panics",
            at_us: 0,
            text: format!("{}: {text}", output.status),
        };
        WorldResult {
            findings: vec![finding],
            hash: 0,
            trace: Trace::default(),
            totals: Totals::default(),
        }
    })
}

/// Prints a result for the parent process.
pub fn print(result: &WorldResult, steps: usize) -> String {
    let mut text = String::new();
    let all = result.trace.steps();
    for Step { at_us, machine, what, a, b } in &all[all.len().saturating_sub(steps)..] {
        let _ = writeln!(text, "step\t{at_us}\t{machine}\t{a}\t{b}\t{what}");
    }
    for Finding { property, at_us, text: how } in &result.findings {
        let _ = writeln!(text, "finding\t{at_us}\t{property}\t{}", how.replace(['\n', '\t'], " "));
    }
    let Totals { writes, reads, watched, revision, index, time_us } = result.totals;
    let _ = writeln!(
        text,
        "end\t{}\t{writes}\t{reads}\t{watched}\t{revision}\t{index}\t{time_us}",
        result.hash
    );
    text
}

/// Interns words of traces and names of properties: they are few, and never freed.
#[derive(Default)]
struct Interner(BTreeMap<String, &'static str>);

impl Interner {
    fn intern(&mut self, word: &str) -> &'static str {
        if let Some(known) = self.0.get(word) {
            return known;
        }
        let kept: &'static str = Box::leak(word.to_owned().into_boxed_str());
        self.0.insert(word.to_owned(), kept);
        kept
    }
}

/// Reads a printed result; `None` when it is incomplete.
fn read(printed: &str) -> Option<WorldResult> {
    let mut words = Interner::default();
    let (mut trace, mut findings) = (Trace::default(), Vec::new());
    for line in printed.lines() {
        let fields: Vec<&str> = line.split('\t').collect();
        let number = |at: usize| fields.get(at)?.parse::<u64>().ok();
        match *fields.first()? {
            "step" => trace.add(Step {
                at_us: number(1)?,
                machine: number(2)?,
                a: number(3)?,
                b: number(4)?,
                what: words.intern(fields.get(5)?),
            }),
            "finding" => findings.push(Finding {
                at_us: number(1)?,
                property: words.intern(fields.get(2)?),
                text: (*fields.get(3)?).to_owned(),
            }),
            "end" => {
                let totals = Totals {
                    writes: number(2)?,
                    reads: number(3)?,
                    watched: number(4)?,
                    revision: number(5)?,
                    index: number(6)?,
                    time_us: number(7)?,
                };
                return Some(WorldResult { findings, hash: number(1)?, trace, totals });
            }
            _ => return None,
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_printed_result_is_read_back() {
        let mut trace = Trace::default();
        trace.add(Step { at_us: 7, machine: 1, what: "takes in", a: 2, b: 3 });
        let finding = Finding {
            property: "reads are linearizable",
            at_us: 9,
            text: "it\nwas not".to_owned(),
        };
        let totals = Totals { writes: 1, time_us: 10, ..Totals::default() };
        let result = WorldResult { findings: vec![finding], hash: u64::MAX, trace, totals };
        let printed = print(&result, 60);
        let read = read(&printed).expect("whole");
        assert_eq!(
            (read.hash, read.totals.writes, read.trace.hash()),
            (u64::MAX, 1, result.trace.hash())
        );
        assert_eq!(read.findings[0].text, "it was not");
        assert!(super::read(&printed[..printed.len() / 2]).is_none(), "half of it");
    }
}
