//! CronJob.

use api_json::Value;
use api_types::View;
use api_types::batch::{ConcurrencyPolicy, CronJob, CronJobSpec, JobSpec, JobTemplateSpec};
use api_types::core::PodTemplateSpec;

use super::job;
use super::schedule::Schedule;
use crate::defaults::Defaults;
use crate::findings::Findings;
use crate::kind::{age, boolean, column, integer, status, wide};
use crate::path::Path;
use crate::pod_template::{self, container_cells};
use crate::scheduling::delegation;
use crate::time::{self, Zone};
use crate::validation::{Cursor, findings_at};
use crate::warnings::Warnings;
use crate::{Causes, Cell, Kind, Strategy, pod};

pub static CRON_JOB: Kind = Kind {
    group: "batch",
    kind: "CronJob",
    plural: "cronjobs",
    singular: "cronjob",
    short_names: &["cj"],
    categories: &["all"],
    schema: "io.k8s.api.batch.v1.CronJob",
    subresources: &[status("CronJob")],
    strategy: Strategy {
        default: set_defaults,
        drop_disabled: |new, old, gates| {
            if let Some(spec) = CronJob::of_mut(new).get_mut(CronJob::SPEC) {
                job::drop_disabled(spec.job_template_mut().spec_mut(), job_spec(old), gates);
            }
        },
        validate_gated: |new, old, gates| {
            findings_at(new, CronJob::SPEC, |spec, findings| {
                let job = spec.field(CronJobSpec::JOB_TEMPLATE);
                let job = job.field(JobTemplateSpec::SPEC);
                let template = job.field(JobSpec::TEMPLATE);
                pod::gated::validate(
                    template.field(PodTemplateSpec::SPEC),
                    job_spec(old).template().spec(),
                    gates,
                    findings,
                );
            })
        },
        validate,
        warnings,
        ..Strategy::SPEC_AND_STATUS
    },
    columns: &[
        column("Schedule"),
        column("Timezone"),
        boolean("Suspend"),
        integer("Active"),
        column("Last Schedule"),
        column("Age"),
        wide("Containers"),
        wide("Images"),
        wide("Selector"),
    ],
    cells,
    ..Kind::BASE
};

/// Kubernetes' limit: a Job's name has at most 63 bytes, and the controller appends 11.
const NAME_BYTES_MAX: usize = 52;

/// The spec of the Jobs of a CronJob, if there is one.
fn job_spec(cron_job: Option<&Value>) -> &JobSpec {
    cron_job.map_or(CronJob::absent(), CronJob::of).spec().job_template().spec()
}

fn warnings(new: &Value, old: Option<&Value>) -> Vec<String> {
    let mut warnings = Warnings::default();
    if old.is_none() {
        warnings.host_name(new, "Pod names and hostnames");
    }
    let spec = Cursor::top(new, CronJob::SPEC);
    if pod_template::is_new_or_changed(new, old) {
        job::warn_of_spec(
            spec.field(CronJobSpec::JOB_TEMPLATE).field(JobTemplateSpec::SPEC),
            &mut warnings,
        );
    }
    if old.is_some() && spec.schedule().contains("TZ") {
        let more = "see https://kubernetes.io/docs/concepts/workloads/controllers/cron-jobs/ for more details";
        warnings.say(format!(
            "cannot use TZ or CRON_TZ in spec.spec.schedule, use timeZone instead, {more}"
        ));
    }
    warnings.done()
}

fn set_defaults(object: &mut Value) {
    let Some(spec) = CronJob::of_mut(object).get_mut(CronJob::SPEC) else { return };
    spec.default_text(CronJobSpec::CONCURRENCY_POLICY, ConcurrencyPolicy::Allow);
    spec.set_default(CronJobSpec::SUSPEND, false);
    spec.set_default(CronJobSpec::SUCCESSFUL_JOBS_HISTORY_LIMIT, 3);
    spec.set_default(CronJobSpec::FAILED_JOBS_HISTORY_LIMIT, 1);
    job::default_parts(spec.job_template_mut().spec_mut());
}

fn validate(object: &Value) -> Causes {
    findings_at(object, CronJob::SPEC, |spec, findings| {
        let schedule = spec.field(CronJobSpec::SCHEDULE);
        if schedule.require("", findings) {
            if let Err(message) = Schedule::parse(schedule.text()) {
                schedule.invalid(&message, findings);
            }
            if schedule.text().contains("TZ") {
                schedule.invalid(
                    "cannot use TZ or CRON_TZ in schedule, use timeZone field instead",
                    findings,
                );
            }
        }
        if let Some(zone) = spec.find(CronJobSpec::TIME_ZONE) {
            validate_time_zone(zone, findings);
        }

        spec.field(CronJobSpec::CONCURRENCY_POLICY).required_known(findings);
        let counts = [
            CronJobSpec::STARTING_DEADLINE_SECONDS,
            CronJobSpec::SUCCESSFUL_JOBS_HISTORY_LIMIT,
            CronJobSpec::FAILED_JOBS_HISTORY_LIMIT,
        ];
        spec.non_negatives(&counts, findings);
        let template = spec.field(CronJobSpec::JOB_TEMPLATE);
        let job = template.field(JobTemplateSpec::SPEC);
        validate_job(job, findings);
        delegation::validate_scheduling(template.metadata(), job, findings);
        delegation::validate_pair(template.field(JobTemplateSpec::METADATA), findings);

        // An update cannot change the name, so this fails only on a create.
        let name = CronJob::of(object).metadata().name();
        if name.len() > NAME_BYTES_MAX {
            findings.invalid(
                Path::root("metadata.name"),
                name,
                "must be no more than 52 characters",
            );
        }
    })
}

fn validate_job(spec: Cursor<'_, JobSpec>, findings: &mut Findings) {
    job::validate_spec(spec, findings);
    if let Some(selector) = spec.find(JobSpec::SELECTOR) {
        selector.invalid("`selector` will be auto-generated", findings);
    }
    let manual = spec.field(JobSpec::MANUAL_SELECTOR);
    if manual.is_true() {
        findings.unsupported(manual.at, manual.value, &["nil", "false"]);
    }
}

fn validate_time_zone(field: Cursor<'_, String>, findings: &mut Findings) {
    let zone = field.text();
    let at = field.at;
    if zone.is_empty() {
        return findings.invalid(at, zone, "timeZone must be nil or non-empty string");
    }

    let is_valid_part = |part: &str| {
        let letter = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-' | b'_' | b'+');
        (1..=14).contains(&part.len())
            && !matches!(part, "." | "..")
            && !part.starts_with('-')
            && part.bytes().all(letter)
    };
    if !zone.split('/').all(is_valid_part) {
        return findings.invalid(at, zone, &format!("unknown time zone {zone}"));
    }

    if zone.eq_ignore_ascii_case("Local") {
        let message =
            "timeZone must be an explicit time zone as defined in https://www.iana.org/time-zones";
        findings.invalid(at, zone, message);
    } else if Zone::named(zone).is_none() {
        findings.invalid(at, zone, &format!("unknown time zone {zone}"));
    }
}

fn cells(object: &Value, now_us: i64) -> Vec<Cell> {
    let cron_job = CronJob::of(object);
    let spec = cron_job.spec();
    let status = cron_job.status();
    let last = match status.last_schedule_time().as_str() {
        None | Some("") => "<none>".to_owned(),
        at => time::age(at, now_us),
    };
    let suspended = if spec.suspend() == Some(true) { "True" } else { "False" };
    let [containers, images] = container_cells(spec.job_template().spec().template());
    vec![
        spec.schedule().into(),
        spec.text(CronJobSpec::TIME_ZONE).unwrap_or("<none>").into(),
        suspended.into(),
        status.active().len().into(),
        last.into(),
        age(object, now_us),
        containers,
        images,
        "<none>".into(),
    ]
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn cron_jobs_are_judged_as_kubernetes_judges_them() {
        let check = |change: fn(&mut Value), expected: &[&str]| {
            let mut object = json!({"metadata": {"name": "c"}, "spec": {
                "schedule": "*/5 * * * *",
                "jobTemplate": {"spec": {"template": {"spec": {"restartPolicy": "OnFailure", "containers": [{"name": "c", "image": "i"}]}}}},
            }});
            change(&mut object["spec"]);
            set_defaults(&mut object);
            let found: Vec<String> = validate(&object).iter().map(ToString::to_string).collect();
            assert_eq!(found, expected);
        };
        check(|_| {}, &[]);
        check(|s| s["schedule"] = json!("@daily"), &[]);
        check(
            |s| s["schedule"] = json!("* * * *"),
            &[
                "spec.schedule: Invalid value: \"* * * *\": expected exactly 5 fields, found 4: [* * * *]",
            ],
        );
        check(
            |s| s["concurrencyPolicy"] = json!("x"),
            &[
                "spec.concurrencyPolicy: Unsupported value: \"x\": supported values: \"Allow\", \"Forbid\", \"Replace\"",
            ],
        );
        check(|s| s["timeZone"] = json!("Etc/UTC"), &[]);
        check(
            |s| s["timeZone"] = json!("Etc/utc"),
            &["spec.timeZone: Invalid value: \"Etc/utc\": unknown time zone Etc/utc"],
        );
        check(
            |s| s["timeZone"] = json!("a b"),
            &["spec.timeZone: Invalid value: \"a b\": unknown time zone a b"],
        );
        check(
            |s| s["jobTemplate"]["spec"]["selector"] = json!({}),
            &[
                "spec.jobTemplate.spec.selector: Invalid value: {}: `selector` will be auto-generated",
            ],
        );
    }
}
