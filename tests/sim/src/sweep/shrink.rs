//! Shrinking: a failing world is made smaller by leaving out faults and workloads, and by ending it
//! sooner.

use std::fmt::Write as _;

use super::world_kind::WorldKind;
use crate::overrides::PlanOverrides;
use crate::simulation::WorldResult;

/// Worlds that are tried at most, so that shrinking ends soon.
const TRIES_MAX: usize = 150;

/// The smallest world found that violates the same property. `first` is where the search begins.
pub fn shrink(
    kind: WorldKind<'_>,
    seed: u64,
    first: &PlanOverrides,
    property: &str,
    run: impl Fn(&PlanOverrides) -> WorldResult,
) -> (PlanOverrides, WorldResult) {
    let mut best = first.clone();
    let mut result = run(&best);
    let mut tries = 0;
    let mut attempt =
        |overrides: PlanOverrides, best: &mut PlanOverrides, result: &mut WorldResult| {
            tries += 1;
            if tries > TRIES_MAX || overrides == *best {
                return false;
            }
            let tried = run(&overrides);
            let fails = tried.findings.iter().any(|finding| finding.property == property);
            if fails {
                (*best, *result) = (overrides, tried);
            }
            fails
        };
    let whole = kind.outline(seed, first);
    // The world need not go on after the finding.
    for factor in [1, 2, 4] {
        let found_us = result.findings.first().map_or(whole.length_us, |finding| finding.at_us);
        let length_us = whole.length_us.min(found_us / factor + 1);
        attempt(
            PlanOverrides { length_us: Some(length_us), ..best.clone() },
            &mut best,
            &mut result,
        );
    }
    let mut chunk = whole.faults.len().next_power_of_two();
    while chunk > 0 {
        for start in (0..whole.faults.len()).step_by(chunk) {
            let mut without = best.without.clone();
            without.extend(start..(start + chunk).min(whole.faults.len()));
            without.sort_unstable();
            without.dedup();
            attempt(PlanOverrides { without, ..best.clone() }, &mut best, &mut result);
        }
        chunk /= 2;
    }
    for (row, _) in &whole.workloads {
        let clients = best.clients.clone().unwrap_or_else(|| whole.workloads.clone());
        let fewer: Vec<(usize, u64)> =
            clients.iter().copied().filter(|(other, _)| other != row).collect();
        if !attempt(PlanOverrides { clients: Some(fewer), ..best.clone() }, &mut best, &mut result)
        {
            let one = clients
                .iter()
                .map(|(other, n)| (*other, if other == row { 1 } else { *n }))
                .collect();
            attempt(PlanOverrides { clients: Some(one), ..best.clone() }, &mut best, &mut result);
        }
    }
    (best, result)
}

/// Describes a failure in words: the findings, the command that replays it, the faults, and the
/// last steps of the trace.
pub fn report(
    kind: WorldKind<'_>,
    seed: u64,
    overrides: &PlanOverrides,
    result: &WorldResult,
    steps: usize,
) -> String {
    let mut text = String::new();
    for finding in result.findings.iter().take(3) {
        let _ = writeln!(
            text,
            "seed {seed}, {} us: {}: {}",
            finding.at_us, finding.property, finding.text
        );
    }
    let _ = writeln!(text, "replay: {}", kind.command(seed, overrides));
    let plan = kind.outline(seed, overrides);
    let _ = writeln!(text, "{} members, {} us, faults:", plan.members, plan.length_us);
    for (name, fault) in &plan.faults {
        let _ = writeln!(text, "  at {:>8} us for {:>8} us: {name}", fault.at_us, fault.length_us);
    }
    let all = result.trace.steps();
    let skipped = all.len().saturating_sub(steps);
    for step in all.iter().skip(skipped).filter(|step| step.what != "beat") {
        let _ = writeln!(text, "{step}");
    }
    text
}
