//! PodGroup (scheduling.k8s.io/v1beta1): pods that are scheduled together.

use api_json::{Value, json};

use super::priority_class::HIGHEST_USER_PRIORITY;
use crate::findings::Findings;
use crate::kind::{age, column, status};
use crate::path::{default, has, items, part, text};
use crate::validation::{Field, check, conditions};
use crate::{Causes, Cell, Kind, Strategy, names, strategy};

/// Kubernetes' limit.
const CLAIMS_MAX: usize = 4;
/// All of a group but the size of its gang.
const IMMUTABLE_FIELDS: &[&str] = &[
    "parentCompositePodGroupName",
    "workloadRef",
    "schedulingPolicy.basic",
    "schedulingConstraints",
    "resourceClaims",
    "disruptionMode",
    "priorityClassName",
    "priority",
    "preemptionPolicy",
];

/// PodGroup.
pub static POD_GROUP: Kind = Kind {
    group: "scheduling.k8s.io",
    version: "v1beta1",
    kind: "PodGroup",
    plural: "podgroups",
    singular: "podgroup",
    schema: "io.k8s.api.scheduling.v1beta1.PodGroup",
    subresources: &[status("PodGroup")],
    strategy: Strategy {
        default: |group| {
            if let Some(spec) = part(group, "spec") {
                default(spec, "disruptionMode", || json!({"single": {}}));
            }
        },
        validate: |group| check(group, "spec", validate_spec),
        validate_update: |new, old| check(new, "spec", |spec, findings| validate_change(spec, &old["spec"], findings)),
        validate_status,
        unconditional_update: false,
        ..strategy::STATUS_ONLY
    },
    columns: &[column("Policy"), column("Workload"), column("Status"), column("Age")],
    cells,
    ..Kind::BASE
};

/// Findings about the spec of a group, or about its template in a Workload.
pub(super) fn validate_spec(spec: Field<'_>, findings: &mut Findings) {
    spec.get("parentCompositePodGroupName").forbid("composite pod groups are not served", findings);
    if let Some(workload) = spec.find("workloadRef") {
        workload.get("workloadName").required_name(names::dns1123_subdomain, findings);
        workload.get("templateName").required_name(names::dns1123_label, findings);
    }
    spec.get("schedulingPolicy").union(&["basic", "gang"], findings);
    if let Some(gang) = spec.find("schedulingPolicy.gang") {
        gang.get("minCount").require("", findings);
        gang.get("minCount").within(1.., "must be greater than or equal to 1", findings);
    }
    spec.get("schedulingConstraints.topology").each(1, findings, &|topology, findings| {
        topology.get("key").required_name(names::qualified_name, findings);
    });
    spec.get("resourceClaims").each(CLAIMS_MAX, findings, &|claim, findings| {
        let sources = ["resourceClaimName", "resourceClaimTemplateName"];
        claim.get("name").required_name(names::dns1123_label, findings);
        claim.union(&sources, findings);
        sources.iter().for_each(|source| claim.get(source).optional_name(names::dns1123_subdomain, findings));
    });
    spec.get("resourceClaims").unique_by("name", findings);
    if let Some(mode) = spec.find("disruptionMode") {
        mode.union(&["single", "all"], findings);
    }
    spec.get("priorityClassName").optional_name(names::dns1123_subdomain, findings);
    let message = format!("must be less than or equal to {HIGHEST_USER_PRIORITY}");
    spec.get("priority").within(..=HIGHEST_USER_PRIORITY, &message, findings);
    spec.get("preemptionPolicy").one_of(&["Never", "PreemptLowerPriority"], findings);
}

/// Findings about a change of the spec of a group, or of its template.
pub(super) fn validate_change(spec: Field<'_>, old: &Value, findings: &mut Findings) {
    for path in IMMUTABLE_FIELDS {
        let field = spec.get(path);
        findings.immutable_unshown(field.at, field.value, Field::of(old, path).value);
    }
}

fn validate_status(new: &Value, _: &Value) -> Causes {
    check(new, "status", |status, findings| {
        conditions::validate(status.get("conditions"), findings);
        status.get("resourceClaimStatuses").each(CLAIMS_MAX, findings, &|claim, findings| {
            if !items(&new["spec"], "resourceClaims").iter().any(|known| known["name"] == claim.value["name"]) {
                claim.get("name").invalid("must match the name of an entry in `spec.resourceClaims`", findings);
            }
            claim.get("resourceClaimName").optional_name(names::dns1123_subdomain, findings);
        });
    })
}

fn cells(group: &Value, now_us: i64) -> Vec<Cell> {
    let spec = &group["spec"];
    let state = match ["DisruptionTarget", "PodGroupInitiallyScheduled"].map(|kind| conditions::find(group, kind)) {
        [Some(disruption), _] => text(disruption, "reason"),
        [None, Some(scheduled)] if scheduled["status"] == "True" => "Scheduled",
        [None, Some(_)] => "Unschedulable",
        [None, None] => "Pending",
    };
    vec![
        if has(&spec["schedulingPolicy"], "gang") { "Gang" } else { "Basic" }.into(),
        spec["workloadRef"]["workloadName"].as_str().unwrap_or("<none>").into(),
        state.into(),
        age(group, now_us),
    ]
}
