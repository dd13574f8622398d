//! Workload (scheduling.k8s.io/v1beta1): the templates of an application's pod groups.

use api_json::Value;

use super::pod_group;
use crate::findings::Findings;
use crate::path::items;
use crate::validation::{Field, check};
use crate::{Causes, Kind, Strategy, names};

/// Kubernetes' limit.
const TEMPLATES_MAX: usize = 8;

/// Workload.
pub static WORKLOAD: Kind = Kind {
    group: "scheduling.k8s.io",
    version: "v1beta1",
    kind: "Workload",
    plural: "workloads",
    singular: "workload",
    schema: "io.k8s.api.scheduling.v1beta1.Workload",
    strategy: Strategy {
        validate: |workload| check(workload, "spec", validate),
        validate_update,
        unconditional_update: false,
        ..Strategy::PLAIN
    },
    ..Kind::BASE
};

fn validate(spec: Field<'_>, findings: &mut Findings) {
    if let Some(controller) = spec.find("controllerRef") {
        controller.get("apiGroup").optional_name(names::dns1123_subdomain, findings);
        controller.get("kind").required_name(names::path_segment, findings);
        controller.get("name").required_name(names::path_segment, findings);
    }
    let templates = spec.get("podGroupTemplates");
    templates.require("", findings);
    templates.each(TEMPLATES_MAX, findings, &|template, findings| {
        template.get("name").required_name(names::dns1123_label, findings);
        pod_group::validate_spec(template, findings);
    });
    templates.unique_by("name", findings);
    spec.get("compositePodGroupTemplates").forbid("composite pod groups are not served", findings);
}

fn validate_update(new: &Value, old: &Value) -> Causes {
    check(new, "spec", |spec, findings| {
        let controller = spec.get("controllerRef");
        findings.immutable_unshown(controller.at, controller.value, &old["spec"]["controllerRef"]);
        let (templates, before) = (spec.get("podGroupTemplates"), items(&old["spec"], "podGroupTemplates"));
        for template in templates.items() {
            match before.iter().find(|old| old["name"] == template.value["name"]) {
                Some(old) => pod_group::validate_change(template, old, findings),
                None => findings.forbidden(template.at, "item may not be added"),
            }
        }
        if templates.count() < before.len() {
            findings.forbidden(templates.at, "item may not be removed");
        }
    })
}
