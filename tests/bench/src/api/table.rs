//! The table of results: both control planes side by side, with the targets.

use serde_json::Value;

/// A row of the table.
struct Row {
    label: &'static str,
    /// The JSON pointer of its value in the results.
    pointer: &'static str,
    /// The target, as a ratio to kube-apiserver: above 1 a lower bound, below 1 an upper one.
    target: Option<f64>,
}

const fn row(label: &'static str, pointer: &'static str, target: Option<f64>) -> Row {
    Row { label, pointer, target }
}

const ROWS: &[Row] = &[
    row("ready after, s", "/ready_s", None),
    row("idle, all processes: % of a core", "/idle/cpu_percent", None),
    row("  wake-ups per second", "/idle/switches_per_second", None),
    row("growth of memory by lists of all pods, MB", "/list_growth_mb", None),
    row("memory idle, largest API server, MB", "/idle_mb/largest", None),
    row("memory idle, all processes, MB", "/idle_mb/sum", None),
    row("memory with pods, largest API server, MB", "/loaded_mb/largest", Some(0.1)),
    row("memory with pods, all processes, MB", "/loaded_mb/sum", None),
    row("Deployment to bound, pods per second", "/bound/per_second", Some(25.0)),
    row("  server CPU each, µs", "/bound/cpu_us", None),
    row("with agents: bound per second", "/with_agents/bound_per_second", None),
    row("with agents: running per second", "/with_agents/running_per_second", None),
    row("many definitions: all served after, s", "/definitions/served_s", None),
    row("  discovery, ms", "/definitions/apis_ms", None),
    row("  first index of OpenAPI v3, ms", "/definitions/v3_ms", None),
    row("  first OpenAPI v2, ms", "/definitions/v2_ms", None),
    row("  memory, largest API server, MB", "/definitions/mb", None),
];

/// Prints the table.
pub(super) fn print(ours: &Value, release: &Value, theirs: &Value) {
    println!();
    println!(
        "{:<42}{:>12}{:>12}{:>16}{:>9}  target",
        "", "Trireme", "release", "kube-apiserver", "ratio"
    );
    for Row { label, pointer, target } in ROWS {
        let read = |side: &Value| side.pointer(pointer).and_then(Value::as_f64);
        let (ours, theirs) = (read(ours), read(theirs));
        let shown = |value: Option<f64>| value.map_or_else(|| "-".to_owned(), figure);
        let ratio = ours
            .zip(theirs)
            .filter(|(_, theirs)| *theirs > 0.0)
            .map(|(ours, theirs)| ours / theirs);
        println!(
            "{label:<42}{:>12}{:>12}{:>16}{:>9}  {}",
            shown(ours),
            shown(read(release)),
            shown(theirs),
            ratio.map_or_else(|| "-".to_owned(), |ratio| format!("{ratio:.2}")),
            target.map_or_else(String::new, |target| compare(target, ratio)),
        );
    }
    if let Some(stages) = ours["stages_us"].as_object() {
        println!("\nserver CPU of a create by stage, µs");
        for (stage, us) in stages {
            println!("  {stage:<40}{:>12.1}", us.as_f64().unwrap_or_default());
        }
    }
    println!();
}

fn figure(value: f64) -> String {
    if value.abs() < 100.0 && value.fract() != 0.0 {
        format!("{value:.2}")
    } else {
        format!("{value:.0}")
    }
}

fn compare(target: f64, ratio: Option<f64>) -> String {
    let Some(ratio) = ratio else { return format!("{target}") };
    let is_met = if target > 1.0 { ratio >= target } else { ratio <= target };
    format!("{target} {}", if is_met { "met" } else { "missed" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_above_one_is_a_lower_bound() {
        let check = |target, ratio, expected: &str| assert_eq!(compare(target, ratio), expected);
        check(10.0, Some(10.0), "10 met");
        check(10.0, Some(9.9), "10 missed");
        check(0.2, Some(0.1), "0.2 met");
        check(0.2, Some(0.21), "0.2 missed");
        check(0.2, None, "0.2");
    }
}
