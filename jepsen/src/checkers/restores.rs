//! Restores: the continuous backup gives the state that a client saw at the chosen revision or time.

use std::time::Duration;

use serde_json::Value;

use crate::common::checker::{CheckResult, Checker};
use crate::common::history::Op;
use crate::common::record::RoundRecord;

/// How much older than its restore point a restored state may be. Masters note the time of a change when they have applied it,
/// which a fault may delay.
const LATENESS_MAX: Duration = Duration::from_secs(1);

/// The checker.
pub static CHECKER: Checker =
    Checker { name: "restores", text: "a restore to a revision or a time equals what a client saw then", check };

/// The field is not named `revision`, because the checker of revisions would take a restore for a stale read.
fn revision(op: &Op) -> Option<u64> {
    op.result()?["position"].as_u64()
}

fn check(record: &RoundRecord) -> CheckResult {
    let (mut lists, restores): (Vec<&Op>, Vec<&Op>) = record.of("restore").partition(|op| op.f == "list");
    lists.retain(|list| list.result().is_some());
    let mut result = CheckResult::default();
    for restore in &restores {
        let wrong = match restore.result() {
            Some(found) => {
                check_point(record, &lists, restore, found).or_else(|| check_content(record, &lists, restore))
            }
            None => Some(format!("failed: {:?}", restore.end)),
        };
        if let Some(wrong) = wrong {
            result.add(format!("the restore {} {} {wrong}", restore.f, restore.input), vec![(*restore).clone()]);
        }
    }
    if !restores.is_empty() {
        result.checked = format!("{} restores against {} lists", restores.len(), lists.len());
    }
    result
}

/// Whether it has reached the right revision.
fn check_point(record: &RoundRecord, lists: &[&Op], restore: &Op, found: &Value) -> Option<String> {
    let has_fault = |names: &[&str]| record.faults.iter().any(|it| names.iter().any(|name| it.nemesis.contains(name)));
    let reached = revision(restore);
    // A compaction, or a leader of an earlier release, may leave a gap, which the restore must report.
    let has_gap = found["warnings"].get(0).is_some() && has_fault(&["compact", "upgrade"]);
    let is_right = match restore.f {
        "latest" => reached >= restore.input.as_u64(),
        "at-revision" => reached == restore.input.as_u64() || (has_gap && reached < restore.input.as_u64()),
        _ if has_fault(&["clock"]) => true,
        _ => {
            let time = Duration::from_secs_f64(restore.input.as_f64()?);
            // A master that has restarted knows no times of earlier changes.
            let is_calm = record.faults.iter().all(|it| {
                it.begun > time + 5 * LATENESS_MAX || it.recovered.is_some_and(|at| at + LATENESS_MAX < time)
            });
            let earlier = lists.iter().rfind(|list| list.completed.is_some_and(|at| at + LATENESS_MAX < time));
            let later = lists.iter().find(|list| list.invoked > time + LATENESS_MAX / 100);
            let is_recent = has_gap || !is_calm || reached >= earlier.and_then(|list| revision(list));
            is_recent && later.is_none_or(|list| reached <= revision(list))
        }
    };
    (!is_right).then(|| format!("has reached revision {}", found["position"]))
}

/// A list follows each write, so the content at any revision is that of the list before or after it, unless one has failed.
fn check_content(record: &RoundRecord, lists: &[&Op], restore: &Op) -> Option<String> {
    let reached = revision(restore);
    let before = lists.iter().rfind(|list| revision(list) <= reached)?;
    let after = lists.iter().find(|list| revision(list) >= reached).unwrap_or(before);
    let are_adjacent = !record.of("restore").any(|op| before.invoked < op.invoked && op.invoked < after.invoked);
    let content = |op: &Op| op.result().map(|result| result["content"].clone());
    let is_seen = content(restore) == content(before) || content(restore) == content(after);
    (are_adjacent && !is_seen).then(|| "is not what the client saw".to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::common::history::End;

    #[test]
    fn a_wrong_revision_or_content_is_an_anomaly() {
        let op = |second, f, input: u64, revision: u64, content: u64| {
            let invoked = Duration::from_secs(second);
            let end = End::Ok(json!({"position": revision, "content": content}));
            let key = String::new();
            Op {
                process: 0,
                workload: "restore",
                f,
                key,
                input: input.into(),
                master: 0,
                invoked,
                completed: Some(invoked),
                end,
            }
        };
        for (f, input, revision, content, anomalies) in [
            ("at-revision", 20, 20, 20, 0),
            ("at-revision", 20, 20, 10, 1),
            ("at-revision", 20, 10, 10, 1),
            ("at-time", 25, 24, 20, 0),
            ("at-time", 25, 10, 10, 1),
            ("at-time", 15, 30, 30, 1),
            ("latest", 31, 30, 30, 1),
        ] {
            let mut ops = Vec::from([10, 20, 30].map(|at| op(at, "list", 0, at, at)));
            ops.push(op(40, f, input, revision, content));
            assert_eq!(check(&RoundRecord { ops, ..RoundRecord::default() }).anomalies.len(), anomalies, "{f} {input}");
        }
    }
}
