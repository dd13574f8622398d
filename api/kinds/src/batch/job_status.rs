//! Validation of updates of a Job's status.
//!
//! Any controller can manage Jobs (`spec.managedBy`), so the rules protect what clients rely on: a finished Job stays finished,
//! and its counters do not decrease. Most rules apply only to changed fields: a change of the spec may have made the others
//! invalid, until the controller updates them.

use std::collections::BTreeSet;

use api_json::Value;

use super::job_indexes;
use crate::equality::same;
use crate::findings::{Findings, IMMUTABLE, Shown};
use crate::path::{Path, count, has, integer, is_true, items, text};
use crate::{Causes, time};

const AT: Path<'static> = Path::root("status");

/// Whether the status has a condition of this type and status.
fn is(status: &Value, kind: &str, wanted: &str) -> bool {
    items(status, "conditions").iter().any(|condition| condition["type"] == kind && condition["status"] == wanted)
}

pub(super) fn validate(new: &Value, old: &Value) -> Causes {
    let mut findings = Findings::default();
    let (spec, new, old) = (&new["spec"], &new["status"], &old["status"]);
    findings.non_negatives(AT, new, &["active", "succeeded", "failed", "ready", "terminating"]);
    uncounted(new, &mut findings);
    conditions(spec, new, old, &mut findings);
    times(spec, new, old, &mut findings);
    numbers(spec, new, old, &mut findings);
    indexes(spec, new, old, &mut findings);
    findings.done()
}

fn uncounted(new: &Value, findings: &mut Findings) {
    let (at, mut seen) = (AT.field("uncountedTerminatedPods"), BTreeSet::new());
    for field in ["succeeded", "failed"] {
        let list = at.field(field);
        for (index, uid) in items(&new["uncountedTerminatedPods"], field).iter().enumerate() {
            if uid == "" {
                findings.invalid(list.index(index), uid, "must not be empty");
            } else if !seen.insert(uid.as_str()) {
                findings.duplicate(list.index(index), uid);
            }
        }
    }
}

fn conditions(spec: &Value, new: &Value, old: &Value, findings: &mut Findings) {
    let holds = |kind: &str| is(new, kind, "True");
    let held = |kind: &str| is(old, kind, "True");
    let changes = |kinds: &[&str]| kinds.iter().any(|kind| holds(kind) != held(kind));
    let (complete, failed, failing, succeeding) =
        (holds("Complete"), holds("Failed"), holds("FailureTarget"), holds("SuccessCriteriaMet"));
    let mut refuse = |is_refused: bool, message: &str| {
        if is_refused {
            findings.invalid(AT.field("conditions"), Shown::Omitted, message);
        }
    };
    refuse(
        changes(&["Complete", "Failed"]) && complete && failed,
        "cannot set Complete=True and Failed=true conditions",
    );
    refuse(
        changes(&["Complete", "FailureTarget"]) && complete && failing,
        "cannot set Complete=True and FailureTarget=true conditions",
    );
    refuse(
        (changes(&["Failed"]) || !same(&new["failedIndexes"], &old["failedIndexes"])) && failed && !failing,
        "cannot set Failed=True condition without the FailureTarget=true condition",
    );
    refuse(
        changes(&["Complete", "SuccessCriteriaMet"]) && complete && !succeeding,
        "cannot set Complete=True condition without the SuccessCriteriaMet=true condition",
    );
    refuse(succeeding && failed, "cannot set SuccessCriteriaMet=True and Failed=true conditions");
    refuse(succeeding && failing, "cannot set SuccessCriteriaMet=True and FailureTarget=true conditions");
    refuse(
        has(spec, "successPolicy") && !succeeding && complete,
        "cannot set Complete=True for Job with SuccessPolicy unless SuccessCriteriaMet=True",
    );
    for kind in ["Failed", "Complete", "FailureTarget"] {
        refuse(held(kind) && !holds(kind), &format!("cannot disable the terminal {kind}=True condition"));
    }
    refuse(held("SuccessCriteriaMet") && !succeeding, "cannot disable the SuccessCriteriaMet=True condition");
    refuse(
        held("Complete") && !held("SuccessCriteriaMet") && succeeding,
        "cannot set SuccessCriteriaMet=True for Job already has Complete=true conditions",
    );
}

fn times(spec: &Value, new: &Value, old: &Value, findings: &mut Findings) {
    let changed = |field: &str| !same(&new[field], &old[field]);
    let complete = is(new, "Complete", "True");
    let completes = complete != is(old, "Complete", "True");
    let (started, ended) = (AT.field("startTime"), AT.field("completionTime"));
    if completes || changed("completionTime") {
        if has(new, "completionTime") && !complete {
            let message = "cannot set completionTime when there is no Complete=True condition";
            findings.invalid(ended, &new["completionTime"], message);
        } else if !has(new, "completionTime") && complete {
            findings.required(ended, "completionTime is required for Complete jobs");
        }
    }
    let at = |field: &str| time::parse(text(new, field));
    if (changed("startTime") || changed("completionTime"))
        && at("startTime").zip(at("completionTime")).is_some_and(|(start, end)| end < start)
    {
        findings.invalid(ended, &new["completionTime"], "must be equal to or after `startTime`");
    }
    if has(new, "completionTime") && has(old, "completionTime") && changed("completionTime") {
        findings.invalid(ended, &new["completionTime"], IMMUTABLE);
    }
    let is_empty = is_true(spec, "suspend") && spec["completions"] == 0;
    if (ends(new, old) || changed("startTime")) && !is_empty && !has(new, "startTime") && is_over(new) {
        findings.required(started, "startTime is required for finished job");
    }
    let resumes = is(old, "Suspended", "True") && is(new, "Suspended", "False");
    if has(old, "startTime") && changed("startTime") && !resumes && !is_true(spec, "suspend") {
        findings.invalid(started, &new["startTime"], "field is immutable for unsuspended job once set");
    }
}

/// Whether a Job is finished.
fn is_over(status: &Value) -> bool {
    is(status, "Complete", "True") || is(status, "Failed", "True")
}

/// Whether this update finishes it, or reverts that.
fn ends(new: &Value, old: &Value) -> bool {
    is_over(new) != is_over(old)
}

fn numbers(spec: &Value, new: &Value, old: &Value, findings: &mut Findings) {
    let changed = |field: &str| integer(new, field) != integer(old, field) || has(new, field) != has(old, field);
    let (over, ends) = (is_over(new), ends(new, old));
    for (field, message) in [
        ("active", "active>0 is invalid for finished job"),
        ("terminating", "terminating>0 is invalid for finished job"),
    ] {
        if over && (ends || changed(field)) && integer(new, field) > 0 {
            findings.invalid(AT.field(field), &new[field], message);
        }
    }
    let uncounted = &new["uncountedTerminatedPods"];
    let is_changed = ends || !same(uncounted, &old["uncountedTerminatedPods"]);
    if over && is_changed && count(uncounted, "succeeded") + count(uncounted, "failed") > 0 {
        findings.invalid(AT.field("uncountedTerminatedPods"), uncounted, "must be empty for finished job");
    }
    if (changed("ready") || changed("active")) && integer(new, "ready") > integer(new, "active") {
        findings.invalid(AT.field("ready"), &new["ready"], "cannot set more ready pods than active");
    }
    // The completions of an Indexed Job can be reduced.
    let may_shrink = text(spec, "completionMode") == "Indexed" && same(&spec["completions"], &spec["parallelism"]);
    for (field, may_shrink) in [("failed", false), ("succeeded", may_shrink)] {
        if !may_shrink && integer(new, field) < integer(old, field) {
            findings.invalid(AT.field(field), integer(new, field), &format!("cannot decrease the {field} counter"));
        }
    }
}

fn indexes(spec: &Value, new: &Value, old: &Value, findings: &mut Findings) {
    let completions = spec["completions"].as_i64();
    let changed = |field: &str| text(new, field) != text(old, field) || has(new, field) != has(old, field);
    let (completed, failed) = (text(new, "completedIndexes"), text(new, "failedIndexes"));
    let has_limit = has(spec, "backoffLimitPerIndex");
    for (field, list, is_judged) in [("completedIndexes", completed, true), ("failedIndexes", failed, has_limit)] {
        let Some(completions) = completions.filter(|_| is_judged && changed(field)) else { continue };
        if let Err(why) = job_indexes::count(list, completions) {
            findings.invalid(AT.field(field), list, &format!("error parsing {field}: {why}"));
        }
    }
    if changed("completedIndexes") && !completed.is_empty() && text(spec, "completionMode") != "Indexed" {
        let message = "cannot set non-empty completedIndexes when non-indexed completion mode";
        findings.invalid(AT.field("completedIndexes"), completed, message);
    }
    if changed("failedIndexes") && has(new, "failedIndexes") && !has_limit {
        let message = "cannot set non-null failedIndexes when backoffLimitPerIndex is null";
        findings.invalid(AT.field("failedIndexes"), failed, message);
    }
    if (changed("failedIndexes") || changed("completedIndexes"))
        && let Some(index) = completions.and_then(|completions| job_indexes::common(completed, failed, completions))
    {
        let message = format!("failedIndexes and completedIndexes overlap at index: {index}");
        findings.invalid(AT.field("failedIndexes"), failed, &message);
    }
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    fn condition(kind: &str, status: &str) -> Value {
        json!({"type": kind, "status": status})
    }

    fn check(spec: Value, new: Value, old: Value, expected: &[&str]) {
        let job = |status| json!({"spec": spec, "status": status});
        let found: Vec<String> = validate(&job(new), &job(old)).iter().map(ToString::to_string).collect();
        assert_eq!(found, expected);
    }

    #[test]
    fn finished_job_stays_finished() {
        let complete = || json!([condition("SuccessCriteriaMet", "True"), condition("Complete", "True")]);
        let (start, end) = ("2026-01-01T00:00:00Z", "2026-01-01T00:01:00Z");
        let ended = || json!({"startTime": start, "completionTime": end, "conditions": complete(), "succeeded": 1});
        check(json!({}), ended(), json!({"startTime": start}), &[]);
        check(
            json!({}),
            json!({"startTime": start, "conditions": [condition("Complete", "True")], "active": 1}),
            json!({"startTime": start}),
            &[
                "status.conditions: Invalid value: cannot set Complete=True condition without the SuccessCriteriaMet=true condition",
                "status.completionTime: Required value: completionTime is required for Complete jobs",
                "status.active: Invalid value: 1: active>0 is invalid for finished job",
            ],
        );
        check(
            json!({}),
            json!({"startTime": start}),
            ended(),
            &[
                "status.conditions: Invalid value: cannot disable the terminal Complete=True condition",
                "status.conditions: Invalid value: cannot disable the SuccessCriteriaMet=True condition",
                "status.succeeded: Invalid value: 0: cannot decrease the succeeded counter",
            ],
        );
    }

    #[test]
    fn start_time_changes_only_while_suspended() {
        let (start, later) = ("2026-01-01T00:00:00Z", "2026-01-01T00:01:00Z");
        let suspended = |status| json!([condition("Suspended", status)]);
        let expected = &[
            "status.startTime: Invalid value: \"2026-01-01T00:01:00Z\": field is immutable for unsuspended job once set",
        ];
        check(json!({}), json!({"startTime": later}), json!({"startTime": start}), expected);
        check(json!({"suspend": true}), json!({}), json!({"startTime": start}), &[]);
        let resumed = json!({"startTime": later, "conditions": suspended("False")});
        check(json!({}), resumed, json!({"startTime": start, "conditions": suspended("True")}), &[]);
    }

    #[test]
    fn completed_and_failed_indexes_do_not_overlap() {
        let spec = || json!({"completionMode": "Indexed", "completions": 5, "backoffLimitPerIndex": 1});
        check(spec(), json!({"completedIndexes": "0-2", "failedIndexes": "3"}), json!({}), &[]);
        let expected =
            &["status.failedIndexes: Invalid value: \"2\": failedIndexes and completedIndexes overlap at index: 2"];
        check(spec(), json!({"completedIndexes": "0-2", "failedIndexes": "2"}), json!({}), expected);
        let expected =
            &["status.completedIndexes: Invalid value: \"7\": error parsing completedIndexes: too large index: \"7\""];
        check(spec(), json!({"completedIndexes": "7"}), json!({}), expected);
        // The completions were reduced.
        check(spec(), json!({"completedIndexes": "7", "active": 1}), json!({"completedIndexes": "7"}), &[]);
    }
}
