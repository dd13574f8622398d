//! Validation of a Job's `podFailurePolicy` and `successPolicy`.

use std::collections::BTreeSet;

use api_json::Value;

use super::job_indexes;
use crate::findings::{Findings, Shown};
use crate::names;
use crate::path::{Path, has, integer, items, text};

/// The most rules of a policy.
const RULES_MAX: usize = 20;
const EXIT_CODES_MAX: usize = 255;
const CONDITIONS_MAX: usize = 20;
/// The most bytes of `succeededIndexes`.
const INDEXES_BYTES_MAX: usize = 64 * 1024;

pub(super) fn pod_failure(spec: &Value, at: Path<'_>, findings: &mut Findings) {
    let list = at.field("rules");
    let rules = items(&spec["podFailurePolicy"], "rules");
    if rules.len() > RULES_MAX {
        findings.too_many(list, rules.len(), RULES_MAX);
    }
    for (index, rule) in rules.iter().enumerate() {
        let at = list.index(index);
        match text(rule, "action") {
            "" => {
                findings.required(at.field("action"), "valid values: [\"Count\" \"FailIndex\" \"FailJob\" \"Ignore\"]")
            }
            "FailIndex" if !has(spec, "backoffLimitPerIndex") => {
                findings.invalid(at.field("action"), "FailIndex", "requires the backoffLimitPerIndex to be set");
            }
            action => findings.one_of(at.field("action"), action, &["Count", "FailIndex", "FailJob", "Ignore"]),
        }
        if has(rule, "onExitCodes") {
            exit_codes(spec, &rule["onExitCodes"], at.field("onExitCodes"), findings);
        }
        let patterns = items(rule, "onPodConditions");
        conditions(patterns, at.field("onPodConditions"), findings);
        match (has(rule, "onExitCodes"), !patterns.is_empty()) {
            (true, true) => {
                let message = "specifying both OnExitCodes and OnPodConditions is not supported";
                findings.invalid(at, Shown::Omitted, message);
            }
            (false, false) => {
                let message = "specifying one of OnExitCodes and OnPodConditions is required";
                findings.invalid(at, Shown::Omitted, message);
            }
            _ => {}
        }
    }
}

fn exit_codes(spec: &Value, codes: &Value, at: Path<'_>, findings: &mut Findings) {
    match text(codes, "operator") {
        "" => findings.required(at.field("operator"), "valid values: [\"In\" \"NotIn\"]"),
        operator => findings.one_of(at.field("operator"), operator, &["In", "NotIn"]),
    }
    let pod = &spec["template"]["spec"];
    let mut containers = items(pod, "containers").iter().chain(items(pod, "initContainers"));
    if has(codes, "containerName") && !containers.any(|container| container["name"] == codes["containerName"]) {
        let message = "must be one of the container or initContainer names in the pod template";
        findings.invalid(at.field("containerName"), &codes["containerName"], message);
    }
    let values: Vec<i64> = items(codes, "values").iter().filter_map(Value::as_i64).collect();
    let list = at.field("values");
    match values.len() {
        0 => findings.invalid(list, &codes["values"], "at least one value is required"),
        count if count > EXIT_CODES_MAX => findings.too_many(list, count, EXIT_CODES_MAX),
        _ => {}
    }
    let mut seen = BTreeSet::new();
    for (index, value) in values.iter().enumerate() {
        if *value == 0 && text(codes, "operator") == "In" {
            findings.invalid(list.index(index), 0, "must not be 0 for the In operator");
        }
        if !seen.insert(value) {
            findings.duplicate(list.index(index), *value);
        }
    }
    if !values.is_sorted() {
        findings.invalid(list, &codes["values"], "must be ordered");
    }
}

fn conditions(patterns: &[Value], at: Path<'_>, findings: &mut Findings) {
    if patterns.len() > CONDITIONS_MAX {
        findings.too_many(at, patterns.len(), CONDITIONS_MAX);
    }
    for (index, pattern) in patterns.iter().enumerate() {
        let at = at.index(index);
        let kind = text(pattern, "type");
        findings.names(at.field("type"), kind, names::qualified_name(kind));
        match text(pattern, "status") {
            "" => findings.required(at.field("status"), "valid values: [\"False\" \"True\" \"Unknown\"]"),
            status => findings.one_of(at.field("status"), status, &["False", "True", "Unknown"]),
        }
    }
}

pub(super) fn success(spec: &Value, at: Path<'_>, findings: &mut Findings) {
    let (list, completions) = (at.field("rules"), integer(spec, "completions"));
    let rules = items(&spec["successPolicy"], "rules");
    match rules.len() {
        0 => findings.required(list, "at least one rules must be specified when the successPolicy is specified"),
        count if count > RULES_MAX => findings.too_many(list, count, RULES_MAX),
        _ => {}
    }
    for (index, rule) in rules.iter().enumerate() {
        let at = list.index(index);
        let mut named = None;
        if has(rule, "succeededIndexes") {
            let (at, indexes) = (at.field("succeededIndexes"), text(rule, "succeededIndexes"));
            if indexes.len() > INDEXES_BYTES_MAX {
                findings.too_long(at, INDEXES_BYTES_MAX);
            }
            named = Some(job_indexes::count(indexes, completions).unwrap_or_else(|why| {
                findings.invalid(at, indexes, &format!("error parsing succeededIndexes: {why}"));
                0
            }));
        }
        let Some(count) = rule["succeededCount"].as_i64() else {
            if named.is_none() {
                findings.required(at, "at least one of succeededCount or succeededIndexes must be specified");
            }
            continue;
        };
        let at = at.field("succeededCount");
        findings.non_negative(at, &rule["succeededCount"]);
        if count > completions {
            let message = format!("must be less than or equal to {completions} (the number of specified completions)");
            findings.invalid(at, count, &message);
        }
        if let Some(named) = named.filter(|named| count > *named) {
            let what = "the number of indexes in the specified succeededIndexes field";
            findings.invalid(at, count, &format!("must be less than or equal to {named} ({what})"));
        }
    }
}
