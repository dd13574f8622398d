//! The annotations by which a Deployment, ReplicaSet or Job names a template in another's Workload.
//! Trireme's controllers do not read them.

use api_json::Value;
use api_types::View;
use api_types::batch::{Job, JobSpec};
use api_types::meta::{ObjectMeta, PartialObjectMetadata as Object};

use crate::Causes;
use crate::findings::{Findings, Shown};
use crate::meta::has_controller;
use crate::validation::{Cursor, findings_at};

const WORKLOAD: &str = "scheduling.k8s.io/workload-name";
const TEMPLATE: &str = "scheduling.k8s.io/group-template-name";
const PARENT: &str = "scheduling.k8s.io/parent-compositepodgroup";

/// Findings about the annotations of an object, or of a Job's template: one needs the other.
pub(crate) fn validate_pair(metadata: Cursor<'_, ObjectMeta>, findings: &mut Findings) {
    if first_used(&metadata).is_none() {
        return;
    }
    let message = format!("must be set to a non-empty value when {WORKLOAD} or {TEMPLATE} is set");
    let annotations = metadata.field(ObjectMeta::ANNOTATIONS);
    for key in [WORKLOAD, TEMPLATE] {
        annotations.key(key).require(&message, findings);
    }
}

/// Findings about a Job, or its template, that describes its own group and names another's too.
pub(crate) fn validate_scheduling(
    metadata: &ObjectMeta,
    spec: Cursor<'_, JobSpec>,
    findings: &mut Findings,
) {
    if let Some(key) = first_used(metadata)
        && let Some(scheduling) = spec.find(JobSpec::SCHEDULING)
    {
        let message = format!("must not be set together with the {key} annotation");
        findings.invalid(scheduling.at, Shown::Omitted, &message);
    }
}

fn first_used(metadata: &ObjectMeta) -> Option<&'static str> {
    [WORKLOAD, TEMPLATE].into_iter().find(|key| metadata.annotations().contains_key(key))
}

/// Findings about a new object. One that has a controller is exempt: it may come from a stored
/// template, such as a CronJob's, whose workload must go on.
pub(crate) fn validate_create(object: &Value) -> Causes {
    if has_controller(object) {
        return Causes::new();
    }
    findings_at(object, Object::METADATA, validate_pair)
}

/// Findings about a Job's `scheduling`, with the exemption of [`validate_create`].
pub(crate) fn validate_job(job: &Value) -> Causes {
    if has_controller(job) {
        return Causes::new();
    }
    findings_at(job, Job::SPEC, |spec, findings| {
        validate_scheduling(Job::of(job).metadata(), spec, findings)
    })
}

/// Findings about an update of a Deployment or a ReplicaSet, or of its status.
pub(crate) fn validate_update(new: &Value, old: &Value) -> Causes {
    immutable(&[WORKLOAD, TEMPLATE], new, old)
}

/// Findings about an update of a Job, or of its status.
pub(crate) fn validate_job_update(new: &Value, old: &Value) -> Causes {
    immutable(&[WORKLOAD, TEMPLATE, PARENT], new, old)
}

fn immutable(keys: &[&str], new: &Value, old: &Value) -> Causes {
    let old = Object::of(old).metadata().annotations();
    findings_at(new, Object::METADATA, |metadata, findings| {
        let annotations = metadata.field(ObjectMeta::ANNOTATIONS);
        for key in keys.iter().filter(|key| annotations.get(key) != old.get(key)) {
            let annotation = annotations.key(key);
            findings.invalid(annotation.at, annotation.text(), "field is immutable");
        }
    })
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;
    use crate::Kind;
    use crate::registry::by_kind;

    fn kinds() -> [&'static Kind; 3] {
        [("apps/v1", "Deployment"), ("apps/v1", "ReplicaSet"), ("batch/v1", "Job")]
            .map(|(version, name)| by_kind(version, name).unwrap())
    }

    /// The number of causes about this module's annotations.
    fn count(causes: &Causes) -> usize {
        causes.iter().filter(|cause| cause.to_string().contains("scheduling.k8s.io/")).count()
    }

    fn annotated(annotations: Value) -> Value {
        json!({"metadata": {"name": "a", "annotations": annotations}, "spec": {}})
    }

    #[test]
    fn one_annotation_needs_the_other_unless_a_controller_sets_it() {
        for (annotations, expected) in [
            (json!({}), 0),
            (json!({WORKLOAD: "w", TEMPLATE: "t"}), 0),
            (json!({TEMPLATE: "t"}), 1),
            (json!({WORKLOAD: ""}), 2),
        ] {
            let mut object = annotated(annotations);
            let cron_job = json!({"spec": {"jobTemplate": object}});
            let validate = by_kind("batch/v1", "CronJob").unwrap().strategy.validate;
            assert_eq!(count(&validate(&cron_job)), expected, "{object}");
            for kind in kinds() {
                assert_eq!(count(&(kind.strategy.validate_create)(&object)), expected, "{object}");
            }

            object["metadata"]["ownerReferences"] = json!([{"controller": true}]);
            for kind in kinds() {
                assert_eq!(count(&(kind.strategy.validate_create)(&object)), 0, "{object}");
            }
        }
    }

    #[test]
    fn the_annotations_stay_as_they_are_stored() {
        let old = annotated(json!({TEMPLATE: "t"}));
        for (annotations, expected) in [
            (json!({TEMPLATE: "t", "other": "x"}), 0),
            (json!({TEMPLATE: "u"}), 1),
            (json!({WORKLOAD: "w"}), 2),
        ] {
            let new = annotated(annotations);
            for kind in kinds() {
                assert_eq!(count(&(kind.strategy.validate_update)(&new, &old)), expected, "{new}");
                assert_eq!(count(&(kind.strategy.validate_status)(&new, &old)), expected, "{new}");
            }
        }
    }

    #[test]
    fn a_job_has_its_own_scheduling_or_the_annotations() {
        let mut job = annotated(json!({WORKLOAD: "w", TEMPLATE: "t"}));
        let validate = by_kind("batch/v1", "Job").unwrap().strategy.validate;
        assert_eq!(count(&validate(&job)), 0);
        job["spec"]["scheduling"] = json!({"schedulingPolicy": {"basic": {}}});
        assert_eq!(count(&validate(&job)), 1);
    }
}
