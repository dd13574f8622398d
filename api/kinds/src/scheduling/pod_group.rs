//! PodGroup (scheduling.k8s.io/v1beta1): pods that are scheduled together.

use api_json::Value;
use api_types::scheduling::{
    DisruptionMode, GangSchedulingPolicy, PodGroup, PodGroupResourceClaim as Claim,
    PodGroupResourceClaimStatus as ClaimStatus, PodGroupSchedulingConstraints,
    PodGroupSchedulingPolicy as Policy, PodGroupSpec as Spec, PodGroupStatus, PreemptionPolicy,
    TopologyConstraint, WorkloadReference,
};
use api_types::{ConditionStatus, Field, View, typed};

use crate::findings::{Findings, Shown};
use crate::kind::{age, column, status};
use crate::validation::{Cursor, conditions, findings_at};
use crate::warnings::Warnings;
use crate::{Causes, Cell, Kind, Strategy, names, strategy};

/// Kubernetes' limit.
const CLAIMS_MAX: usize = 4;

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
            if let Some(spec) = PodGroup::of_mut(group).get_mut(PodGroup::SPEC) {
                spec.set_default(Spec::DISRUPTION_MODE, typed!(DisruptionMode { single: {} }));
            }
        },
        validate: |group| {
            findings_at(group, PodGroup::SPEC, |spec, findings| {
                validate_spec(spec, findings);
                // The template in a stored Workload may break this rule.
                if !spec.has(Spec::WORKLOAD_REF) {
                    validate_disruption_mode(spec, findings);
                }
            })
        },
        validate_update: |new, old| {
            findings_at(new, PodGroup::SPEC, |spec, findings| {
                validate_change(spec, PodGroup::of(old).spec(), findings)
            })
        },
        validate_status,
        warnings: |group, old| {
            let mut warnings = Warnings::default();
            if old.is_none() {
                warn_of_spec(Cursor::top(group, PodGroup::SPEC), &mut warnings);
            }
            warnings.done()
        },
        unconditional_update: false,
        ..strategy::STATUS_ONLY
    },
    columns: &[column("Policy"), column("Workload"), column("Status"), column("Age")],
    cells,
    ..Kind::BASE
};

/// Findings about the spec of a group, or about its template in a Workload.
pub(crate) fn validate_spec(spec: Cursor<'_, Spec>, findings: &mut Findings) {
    spec.field(Spec::PARENT_COMPOSITE_POD_GROUP_NAME)
        .forbid("composite pod groups are not served", findings);
    if let Some(workload) = spec.find(Spec::WORKLOAD_REF) {
        workload
            .field(WorkloadReference::WORKLOAD_NAME)
            .required_name(names::dns1123_subdomain, findings);
        workload
            .field(WorkloadReference::TEMPLATE_NAME)
            .required_name(names::dns1123_label, findings);
    }

    let policy = spec.field(Spec::SCHEDULING_POLICY);
    policy.union(&[Policy::BASIC.untyped(), Policy::GANG.untyped()], findings);
    if let Some(gang) = policy.find(Policy::GANG) {
        let count = gang.field(GangSchedulingPolicy::MIN_COUNT);
        count.require("", findings);
        count.within(1.., "must be greater than or equal to 1", findings);
    }

    let constraints = spec.field(Spec::SCHEDULING_CONSTRAINTS);
    constraints.field(PodGroupSchedulingConstraints::TOPOLOGY).each(
        1,
        findings,
        &|topology, findings| {
            topology.field(TopologyConstraint::KEY).required_name(names::qualified_name, findings);
        },
    );

    let claims = spec.field(Spec::RESOURCE_CLAIMS);
    claims.each_distinct(CLAIMS_MAX, Claim::NAME, findings, &|claim, findings| {
        let sources = [Claim::RESOURCE_CLAIM_NAME, Claim::RESOURCE_CLAIM_TEMPLATE_NAME];
        claim.field(Claim::NAME).required_name(names::dns1123_label, findings);
        claim.union(&sources.map(Field::untyped), findings);
        for source in sources {
            claim.field(source).optional_name(names::dns1123_subdomain, findings);
        }
    });

    if let Some(mode) = spec.find(Spec::DISRUPTION_MODE) {
        mode.union(&[DisruptionMode::SINGLE.untyped(), DisruptionMode::ALL.untyped()], findings);
    }
    spec.field(Spec::PRIORITY_CLASS_NAME).optional_name(names::dns1123_subdomain, findings);
    spec.field(Spec::PREEMPTION_POLICY).known(findings);
}

/// Findings about a group, or its template, that is disrupted as a whole and is no gang.
pub(super) fn validate_disruption_mode(spec: Cursor<'_, Spec>, findings: &mut Findings) {
    let mode = spec.field(Spec::DISRUPTION_MODE);
    if mode.has(DisruptionMode::ALL) && !spec.scheduling_policy().has(Policy::GANG) {
        let message =
            r#"cannot have "all" disruption mode when scheduling policy is other than "gang""#;
        findings.invalid(mode.at, Shown::Omitted, message);
    }
}

/// Warnings about a new group or template. The scheduler reads only the pods' preemption policies,
/// so the pods of a group that must not preempt might still do so.
pub(super) fn warn_of_spec(spec: Cursor<'_, Spec>, warnings: &mut Warnings) {
    let policy = spec.field(Spec::PREEMPTION_POLICY);
    if policy.read() == Some(PreemptionPolicy::Never) {
        warnings.at(policy.at, "has no effect; each pod's own preemptionPolicy applies");
    }
}

/// Findings about a change of the spec of a group, or of its template. Only the size of its gang
/// can change.
pub(super) fn validate_change(spec: Cursor<'_, Spec>, old: &Spec, findings: &mut Findings) {
    spec.immutable_unshown(Spec::PARENT_COMPOSITE_POD_GROUP_NAME, old, findings);
    spec.immutable_unshown(Spec::WORKLOAD_REF, old, findings);
    spec.field(Spec::SCHEDULING_POLICY).immutable_unshown(
        Policy::BASIC,
        old.scheduling_policy(),
        findings,
    );
    spec.immutable_unshown(Spec::SCHEDULING_CONSTRAINTS, old, findings);
    spec.immutable_unshown(Spec::RESOURCE_CLAIMS, old, findings);
    spec.immutable_unshown(Spec::DISRUPTION_MODE, old, findings);
    spec.immutable_unshown(Spec::PRIORITY_CLASS_NAME, old, findings);
    spec.immutable_unshown(Spec::PRIORITY, old, findings);
    spec.immutable_unshown(Spec::PREEMPTION_POLICY, old, findings);
}

fn validate_status(new: &Value, _: &Value) -> Causes {
    findings_at(new, PodGroup::STATUS, |status, findings| {
        conditions::validate(status.field(PodGroupStatus::CONDITIONS), findings);
        let claims = PodGroup::of(new).spec().resource_claims();
        status.field(PodGroupStatus::RESOURCE_CLAIM_STATUSES).each(
            CLAIMS_MAX,
            findings,
            &|claim, findings| {
                let name = claim.field(ClaimStatus::NAME);
                if !claims.iter().any(|known| known.json_at(Claim::NAME) == name.value) {
                    name.invalid(
                        "must match the name of an entry in `spec.resourceClaims`",
                        findings,
                    );
                }
                claim
                    .field(ClaimStatus::RESOURCE_CLAIM_NAME)
                    .optional_name(names::dns1123_subdomain, findings);
            },
        );
    })
}

fn cells(object: &Value, now_us: i64) -> Vec<Cell> {
    let group = PodGroup::of(object);
    let spec = group.spec();
    let conditions = group.status().conditions();
    let state = match ["DisruptionTarget", "PodGroupInitiallyScheduled"]
        .map(|kind| conditions.condition(kind))
    {
        [Some(disruption), _] => disruption.reason(),
        [None, Some(scheduled)] if scheduled.status() == Some(ConditionStatus::True) => "Scheduled",
        [None, Some(_)] => "Unschedulable",
        [None, None] => "Pending",
    };
    vec![
        if spec.scheduling_policy().has(Policy::GANG) { "Gang" } else { "Basic" }.into(),
        spec.workload_ref().text(WorkloadReference::WORKLOAD_NAME).unwrap_or("<none>").into(),
        state.into(),
        age(object, now_us),
    ]
}
