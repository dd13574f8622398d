//! Restores: the continuous backup gives the state that a client saw at the chosen revision or
//! time, or refuses.

use std::time::Duration;

use serde_json::Value;

use crate::common::checker::{CheckResult, Checker};
use crate::common::faults::InjectedFault;
use crate::common::history::Op;
use crate::common::record::RoundRecord;

/// How much older than its restore point a restored state may be. Masters note the time of a change
/// when they have applied it, which a fault may delay.
const LATENESS_MAX: Duration = Duration::from_secs(1);
/// How long before and after a clock fault a time may be wrong. Masters read their clock's error
/// once a second, and miss steps below a second.
const CLOCK_MARGIN: Duration = Duration::from_secs(2);
/// How far from a clock fault its gap may reach: that margin, and two segments.
const CLOCK_GAP: Duration = Duration::from_secs(10);

pub static CHECKER: Checker = Checker {
    name: "restores",
    text: "a restore to a revision or a time equals what a client saw then",
    check,
};

/// The field is not named `revision`, because the checker of revisions would take a restore for a
/// stale read.
fn revision(op: &Op) -> Option<u64> {
    op.result()?["position"].as_u64()
}

fn check(record: &RoundRecord) -> CheckResult {
    let (mut lists, restores): (Vec<&Op>, Vec<&Op>) =
        record.of("restore").partition(|op| op.f == "list");
    lists.retain(|list| list.result().is_some());

    let mut result = CheckResult::default();
    for restore in &restores {
        let wrong = match restore.result() {
            Some(found) => check_point(record, &lists, restore, found)
                .or_else(|| check_content(record, &lists, restore)),
            None => Some(format!("failed: {:?}", restore.end)),
        };
        if let Some(wrong) = wrong {
            result.add(
                format!("the restore {} {} {wrong}", restore.f, restore.input),
                vec![(*restore).clone()],
            );
        }
    }

    if !restores.is_empty() {
        let refused = restores
            .iter()
            .filter_map(|restore| restore.result())
            .filter(|found| found["refused"] == true)
            .count();
        result.checked = format!(
            "{} restores, {refused} of them refused, against {} lists",
            restores.len(),
            lists.len()
        );
    }
    result
}

/// Checks that a restore has reached the right revision. After a refusal, that is the revision
/// which `--nearest` gave.
fn check_point(record: &RoundRecord, lists: &[&Op], restore: &Op, found: &Value) -> Option<String> {
    let has_fault = |names: &[&str]| {
        record.faults.iter().any(|fault| names.iter().any(|name| fault.nemesis.contains(name)))
    };
    let reached = revision(restore);
    let was_refused = found["refused"] == true;
    // A compaction may leave a gap.
    let has_gap = was_refused && has_fault(&["compact"]);

    let is_right = match restore.f {
        "uncovered" => was_refused,
        "latest" => !was_refused && reached >= restore.input.as_u64(),
        "at-revision" if was_refused => has_gap && reached < restore.input.as_u64(),
        "at-revision" => reached == restore.input.as_u64(),
        _ => {
            let time = Duration::from_secs_f64(restore.input.as_f64()?);
            let margin = if was_refused { CLOCK_GAP } else { CLOCK_MARGIN };
            if record.faults.iter().any(|fault| is_near_wrong_clock(fault, time, margin)) {
                return None;
            }

            // A master that has restarted knows no times of earlier changes.
            let is_calm = record.faults.iter().all(|fault| {
                fault.begun > time + 5 * LATENESS_MAX
                    || fault.recovered.is_some_and(|at| at + LATENESS_MAX < time)
            });
            let earlier = lists
                .iter()
                .rfind(|list| list.completed.is_some_and(|at| at + LATENESS_MAX < time));
            let later = lists.iter().find(|list| list.invoked > time + LATENESS_MAX / 100);
            let is_recent =
                has_gap || !is_calm || reached >= earlier.and_then(|list| revision(list));
            is_recent && later.is_none_or(|list| reached <= revision(list))
        }
    };
    let how = if was_refused { "was refused, and with --nearest has" } else { "has" };
    (!is_right).then(|| format!("{how} reached revision {}", found["position"]))
}

/// Whether a time is within a margin of a clock fault, or of the times that the wrong clock showed.
fn is_near_wrong_clock(fault: &InjectedFault, time: Duration, margin: Duration) -> bool {
    let Some(step_s) = fault.impact.clock_step_s else { return false };
    let length_s = fault.ended.map_or(f64::INFINITY, |ended| (ended - fault.begun).as_secs_f64());
    // A drifting clock runs up to a half too fast.
    let shown_s = if step_s == 0 { length_s * 1.5 } else { length_s };
    let near_s = -margin.as_secs_f64()..=shown_s + margin.as_secs_f64();
    let since_s = time.as_secs_f64() - fault.begun.as_secs_f64();
    near_s.contains(&since_s) || near_s.contains(&(since_s - f64::from(step_s)))
}

/// A list follows each write, so the content at any revision equals the list before or after
/// it, unless one has failed.
fn check_content(record: &RoundRecord, lists: &[&Op], restore: &Op) -> Option<String> {
    let reached = revision(restore);
    let before = lists.iter().rfind(|list| revision(list) <= reached)?;
    let after = lists.iter().find(|list| revision(list) >= reached).unwrap_or(before);
    let are_adjacent =
        !record.of("restore").any(|op| before.invoked < op.invoked && op.invoked < after.invoked);
    let content = |op: &Op| op.result().map(|result| result["content"].clone());
    let is_seen = content(restore) == content(before) || content(restore) == content(after);
    (are_adjacent && !is_seen).then(|| "is not what the client saw".to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::common::faults::Impact;
    use crate::common::history::End;

    /// Judges one restore. Every ten seconds, a list has seen that second as its revision and its
    /// content.
    fn is_accepted(f: &'static str, input: u64, found: Value, faults: &[InjectedFault]) -> bool {
        let op = |second, f, found| Op {
            process: 0,
            workload: "restore",
            f,
            key: String::new(),
            input: input.into(),
            master: 0,
            invoked: Duration::from_secs(second),
            completed: Some(Duration::from_secs(second)),
            end: End::Ok(found),
        };
        let list = |at: u64| op(at, "list", json!({"position": at, "content": at}));
        let mut ops: Vec<Op> = (10..100).step_by(10).map(list).collect();
        ops.push(op(100, f, found));
        check(&RoundRecord { ops, faults: faults.to_vec(), ..RoundRecord::default() })
            .anomalies
            .is_empty()
    }

    #[test]
    fn a_wrong_revision_content_or_refusal_is_an_anomaly() {
        for (f, input, revision, content, refused, expected) in [
            ("at-revision", 20, 20, 20, false, true),
            ("at-revision", 20, 20, 10, false, false),
            ("at-revision", 20, 10, 10, false, false),
            ("at-revision", 20, 10, 10, true, false),
            ("at-time", 25, 24, 20, false, true),
            ("at-time", 25, 10, 10, false, false),
            ("at-time", 15, 30, 30, false, false),
            ("latest", 31, 30, 30, false, false),
            ("uncovered", 999, 90, 90, true, true),
            ("uncovered", 999, 90, 90, false, false),
        ] {
            let found = json!({"position": revision, "content": content, "refused": refused});
            assert_eq!(is_accepted(f, input, found, &[]), expected, "{f} {input} at {revision}");
        }
    }

    #[test]
    fn a_clock_fault_excuses_only_the_times_near_it() {
        let ended = Some(Duration::from_secs(64));
        let impact = Impact { clock_step_s: Some(-40), ..Impact::default() };
        let faults = [InjectedFault {
            nemesis: "clock",
            impact,
            begun: Duration::from_secs(60),
            ended,
            recovered: ended,
        }];
        for (second, expected) in [(15, false), (22, true), (40, false), (62, true), (70, false)] {
            let found = json!({"position": 90, "content": 90});
            assert_eq!(is_accepted("at-time", second, found, &faults), expected, "{second}");
        }
    }
}
