//! Workload (scheduling.k8s.io/v1beta1): the templates of an application's pod groups.

use api_json::Value;
use api_types::View;
use api_types::scheduling::{
    PodGroupSpec, PodGroupTemplate, TypedLocalObjectReference as Reference, Workload, WorkloadSpec,
};

use super::pod_group;
use crate::findings::Findings;
use crate::validation::{Cursor, findings_at};
use crate::warnings::Warnings;
use crate::{Causes, Kind, Strategy, names};

/// Kubernetes' limit.
const TEMPLATES_MAX: usize = 8;

pub static WORKLOAD: Kind = Kind {
    group: "scheduling.k8s.io",
    version: "v1beta1",
    kind: "Workload",
    plural: "workloads",
    singular: "workload",
    schema: "io.k8s.api.scheduling.v1beta1.Workload",
    strategy: Strategy {
        validate: |workload| findings_at(workload, Workload::SPEC, validate),
        validate_update,
        warnings,
        unconditional_update: false,
        ..Strategy::PLAIN
    },
    ..Kind::BASE
};

fn validate(spec: Cursor<'_, WorkloadSpec>, findings: &mut Findings) {
    if let Some(controller) = spec.find(WorkloadSpec::CONTROLLER_REF) {
        controller.field(Reference::API_GROUP).optional_name(names::dns1123_subdomain, findings);
        controller.field(Reference::KIND).required_name(names::path_segment, findings);
        controller.field(Reference::NAME).required_name(names::path_segment, findings);
    }

    let templates = spec.field(WorkloadSpec::POD_GROUP_TEMPLATES);
    templates.require("", findings);
    templates.each_distinct(
        TEMPLATES_MAX,
        PodGroupTemplate::NAME,
        findings,
        &|template, findings| {
            template.field(PodGroupTemplate::NAME).required_name(names::dns1123_label, findings);
            pod_group::validate_spec(template.cast(), findings);
            pod_group::validate_disruption_mode(template.cast(), findings);
        },
    );

    let priority = |template: &'_ PodGroupTemplate| {
        (
            template.priority_class_name().to_owned(),
            template.priority(),
            template.preemption_policy(),
        )
    };
    if templates.windows(2).any(|pair| priority(&pair[0]) != priority(&pair[1])) {
        let message = "all priority, priorityClassName, and preemptionPolicy values must be identical, detected multiple values";
        findings.invalid(spec.at, &Value::Null, message);
    }
    spec.field(WorkloadSpec::COMPOSITE_POD_GROUP_TEMPLATES)
        .forbid("composite pod groups are not served", findings);
}

fn warnings(workload: &Value, old: Option<&Value>) -> Vec<String> {
    let mut warnings = Warnings::default();
    if old.is_none() {
        let spec = Cursor::top(workload, Workload::SPEC);
        for template in spec.field(WorkloadSpec::POD_GROUP_TEMPLATES).items() {
            pod_group::warn_of_spec(template.cast(), &mut warnings);
        }
    }
    warnings.done()
}

fn validate_update(new: &Value, old: &Value) -> Causes {
    findings_at(new, Workload::SPEC, |spec, findings| {
        let old = Workload::of(old).spec();
        spec.immutable_unshown(WorkloadSpec::CONTROLLER_REF, old, findings);

        let templates = spec.field(WorkloadSpec::POD_GROUP_TEMPLATES);
        let before = old.pod_group_templates();
        for template in templates.items() {
            match before.iter().find(|old| old.name() == template.name()) {
                Some(old) => pod_group::validate_change(
                    template.cast(),
                    PodGroupSpec::of(old.json()),
                    findings,
                ),
                None => findings.forbidden(template.at, "item may not be added"),
            }
        }
        if templates.len() < before.len() {
            findings.forbidden(templates.at, "item may not be removed");
        }
    })
}
