//! Job.

use api_json::{Value, json};

use super::{job_policy, job_status};
use crate::equality::same;
use crate::findings::{Findings, IMMUTABLE};
use crate::kind::{age, column, status, wide};
use crate::path::{Path, count, default, default_text, each_mut, has, integer, is_true, items, part, set, text};
use crate::pod_template::{self, wide_cells};
use crate::selector::{self, Selector};
use crate::warnings::Warnings;
use crate::{Causes, Cell, Kind, Strategy, names, pod, time};

/// Job.
pub static JOB: Kind = Kind {
    group: "batch",
    kind: "Job",
    plural: "jobs",
    singular: "job",
    categories: &["all"],
    schema: "io.k8s.api.batch.v1.Job",
    subresources: &[status("Job")],
    strategy: Strategy {
        default: set_defaults,
        prepare_create: |object| {
            (Strategy::SPEC_AND_STATUS.prepare_create)(object);
            // Labels that the Job has from its template by default are one map with those, in Go too: it gets the generated ones.
            let of_template = object["spec"]["template"]["metadata"]["labels"].as_object();
            if object["metadata"]["labels"]
                .as_object()
                .zip(of_template)
                .is_some_and(|(own, other)| own.is_clone_of(other))
            {
                object["metadata"]["labels"] = json!({});
            }
            if !is_true(&object["spec"], "manualSelector") {
                own_pods(object);
            }
            label_as_template(object);
        },
        validate,
        validate_update,
        validate_create,
        validate_status: job_status::validate,
        warnings: |new, old| {
            let mut warnings = Warnings::default();
            if old.is_none() {
                warnings.host_name(new, "Pod names and hostnames");
            }
            if pod_template::is_news(new, old) {
                warn_of_spec(&new["spec"], SPEC, &mut warnings);
            }
            warnings.done()
        },
        orphans_dependents: true,
        ..Strategy::SPEC_AND_STATUS
    },
    columns: &[
        column("Status"),
        column("Completions"),
        column("Duration"),
        column("Age"),
        wide("Containers"),
        wide("Images"),
        wide("Selector"),
    ],
    cells,
    selectable: &[("status.successful", |o| integer(&o["status"], "succeeded").to_string())],
    ..Kind::BASE
};

const SPEC: Path<'static> = Path::root("spec");
/// Completions of an indexed Job, and pods at once, beyond which both together are too many to keep count of.
const MANY_COMPLETIONS: i64 = 100_000;
const MANY_AT_ONCE: i64 = 10_000;
/// The most parallel pods, and failed indexes, of an Indexed Job.
const INDEXES_MAX: i64 = 100_000;
const MANAGER_BYTES_MAX: usize = 63;
const UID: &str = "batch.kubernetes.io/controller-uid";
const NAME: &str = "batch.kubernetes.io/job-name";
/// The older names of the same labels.
const OLD_UID: &str = "controller-uid";
const OLD_NAME: &str = "job-name";

/// Warnings about the spec of a Job, or of a template of one.
pub(super) fn warn_of_spec(spec: &Value, at: Path<'_>, warnings: &mut Warnings) {
    let many = integer(spec, "completions") > MANY_COMPLETIONS && integer(spec, "parallelism") > MANY_AT_ONCE;
    if text(spec, "completionMode") == "Indexed" && many {
        let message = "In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than 10^4, Kubernetes might not be able to track completedIndexes when a big number of indexes fail";
        warnings.at(at, message);
    }
    pod::warn_of_template(&spec["template"], at.field("template"), warnings);
}

/// Sets the defaults of a Job.
fn set_defaults(object: &mut Value) {
    let Some(spec) = part(object, "spec") else { return };
    default_spec(spec);
    label_as_template(object);
}

/// A Job without labels has those of its pods.
fn label_as_template(object: &mut Value) {
    let labels = object["spec"]["template"]["metadata"]["labels"].clone();
    let bare = object["metadata"]["labels"].as_object().is_none_or(api_json::Map::is_empty);
    if bare && labels.is_object() {
        set(&mut object["metadata"], "labels", labels);
    }
}

/// Sets the defaults below the spec of a Job, or of a CronJob's template.
pub(super) fn default_parts(spec: &mut Value) {
    pod_template::default(spec);
    let Some(policy) = part(spec, "podFailurePolicy") else { return };
    for pattern in each_mut(policy, "rules").flat_map(|rule| each_mut(rule, "onPodConditions")) {
        default_text(pattern, "status", "True");
    }
}

/// Sets the defaults of a Job's spec.
fn default_spec(spec: &mut Value) {
    default_parts(spec);
    if !has(spec, "completions") && !has(spec, "parallelism") {
        set(spec, "completions", 1.into());
    }
    default(spec, "parallelism", || 1.into());
    let per_index = has(spec, "backoffLimitPerIndex");
    default(spec, "backoffLimit", || if per_index { i64::from(i32::MAX).into() } else { 6.into() });
    default(spec, "completionMode", || "NonIndexed".into());
    default(spec, "suspend", || false.into());
    let policy = has(spec, "podFailurePolicy");
    default(spec, "podReplacementPolicy", || if policy { "Failed" } else { "TerminatingOrFailed" }.into());
    default(spec, "manualSelector", || false.into());
}

/// Labels and selects the pods of this very Job.
fn own_pods(object: &mut Value) {
    let (name, uid) = (object["metadata"]["name"].clone(), object["metadata"]["uid"].clone());
    let Some(spec) = part(object, "spec") else { return };
    default(spec, "template", || json!({}));
    default(&mut spec["template"], "metadata", || json!({}));
    default(&mut spec["template"]["metadata"], "labels", || json!({}));
    let labels = &mut spec["template"]["metadata"]["labels"];
    for (label, value) in [(OLD_NAME, &name), (NAME, &name), (OLD_UID, &uid), (UID, &uid)] {
        default(labels, label, || value.clone());
    }
    default(spec, "selector", || json!({}));
    default(&mut spec["selector"], "matchLabels", || json!({}));
    default(&mut spec["selector"]["matchLabels"], UID, || uid);
}

fn validate(object: &Value) -> Causes {
    let mut findings = Findings::default();
    let (spec, metadata) = (&object["spec"], &object["metadata"]);
    validate_spec(spec, SPEC, &mut findings);
    if !spec["selector"].is_object() {
        findings.required(SPEC.field("selector"), "");
        return findings.done();
    }
    selector::validate(&spec["selector"], SPEC.field("selector"), &mut findings);
    let selects = Selector::from_object(&spec["selector"]);
    let labels = &spec["template"]["metadata"]["labels"];
    if !selects.matches_json(labels) {
        let at = Path::root("spec.template.metadata.labels");
        findings.invalid(at, labels, "`selector` does not match template `labels`");
    }
    if text(spec, "completionMode") == "Indexed" && integer(spec, "completions") > 0 {
        let host = format!("{}-{}", text(metadata, "name"), integer(spec, "completions") - 1);
        if !names::dns1123_label(&host).is_empty() {
            let message = format!("will not able to create pod with invalid DNS label: {host}");
            findings.invalid(Path::root("metadata.name"), text(metadata, "name"), &message);
        }
    }
    findings.done()
}

/// Findings about the generated labels and selector of a Job: the client may have set others.
fn validate_create(object: &Value) -> Causes {
    let mut findings = Findings::default();
    let (spec, metadata) = (&object["spec"], &object["metadata"]);
    if is_true(spec, "manualSelector") || !spec["selector"].is_object() {
        return findings.done();
    }
    let (name, uid) = (text(metadata, "name"), text(metadata, "uid"));
    let expected = [(OLD_UID, uid), (OLD_NAME, name), (UID, uid), (NAME, name)];
    let (labels, at) = (&spec["template"]["metadata"]["labels"], Path::root("spec.template.metadata.labels"));
    for (label, value) in expected {
        let message = format!("must be '{value}'");
        match labels.get(label) {
            None => findings.required(at.key(label), &message),
            Some(found) if found != value => findings.invalid(at.key(label), labels, &message),
            Some(_) => {}
        }
    }
    let expected = json!({OLD_UID: uid, OLD_NAME: name, UID: uid, NAME: name});
    if !Selector::from_object(&spec["selector"]).matches_json(&expected) {
        findings.invalid(SPEC.field("selector"), &spec["selector"], "`selector` not auto-generated");
    }
    findings.done()
}

/// Findings about the spec of a Job, or of one that a CronJob makes.
pub(super) fn validate_spec(spec: &Value, at: Path<'_>, findings: &mut Findings) {
    let counts = [
        "parallelism",
        "completions",
        "activeDeadlineSeconds",
        "backoffLimit",
        "ttlSecondsAfterFinished",
        "backoffLimitPerIndex",
        "maxFailedIndexes",
    ];
    findings.non_negatives(at, spec, &counts);
    let (most, per_index) = (spec["maxFailedIndexes"].as_i64(), spec["backoffLimitPerIndex"].as_i64());
    if most.is_some() && per_index.is_none() {
        findings.required(at.field("backoffLimitPerIndex"), "when maxFailedIndexes is specified");
    }
    let mode = text(spec, "completionMode");
    findings.one_of(at.field("completionMode"), mode, &["NonIndexed", "Indexed"]);
    managed_by(spec, at.field("managedBy"), findings);
    if mode == "Indexed" {
        indexed(spec, at, findings);
    } else {
        for (field, value) in [("backoffLimitPerIndex", per_index), ("maxFailedIndexes", most)] {
            if let Some(value) = value {
                findings.invalid(at.field(field), value, "requires indexed completion mode");
            }
        }
        if has(spec, "successPolicy") {
            findings.invalid(at.field("successPolicy"), &spec["successPolicy"], "requires indexed completion mode");
        }
    }
    if has(spec, "podFailurePolicy") {
        job_policy::pod_failure(spec, at.field("podFailurePolicy"), findings);
    }
    if has(spec, "successPolicy") && mode == "Indexed" {
        job_policy::success(spec, at.field("successPolicy"), findings);
    }
    let replacement = text(spec, "podReplacementPolicy");
    let supported: &[&str] =
        if has(spec, "podFailurePolicy") { &["Failed"] } else { &["Failed", "TerminatingOrFailed"] };
    findings.one_of(at.field("podReplacementPolicy"), replacement, supported);
    let at_template = at.field("template");
    pod_template::validate(&spec["template"], at_template, findings);
    restart_policy(spec, at_template.field("spec"), findings);
}

/// Findings about an Indexed Job. Its numbers are limited because its status contains lists of indexes.
fn indexed(spec: &Value, at: Path<'_>, findings: &mut Findings) {
    const MOST: &str = "maxFailedIndexes";
    let mut at_most = |field: &str, max: i64, when: &str| {
        if let Some(value) = spec[field].as_i64().filter(|value| *value > max) {
            findings.invalid(at.field(field), value, &format!("must be less than or equal to {max}{when}"));
        }
    };
    at_most("parallelism", INDEXES_MAX, " when completion mode is Indexed");
    at_most(MOST, INDEXES_MAX, "");
    let Some(completions) = spec["completions"].as_i64() else {
        return findings.required(at.field("completions"), "when completion mode is Indexed");
    };
    let is_large = completions > MANY_COMPLETIONS && has(spec, "backoffLimitPerIndex");
    if is_large {
        let when = format!(" when completions are above {MANY_COMPLETIONS} and used with backoff limit per index");
        at_most("parallelism", MANY_AT_ONCE, &when);
        at_most(MOST, MANY_AT_ONCE, &when);
    }
    match spec[MOST].as_i64() {
        None if is_large => {
            let message = format!("must be specified when completions is above {MANY_COMPLETIONS}");
            findings.required(at.field(MOST), &message);
        }
        Some(most) if most > completions => {
            findings.invalid(at.field(MOST), most, "must be less than or equal to completions");
        }
        _ => {}
    }
}

/// Findings about `managedBy`, as `example.com/name`.
fn managed_by(spec: &Value, at: Path<'_>, findings: &mut Findings) {
    if !has(spec, "managedBy") {
        return;
    }
    let name = text(spec, "managedBy");
    let is_of_path = |letter: u8| letter.is_ascii_alphanumeric() || b"/-._~%!$&'()*+,;=:".contains(&letter);
    match name.split_once('/') {
        _ if name.is_empty() => findings.required(at, ""),
        Some((host, path)) if !host.is_empty() && !path.is_empty() => {
            findings.names(at, host, names::dns1123_subdomain(host));
            if !path.bytes().all(is_of_path) {
                let message = "Invalid path (regex used for validation is '[A-Za-z0-9/\\-._~%!$&'()*+,;=:]+')";
                findings.invalid(at, path, message);
            }
        }
        _ => findings.invalid(at, name, "must be a domain-prefixed path (such as \"acme.io/foo\")"),
    }
    if name.len() > MANAGER_BYTES_MAX {
        findings.too_long(at, MANAGER_BYTES_MAX);
    }
}

fn restart_policy(spec: &Value, at: Path<'_>, findings: &mut Findings) {
    let (policy, at) = (text(&spec["template"]["spec"], "restartPolicy"), at.field("restartPolicy"));
    match policy {
        "Always" | "" => findings.required(at, "valid values: \"OnFailure\", \"Never\""),
        "OnFailure" if has(spec, "podFailurePolicy") => {
            findings.invalid(at, policy, "only \"Never\" is supported when podFailurePolicy is specified");
        }
        "OnFailure" | "Never" => {}
        other => findings.unsupported(at, other, &["OnFailure", "Never"]),
    }
}

fn validate_update(new: &Value, old: &Value) -> Causes {
    let mut findings = Findings::default();
    let is_idle = is_idle(old);
    let (new, old) = (&new["spec"], &old["spec"]);
    let at = SPEC.field("completions");
    if !same(&new["completions"], &old["completions"]) {
        if text(new, "completionMode") != "Indexed" {
            findings.invalid(at, &new["completions"], IMMUTABLE);
        } else if new["completions"] != new["parallelism"] {
            findings.invalid(at, &new["completions"], "can only be modified in tandem with spec.parallelism");
        }
    }
    findings.immutable(SPEC.field("selector"), &new["selector"], &old["selector"]);
    template(new, old, is_idle, &mut findings);
    for field in ["completionMode", "podFailurePolicy", "backoffLimitPerIndex", "managedBy", "successPolicy"] {
        findings.immutable(SPEC.field(field), &new[field], &old[field]);
    }
    findings.done()
}

/// Whether a Job is suspended and has no active pods.
fn is_idle(job: &Value) -> bool {
    let status = &job["status"];
    let is_told = |one: &Value| one["type"] == "Suspended" && one["status"] == "True";
    is_true(&job["spec"], "suspend")
        && integer(status, "active") == 0
        && (!has(status, "startTime") || items(status, "conditions").iter().any(is_told))
}

/// Findings about a change of the template. Only the scheduling fields and resources can change, while the Job is idle.
fn template(new: &Value, old: &Value, is_idle: bool, findings: &mut Findings) {
    let mut before = old["template"].clone();
    let after = &new["template"];
    if is_idle {
        for field in ["nodeSelector", "tolerations", "schedulingGates"] {
            take(&mut before["spec"], &after["spec"], field);
        }
        // Only the node affinity can change.
        default(&mut before["spec"], "affinity", || json!({}));
        take(&mut before["spec"]["affinity"], &after["spec"]["affinity"], "nodeAffinity");
        if !has(&after["spec"], "affinity") && count(&before["spec"], "affinity") == 0 {
            crate::path::remove(&mut before["spec"], "affinity");
        }
        for list in ["containers", "initContainers"] {
            let containers = before["spec"].get_mut(list).and_then(Value::as_array_mut).into_iter().flatten();
            for (container, now) in containers.zip(items(&after["spec"], list)) {
                take(container, now, "resources");
            }
        }
        return findings.immutable(SPEC.field("template").field("spec"), &after["spec"], &before["spec"]);
    }
    findings.immutable(SPEC.field("template"), after, &before);
}

fn take(into: &mut Value, from: &Value, field: &str) {
    match from.get(field) {
        Some(value) if into.is_object() => set(into, field, value.clone()),
        _ => drop(crate::path::remove(into, field)),
    }
}

fn cells(object: &Value, now_us: i64) -> Vec<Cell> {
    let (spec, status) = (&object["spec"], &object["status"]);
    let succeeded = integer(status, "succeeded");
    let completions = match spec["completions"].as_i64() {
        Some(wanted) => format!("{succeeded}/{wanted}"),
        None if integer(spec, "parallelism") > 1 => format!("{succeeded}/1 of {}", integer(spec, "parallelism")),
        None => format!("{succeeded}/1"),
    };
    let end = time::parse(text(status, "completionTime")).unwrap_or(now_us);
    let duration = time::parse(text(status, "startTime")).map(|start| time::human_duration(end - start));
    let is = |kind: &str| items(status, "conditions").iter().any(|c| c["type"] == kind && c["status"] == "True");
    let state = match () {
        () if is("Complete") => "Complete",
        () if is("Failed") => "Failed",
        () if has(&object["metadata"], "deletionTimestamp") => "Terminating",
        () if is("Suspended") => "Suspended",
        () if is("FailureTarget") => "FailureTarget",
        () if is("SuccessCriteriaMet") => "SuccessCriteriaMet",
        () => "Running",
    };
    let [containers, images, selector] = wide_cells(spec);
    vec![
        state.into(),
        completions.into(),
        duration.unwrap_or_default().into(),
        age(object, now_us),
        containers,
        images,
        selector,
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job() -> Value {
        json!({"metadata": {"name": "pi", "uid": "u-1"}, "spec": {
            "template": {"spec": {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}]}},
        }})
    }

    fn made(change: fn(&mut Value)) -> Value {
        let mut object = job();
        change(&mut object["spec"]);
        set_defaults(&mut object);
        (JOB.strategy.prepare_create)(&mut object);
        object
    }

    #[test]
    fn a_job_selects_its_own_pods() {
        let object = made(|_| {});
        assert_eq!((validate(&object), validate_create(&object)), (vec![], vec![]));
        let other = made(|spec| spec["template"]["metadata"]["labels"]["job-name"] = json!("other"));
        assert_eq!(validate_create(&other)[0].field, "spec.template.metadata.labels[job-name]");
        assert_eq!(object["spec"]["selector"]["matchLabels"], json!({UID: "u-1"}));
        assert_eq!(
            object["spec"]["template"]["metadata"]["labels"],
            json!({"job-name": "pi", NAME: "pi", "controller-uid": "u-1", UID: "u-1"})
        );
        assert_eq!((&object["spec"]["completions"], &object["spec"]["backoffLimit"]), (&json!(1), &json!(6)));
    }

    #[test]
    fn jobs_are_judged_as_kubernetes_judges_them() {
        let check = |change: fn(&mut Value), expected: &[&str]| {
            let found: Vec<String> = validate(&made(change)).iter().map(ToString::to_string).collect();
            assert_eq!(found, expected);
        };
        check(
            |s| s["template"]["spec"]["restartPolicy"] = json!("Always"),
            &["spec.template.spec.restartPolicy: Required value: valid values: \"OnFailure\", \"Never\""],
        );
        check(|s| s["completionMode"] = json!("Indexed"), &[]);
        check(
            |s| s["backoffLimitPerIndex"] = json!(1),
            &["spec.backoffLimitPerIndex: Invalid value: 1: requires indexed completion mode"],
        );
        check(
            |s| s["managedBy"] = json!("other"),
            &["spec.managedBy: Invalid value: \"other\": must be a domain-prefixed path (such as \"acme.io/foo\")"],
        );
        check(
            |s| {
                s["completionMode"] = json!("Indexed");
                s["completions"] = json!(3);
                s["successPolicy"] = json!({"rules": [{"succeededIndexes": "0-2", "succeededCount": 4}, {}]});
            },
            &[
                "spec.successPolicy.rules[0].succeededCount: Invalid value: 4: must be less than or equal to 3 (the number of specified completions)",
                "spec.successPolicy.rules[0].succeededCount: Invalid value: 4: must be less than or equal to 3 (the number of indexes in the specified succeededIndexes field)",
                "spec.successPolicy.rules[1]: Required value: at least one of succeededCount or succeededIndexes must be specified",
            ],
        );
        check(
            |s| {
                let codes = json!({"containerName": "x", "operator": "In", "values": [1]});
                let conditions = json!([{"type": "DisruptionTarget"}]);
                s["podFailurePolicy"] = json!({"rules": [
                    {"action": "Ignore", "onPodConditions": conditions}, {"action": "FailJob", "onExitCodes": codes},
                ]});
            },
            &[
                "spec.podFailurePolicy.rules[1].onExitCodes.containerName: Invalid value: \"x\": must be one of the container or initContainer names in the pod template",
            ],
        );
        check(
            |s| s["parallelism"] = json!(-1),
            &["spec.parallelism: Invalid value: -1: must be greater than or equal to 0"],
        );
    }

    #[test]
    fn the_template_stays_but_for_a_suspended_job() {
        let check = |suspend: bool, expected: usize| {
            let mut old = made(|_| {});
            old["spec"]["suspend"] = json!(suspend);
            let mut new = old.clone();
            new["spec"]["template"]["spec"]["nodeSelector"] = json!({"a": "b"});
            assert_eq!(validate_update(&new, &old).len(), expected);
        };
        check(true, 0);
        check(false, 1);
        let running = json!({"startTime": "2026-01-01T00:00:00Z", "active": 1});
        let mut old = made(|spec| spec["suspend"] = json!(true));
        old["status"] = running;
        let mut new = old.clone();
        new["spec"]["template"]["spec"]["nodeSelector"] = json!({"a": "b"});
        assert_eq!(validate_update(&new, &old).len(), 1, "it has active pods");
    }

    #[test]
    fn a_row_shows_how_far_it_is() {
        let mut object = made(|_| {});
        object["status"] = json!({"startTime": "1970-01-01T00:00:00Z", "succeeded": 1, "completionTime": "1970-01-01T00:00:30Z",
                                   "conditions": [{"type": "Complete", "status": "True"}]});
        assert_eq!(cells(&object, 90_000_000)[..3], [json!("Complete"), json!("1/1"), json!("30s")]);
    }
}
