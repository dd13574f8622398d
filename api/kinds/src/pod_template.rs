//! Pod templates, as workloads have them.

use api_json::Value;
use api_types::View;
use api_types::apps::{ReplicaSet, ReplicaSetSpec};
use api_types::core::{Container, PodSpec, PodTemplateSpec, RestartPolicy};
use api_types::meta::{LabelSelector, ObjectMeta, PartialObjectMetadata};

use crate::Cell;
use crate::findings::Findings;
use crate::selector::Selector;
use crate::validation::Cursor;
use crate::warnings::Warnings;
use crate::{meta, pod, selector};

/// Fills in what a template leaves out. It has a spec even when nothing is said of it.
pub(crate) fn default(template: &mut PodTemplateSpec) {
    pod::default_spec(template.spec_mut());
}

/// Findings about a template (`ValidatePodTemplateSpec`).
pub(crate) fn validate(template: Cursor<'_, PodTemplateSpec>, findings: &mut Findings) {
    // Kubernetes leaves `metadata` out of these paths.
    let metadata = template.field(PodTemplateSpec::METADATA).shown_at(template.at);
    meta::validate_labels(metadata.field(ObjectMeta::LABELS), findings);
    meta::validate_annotations(metadata.field(ObjectMeta::ANNOTATIONS), findings);
    let spec = template.field(PodTemplateSpec::SPEC);
    pod::validate_spec(spec, findings);
    let ephemeral = spec.field(PodSpec::EPHEMERAL_CONTAINERS);
    if !ephemeral.is_empty() {
        ephemeral.forbid("ephemeral containers not allowed in pod template", findings);
    }
}

/// Findings about a template whose pods run for ever, on behalf of a workload of this kind.
pub(crate) fn validate_endless(template: Cursor<'_, PodTemplateSpec>, kind: &str, findings: &mut Findings) {
    validate(template, findings);
    let spec = template.field(PodTemplateSpec::SPEC);
    let policy = spec.field(PodSpec::RESTART_POLICY);
    findings.one_of(policy.at, policy.text(), &[RestartPolicy::Always.as_str()]);
    if let Some(deadline) = spec.find(PodSpec::ACTIVE_DEADLINE_SECONDS) {
        deadline.forbid(&format!("activeDeadlineSeconds in {kind} is not Supported"), findings);
    }
}

/// Findings about a selector and the template whose pods it must select. The workload is named as in
/// `empty selector is invalid for deployment`.
pub(crate) fn validate_selector(
    wanted: Cursor<'_, LabelSelector>,
    template: Cursor<'_, PodTemplateSpec>,
    workload: &str,
    findings: &mut Findings,
) {
    if wanted.require("", findings) {
        let mut found = Findings::default();
        selector::validate_label_selector(wanted, &mut found);
        let unsound = !found.is_empty();
        findings.extend(found.done());
        if wanted.match_labels().is_empty() && wanted.match_expressions().is_empty() {
            wanted.invalid(&format!("empty selector is invalid for {workload}"), findings);
        }
        if unsound {
            return match workload {
                "daemonset" => {}
                "statefulset" => wanted.invalid("", findings),
                _ => wanted.invalid("invalid label selector", findings),
            };
        }
    }
    validate_selected(template, &Selector::from_object(wanted.value), findings);
}

/// The selector of a workload must select the pods of its template.
pub(crate) fn validate_selected(template: Cursor<'_, PodTemplateSpec>, selector: &Selector, findings: &mut Findings) {
    let metadata = template.field(PodTemplateSpec::METADATA);
    let labels = metadata.field(ObjectMeta::LABELS);
    if !selector.matches_json(labels.value) {
        labels.invalid("`selector` does not match template `labels`", findings);
    }
}

/// Whether a workload's spec is worth another look: it is new, or has changed.
pub(crate) fn is_news(new: &Value, old: Option<&Value>) -> bool {
    let generation = |object| PartialObjectMetadata::of(object).metadata().generation();
    old.is_none_or(|old| generation(new) != generation(old))
}

/// Warnings about a workload that has its template where a ReplicaSet has it.
pub(crate) fn warnings(new: &Value, old: Option<&Value>) -> Vec<String> {
    let mut warnings = Warnings::default();
    if is_news(new, old) {
        pod::warn_of_template(
            Cursor::<ReplicaSet>::root(new).field(ReplicaSet::SPEC).field(ReplicaSetSpec::TEMPLATE),
            &mut warnings,
        );
    }
    warnings.done()
}

/// The same, and about a name that pods and their hosts get.
pub(crate) fn warnings_with_name(new: &Value, old: Option<&Value>) -> Vec<String> {
    let mut found = Warnings::default();
    if old.is_none() {
        found.host_name(new, "Pod names and hostnames");
    }
    let mut found = found.done();
    found.extend(warnings(new, old));
    found
}

/// The wide columns Containers and Images.
pub(crate) fn container_cells(template: &PodTemplateSpec) -> [Cell; 2] {
    let containers = template.spec().containers();
    [Container::name, Container::image].map(|read| containers.iter().map(read).collect::<Vec<_>>().join(",").into())
}

/// The wide columns Containers, Images and Selector of a workload.
pub(crate) fn wide_cells(template: &PodTemplateSpec, selector: &LabelSelector) -> [Cell; 3] {
    let [names, images] = container_cells(template);
    [names, images, selector::format(selector.json()).into()]
}
