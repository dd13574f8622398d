//! Job.

use api_json::Value;
use api_types::batch::{
    CompletionMode, Job, JobSpec, JobStatus, PodFailurePolicy,
    PodFailurePolicyOnPodConditionsPattern as Pattern, PodFailurePolicyRule, PodReplacementPolicy,
};
use api_types::core::{Affinity, Container, PodSpec, PodTemplateSpec, RestartPolicy};
use api_types::meta::ObjectMeta;
use api_types::{Enum, MapOf, View};

use super::{job_policy, job_scheduling, job_status};
use crate::defaults::Defaults;
use crate::features::fields::{Fields, drop_unused, fields};
use crate::findings::{Findings, IMMUTABLE};
use crate::kind::{age, column, status, wide};
use crate::path::Path;
use crate::pod_template::{self, wide_cells};
use crate::scheduling::delegation;
use crate::selector::{self, Selector};
use crate::validation::{Cursor, domain_prefixed_path, findings_at};
use crate::warnings::Warnings;
use crate::{Causes, Cell, FeatureGates, Gate, Kind, Strategy, names, pod, time};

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
        drop_disabled: |new, old, gates| {
            if let Some(spec) = Job::of_mut(new).get_mut(Job::SPEC) {
                drop_disabled(spec, old.map_or(Job::absent(), Job::of).spec(), gates);
            }
        },
        prepare_create,
        validate: |job| [validate(job), delegation::validate_job(job)].concat(),
        validate_update: |new, old| {
            [validate_update(new, old), delegation::validate_job_update(new, old)].concat()
        },
        validate_gated: |new, old, gates| {
            let mut causes = pod_template::validate_gated(new, old, gates);
            if let Some(old) = old {
                causes.extend(validate_template_update(new, Job::of(old), gates));
            }
            causes
        },
        validate_create: |job| [validate_create(job), delegation::validate_create(job)].concat(),
        validate_status: |new, old| {
            [job_status::validate(new, old), delegation::validate_job_update(new, old)].concat()
        },
        warnings: |new, old| {
            let mut warnings = Warnings::default();
            if old.is_none() {
                warnings.host_name(new, "Pod names and hostnames");
            }
            if pod_template::is_new_or_changed(new, old) {
                warn_of_spec(Cursor::top(new, Job::SPEC), &mut warnings);
            }
            warnings.done()
        },
        orphans_dependents: true,
        ..pod_template::WORKLOAD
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
    selectable: &[("status.successful", |job| {
        Job::of(job).status().succeeded().unwrap_or(0).to_string()
    })],
    ..Kind::BASE
};

/// An Indexed Job that exceeds both these completions and this parallelism may have too many
/// indexes to track in its status.
const MANY_COMPLETIONS: i64 = 100_000;
const MANY_AT_ONCE: i64 = 10_000;
/// The most parallel pods, and failed indexes, of an Indexed Job.
const INDEXES_MAX: i64 = 100_000;
const MANAGER_BYTES_MAX: usize = 63;
const POD_LABELS: Path<'static> = Path::root("spec.template.metadata.labels");
const UID: &str = "batch.kubernetes.io/controller-uid";
const NAME: &str = "batch.kubernetes.io/job-name";
/// The older names of the same labels.
const OLD_UID: &str = "controller-uid";
const OLD_NAME: &str = "job-name";
/// The fields of PodFailurePolicyName in a spec, which Trireme lacks.
const UNSUPPORTED: &[Fields] =
    &[fields![JobSpec::POD_FAILURE_POLICY, PodFailurePolicy::RULES, PodFailurePolicyRule::NAME]];

/// Warnings about the spec of a Job, or of a template of one.
pub(super) fn warn_of_spec(spec: Cursor<'_, JobSpec>, warnings: &mut Warnings) {
    if is_indexed(&spec)
        && spec.completions() > Some(MANY_COMPLETIONS)
        && spec.parallelism() > Some(MANY_AT_ONCE)
    {
        let message = "In Indexed Jobs with a number of completions higher than 10^5 and a parallelism higher than 10^4, Kubernetes might not be able to track completedIndexes when a big number of indexes fail";
        warnings.at(spec.at, message);
    }
    let template = spec.field(JobSpec::TEMPLATE);
    pod::warn_of_template(template, warnings);
}

pub(super) fn is_indexed(spec: &JobSpec) -> bool {
    spec.completion_mode() == Some(CompletionMode::Indexed)
}

/// Drops the disabled fields of a Job's spec, or of a CronJob's template. `old` is absent for a new
/// object.
pub(super) fn drop_disabled(spec: &mut JobSpec, old: &JobSpec, gates: &FeatureGates) {
    if !gates.enabled(Gate::WorkloadWithJob) && !old.has(JobSpec::SCHEDULING) {
        spec.remove(JobSpec::SCHEDULING);
    }
    drop_unused(spec.json_mut(), None, UNSUPPORTED);
    pod::gated::drop_from_template(spec.template_mut(), old.template(), gates);
}

fn set_defaults(object: &mut Value) {
    let job = Job::of_mut(object);
    let Some(spec) = job.get_mut(Job::SPEC) else { return };
    default_spec(spec);
    label_as_template(job);
}

fn prepare_create(object: &mut Value) {
    (Strategy::SPEC_AND_STATUS.prepare_create)(object);
    let job = Job::of_mut(object);

    // In Go, a Job's defaulted labels are the same map as its template's, so the Job also gets the
    // generated labels. Here they are cleared, and copied again below.
    let own = job.metadata().labels().json().as_object();
    let of_template = job.spec().template().metadata().labels().json().as_object();
    if own.zip(of_template).is_some_and(|(own, of_template)| own.is_clone_of(of_template)) {
        job.metadata_mut().set_labels(MapOf::<String>::default());
    }

    if job.spec().manual_selector() != Some(true) {
        generate_selector(job);
    }
    label_as_template(job);
}

/// A Job without labels gets its template's.
fn label_as_template(job: &mut Job) {
    let labels = job.spec().template().metadata().labels().clone();
    if let Some(metadata) = job.get_mut(Job::METADATA)
        && metadata.labels().is_empty()
        && labels.is_present()
    {
        metadata.set_labels(labels);
    }
}

/// Sets the defaults below the spec of a Job, or of a CronJob's template.
pub(super) fn default_parts(spec: &mut JobSpec) {
    pod_template::default(spec.template_mut());
    let Some(policy) = spec.get_mut(JobSpec::POD_FAILURE_POLICY) else { return };
    for rule in policy.each_mut(PodFailurePolicy::RULES) {
        for pattern in rule.each_mut(PodFailurePolicyRule::ON_POD_CONDITIONS) {
            pattern.default_text(Pattern::STATUS, "True");
        }
    }
}

fn default_spec(spec: &mut JobSpec) {
    default_parts(spec);
    if spec.completions().is_none() && spec.parallelism().is_none() {
        spec.set_completions(1);
    }
    spec.set_default(JobSpec::PARALLELISM, 1);
    spec.set_default(
        JobSpec::BACKOFF_LIMIT,
        if spec.has(JobSpec::BACKOFF_LIMIT_PER_INDEX) { i32::MAX } else { 6 },
    );
    spec.set_default(JobSpec::COMPLETION_MODE, CompletionMode::NonIndexed);
    spec.set_default(JobSpec::SUSPEND, false);
    spec.set_default(JobSpec::POD_REPLACEMENT_POLICY, default_replacement_policy(spec));
    spec.set_default(JobSpec::MANUAL_SELECTOR, false);
}

fn default_replacement_policy(spec: &JobSpec) -> PodReplacementPolicy {
    if spec.has(JobSpec::POD_FAILURE_POLICY) {
        PodReplacementPolicy::Failed
    } else {
        PodReplacementPolicy::TerminatingOrFailed
    }
}

/// Adds the generated labels to the template, and selects the pods by the Job's UID.
fn generate_selector(job: &mut Job) {
    let metadata = job.metadata().clone();
    let name = metadata.name();
    let uid = metadata.uid();
    let Some(spec) = job.get_mut(Job::SPEC) else { return };
    let labels = spec.template_mut().metadata_mut().labels_mut();
    for (label, value) in [(OLD_NAME, name), (NAME, name), (OLD_UID, uid), (UID, uid)] {
        if !labels.contains_key(label) {
            labels.insert(label, value);
        }
    }
    if !spec.selector().match_labels().contains_key(UID) {
        spec.selector_mut().match_labels_mut().insert(UID, uid);
    }
}

fn validate(object: &Value) -> Causes {
    findings_at(object, Job::SPEC, |spec, findings| {
        validate_spec(spec, findings);
        let wanted = spec.field(JobSpec::SELECTOR);
        wanted.require("", findings);
        pod_template::validate_readable_selector(wanted, spec.field(JobSpec::TEMPLATE), findings);

        // The pods of an Indexed Job have the hostname `<name>-<index>`.
        if is_indexed(&spec)
            && let Some(completions @ 1..) = spec.completions()
        {
            let name = Job::of(object).metadata().name();
            let host = format!("{name}-{}", completions - 1);
            if !names::dns1123_label(&host).is_empty() {
                let message = format!("will not able to create pod with invalid DNS label: {host}");
                findings.invalid(Path::root("metadata.name"), name, &message);
            }
        }
    })
}

/// Findings about the generated labels and selector of a Job: the client may have set others.
fn validate_create(object: &Value) -> Causes {
    findings_at(object, Job::SPEC, |spec, findings| {
        let Some(wanted) = spec.find(JobSpec::SELECTOR) else { return };
        if spec.manual_selector() == Some(true) {
            return;
        }

        let metadata = Job::of(object).metadata();
        let name = metadata.name();
        let uid = metadata.uid();
        let expected = [(OLD_UID, uid), (OLD_NAME, name), (UID, uid), (NAME, name)];
        let labels = spec.template().metadata().labels();
        for (label, value) in expected {
            let message = format!("must be '{value}'");
            match labels.get(label) {
                None => findings.required(POD_LABELS.key(label), &message),
                Some(found) if found != value => {
                    findings.invalid(POD_LABELS.key(label), labels.json(), &message)
                }
                Some(_) => {}
            }
        }

        let generated =
            |key: &str| expected.iter().find(|(label, _)| *label == key).map(|(_, value)| *value);
        let mut malformed = Findings::default();
        selector::validate_label_selector(wanted, &mut malformed);
        if malformed.is_empty() && !Selector::from_object(wanted.value).matches(generated) {
            wanted.invalid("`selector` not auto-generated", findings);
        }
    })
}

/// Findings about the spec of a Job, or of one that a CronJob makes.
pub(super) fn validate_spec(spec: Cursor<'_, JobSpec>, findings: &mut Findings) {
    let counts = [
        JobSpec::PARALLELISM,
        JobSpec::COMPLETIONS,
        JobSpec::ACTIVE_DEADLINE_SECONDS,
        JobSpec::BACKOFF_LIMIT,
        JobSpec::TTL_SECONDS_AFTER_FINISHED,
        JobSpec::BACKOFF_LIMIT_PER_INDEX,
        JobSpec::MAX_FAILED_INDEXES,
    ];
    spec.non_negatives(&counts, findings);
    if spec.has(JobSpec::MAX_FAILED_INDEXES) {
        spec.field(JobSpec::BACKOFF_LIMIT_PER_INDEX)
            .require("must be set when maxFailedIndexes is set", findings);
    }
    spec.field(JobSpec::COMPLETION_MODE).one_of(&["NonIndexed", "Indexed"], findings);
    if let Some(manager) = spec.find(JobSpec::MANAGED_BY) {
        domain_prefixed_path(manager, findings);
        manager.max_bytes(MANAGER_BYTES_MAX, findings);
    }

    if is_indexed(&spec) {
        validate_indexed(spec, findings);
    } else {
        forbid_indexed_fields(spec, findings);
    }

    if let Some(policy) = spec.find(JobSpec::POD_FAILURE_POLICY) {
        job_policy::validate_pod_failure(policy, &spec, findings);
    }
    if is_indexed(&spec)
        && let Some(policy) = spec.find(JobSpec::SUCCESS_POLICY)
    {
        job_policy::validate_success(policy, spec.completions().unwrap_or(0), findings);
    }
    let has_failure_policy = spec.has(JobSpec::POD_FAILURE_POLICY);
    let supported = if has_failure_policy { &["Failed"] } else { PodReplacementPolicy::NAMES };
    spec.field(JobSpec::POD_REPLACEMENT_POLICY).one_of(supported, findings);
    job_scheduling::validate(spec, findings);

    let template = spec.field(JobSpec::TEMPLATE);
    pod_template::validate(template, findings);
    validate_restart_policy(
        template.field(PodTemplateSpec::SPEC).field(PodSpec::RESTART_POLICY),
        has_failure_policy,
        findings,
    );
}

/// Findings about fields that only an Indexed Job may have.
fn forbid_indexed_fields(spec: Cursor<'_, JobSpec>, findings: &mut Findings) {
    const MESSAGE: &str = "requires indexed completion mode";
    let is_known_mode = spec.completion_mode().is_some() || !spec.has(JobSpec::COMPLETION_MODE);
    if is_known_mode {
        for name in [JobSpec::BACKOFF_LIMIT_PER_INDEX, JobSpec::MAX_FAILED_INDEXES] {
            if let Some(limit) = spec.find(name) {
                limit.invalid(MESSAGE, findings);
            }
        }
    }
    if let Some(policy) = spec.find(JobSpec::SUCCESS_POLICY) {
        policy.invalid(MESSAGE, findings);
    }
}

/// Findings about an Indexed Job. Its numbers are limited because its status contains lists of
/// indexes.
fn validate_indexed(spec: Cursor<'_, JobSpec>, findings: &mut Findings) {
    let parallelism = spec.field(JobSpec::PARALLELISM);
    let max_failed = spec.field(JobSpec::MAX_FAILED_INDEXES);
    let mut at_most = |field: Cursor<'_, i64>, max: i64, when: &str| {
        if field.integer() > max {
            field.invalid(&format!("must be less than or equal to {max}{when}"), findings);
        }
    };
    at_most(parallelism, INDEXES_MAX, " when completion mode is Indexed");
    at_most(max_failed, INDEXES_MAX, "");

    let Some(completions) = spec.completions() else {
        return findings
            .required(spec.at.child(JobSpec::COMPLETIONS), "when completion mode is Indexed");
    };
    if completions > MANY_COMPLETIONS && spec.has(JobSpec::BACKOFF_LIMIT_PER_INDEX) {
        let when = format!(
            " when completions are above {MANY_COMPLETIONS} and used with backoff limit per index"
        );
        at_most(parallelism, MANY_AT_ONCE, &when);
        at_most(max_failed, MANY_AT_ONCE, &when);
        max_failed.require(
            &format!("must be specified when completions is above {MANY_COMPLETIONS}"),
            findings,
        );
    }
    max_failed.within(..=completions, "must be less than or equal to completions", findings);
}

fn validate_restart_policy(
    policy: Cursor<'_, RestartPolicy>,
    has_failure_policy: bool,
    findings: &mut Findings,
) {
    match policy.read() {
        Some(RestartPolicy::OnFailure) if has_failure_policy => {
            policy.invalid(
                "only \"Never\" is supported when podFailurePolicy is specified",
                findings,
            );
        }
        Some(RestartPolicy::OnFailure | RestartPolicy::Never) => {}
        None if !policy.is_blank() => policy.one_of(&["OnFailure", "Never"], findings),
        Some(RestartPolicy::Always) | None => {
            findings.required(policy.at, "valid values: \"OnFailure\", \"Never\"")
        }
    }
}

fn validate_update(new: &Value, old: &Value) -> Causes {
    findings_at(new, Job::SPEC, |spec, findings| {
        let old = Job::of(old).spec();
        if spec.completions() != old.completions() {
            let completions = spec.field(JobSpec::COMPLETIONS);
            if !is_indexed(&spec) {
                completions.invalid(IMMUTABLE, findings);
            } else if completions.is_set() && spec.completions() != spec.parallelism() {
                completions
                    .invalid("can only be modified in tandem with spec.parallelism", findings);
            }
        }

        spec.immutable(JobSpec::SELECTOR, old, findings);
        spec.immutable(JobSpec::COMPLETION_MODE, old, findings);
        spec.immutable(JobSpec::POD_FAILURE_POLICY, old, findings);
        spec.immutable(JobSpec::BACKOFF_LIMIT_PER_INDEX, old, findings);
        spec.immutable(JobSpec::MANAGED_BY, old, findings);
        spec.immutable(JobSpec::SUCCESS_POLICY, old, findings);
        job_scheduling::validate_update(spec, old, findings);
    })
}

/// Whether a Job is suspended and has no active pods.
fn is_idle(job: &Job) -> bool {
    let status = job.status();
    job.spec().suspend() == Some(true)
        && status.active().unwrap_or(0) == 0
        && (!status.has(JobStatus::START_TIME) || job_status::holds(status, "Suspended"))
}

/// Findings about a change of the template. While a Job is idle, its scheduling fields and
/// resources may change.
fn validate_template_update(new: &Value, old: &Job, gates: &FeatureGates) -> Causes {
    findings_at(new, Job::SPEC, |spec, findings| {
        let template = spec.field(JobSpec::TEMPLATE);
        // The old template, with each change that is allowed.
        let mut allowed = old.spec().template().clone();
        let may_reschedule = if gates.enabled(Gate::MutableSchedulingDirectivesForSuspendedJobs) {
            is_idle(old)
        } else {
            old.spec().suspend() == Some(true) && !old.status().has(JobStatus::START_TIME)
        };
        if may_reschedule {
            copy_scheduling(&template, &mut allowed);
        }

        if !gates.enabled(Gate::MutablePodResourcesForSuspendedJobs) || !is_idle(old) {
            return findings.immutable(template.at, template.value, allowed.json());
        }
        let pod = template.field(PodTemplateSpec::SPEC);
        for list in [PodSpec::CONTAINERS, PodSpec::INIT_CONTAINERS] {
            for (container, wanted) in allowed.spec_mut().each_mut(list).zip(pod.get(list)) {
                container.copy_from(wanted, Container::RESOURCES);
            }
        }
        findings.immutable(pod.at, pod.value, allowed.spec().json());
    })
}

/// Copies the fields that decide where pods run.
fn copy_scheduling(from: &PodTemplateSpec, to: &mut PodTemplateSpec) {
    to.metadata_mut().copy_from(from.metadata(), ObjectMeta::LABELS);
    to.metadata_mut().copy_from(from.metadata(), ObjectMeta::ANNOTATIONS);

    let new = from.spec();
    let pod = to.spec_mut();
    pod.copy_from(new, PodSpec::NODE_SELECTOR);
    pod.copy_from(new, PodSpec::TOLERATIONS);
    pod.copy_from(new, PodSpec::SCHEDULING_GATES);
    pod.affinity_mut().copy_from(new.affinity(), Affinity::NODE_AFFINITY);
    if !new.has(PodSpec::AFFINITY) && *pod.affinity() == Affinity::default() {
        pod.remove(PodSpec::AFFINITY);
    }
}

fn cells(object: &Value, now_us: i64) -> Vec<Cell> {
    let job = Job::of(object);
    let spec = job.spec();
    let status = job.status();
    let succeeded = status.succeeded().unwrap_or(0);
    let completions = match (spec.completions(), spec.parallelism()) {
        (Some(wanted), _) => format!("{succeeded}/{wanted}"),
        (None, Some(parallelism @ 2..)) => format!("{succeeded}/1 of {parallelism}"),
        (None, _) => format!("{succeeded}/1"),
    };
    let end = status.completion_time().us().unwrap_or(now_us);
    let duration = status.start_time().us().map(|start| time::human_duration(end - start));

    let is = |kind: &str| job_status::holds(status, kind);
    let state = match () {
        () if is("Complete") => "Complete",
        () if is("Failed") => "Failed",
        () if job.metadata().deletion_timestamp().is_present() => "Terminating",
        () if is("Suspended") => "Suspended",
        () if is("FailureTarget") => "FailureTarget",
        () if is("SuccessCriteriaMet") => "SuccessCriteriaMet",
        () => "Running",
    };

    let [containers, images, selector] = wide_cells(spec.template(), spec.selector());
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
    use api_json::json;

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
        let other =
            made(|spec| spec["template"]["metadata"]["labels"]["job-name"] = json!("other"));
        assert_eq!(validate_create(&other)[0].field, "spec.template.metadata.labels[job-name]");
        assert_eq!(object["spec"]["selector"]["matchLabels"], json!({UID: "u-1"}));
        assert_eq!(
            object["spec"]["template"]["metadata"]["labels"],
            json!({"job-name": "pi", NAME: "pi", "controller-uid": "u-1", UID: "u-1"})
        );
        assert_eq!(
            (&object["spec"]["completions"], &object["spec"]["backoffLimit"]),
            (&json!(1), &json!(6))
        );
    }

    #[test]
    fn jobs_are_judged_as_kubernetes_judges_them() {
        let check = |change: fn(&mut Value), expected: &[&str]| {
            let found: Vec<String> =
                validate(&made(change)).iter().map(ToString::to_string).collect();
            assert_eq!(found, expected);
        };
        check(
            |s| s["template"]["spec"]["restartPolicy"] = json!("Always"),
            &[
                "spec.template.spec.restartPolicy: Required value: valid values: \"OnFailure\", \"Never\"",
            ],
        );
        check(|s| s["completionMode"] = json!("Indexed"), &[]);
        check(
            |s| s["backoffLimitPerIndex"] = json!(1),
            &["spec.backoffLimitPerIndex: Invalid value: 1: requires indexed completion mode"],
        );
        check(
            |s| s["managedBy"] = json!("other"),
            &[
                "spec.managedBy: Invalid value: \"other\": must be a domain-prefixed path (such as \"acme.io/foo\")",
            ],
        );
        check(
            |s| {
                s["completionMode"] = json!("Indexed");
                s["completions"] = json!(3);
                s["successPolicy"] =
                    json!({"rules": [{"succeededIndexes": "0-2", "succeededCount": 4}, {}]});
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
            assert_eq!(
                validate_template_update(&new, Job::of(&old), &FeatureGates::default()).len(),
                expected
            );
        };
        check(true, 0);
        check(false, 1);
        let running = json!({"startTime": "2026-01-01T00:00:00Z", "active": 1});
        let mut old = made(|spec| spec["suspend"] = json!(true));
        old["status"] = running;
        let mut new = old.clone();
        new["spec"]["template"]["spec"]["nodeSelector"] = json!({"a": "b"});
        let faults = |old: &Value, gates: FeatureGates| {
            validate_template_update(&new, Job::of(old), &gates).len()
        };
        assert_eq!(faults(&old, FeatureGates::default()), 1, "it has active pods");
        old["status"] = json!({"startTime": "2026-01-01T00:00:00Z", "conditions": [{"type": "Suspended", "status": "True"}]});
        let without =
            FeatureGates::default().with(Gate::MutableSchedulingDirectivesForSuspendedJobs, false);
        assert_eq!(
            [faults(&old, FeatureGates::default()), faults(&old, without)],
            [0, 1],
            "it has run before"
        );
    }

    #[test]
    fn a_row_shows_how_far_it_is() {
        let mut object = made(|_| {});
        object["status"] = json!({"startTime": "1970-01-01T00:00:00Z", "succeeded": 1, "completionTime": "1970-01-01T00:00:30Z",
                                   "conditions": [{"type": "Complete", "status": "True"}]});
        assert_eq!(
            cells(&object, 90_000_000)[..3],
            [json!("Complete"), json!("1/1"), json!("30s")]
        );
    }
}
