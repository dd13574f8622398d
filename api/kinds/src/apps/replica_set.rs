//! ReplicaSet.

use api_json::Value;
use api_types::apps::{ReplicaSet, ReplicaSetSpec as Spec, ReplicaSetStatus as Status};
use api_types::{View, typed};

use super::validate_counts;
use crate::features::fields::{GatedFields, drop_gated, fields};
use crate::kind::{Column, SCALE, age, column, integer, set_generation, status, wide};
use crate::pod_template::{self, wide_cells};
use crate::scheduling::delegation;
use crate::validation::findings_at;
use crate::{Causes, Cell, Gate, Kind, Strategy};

const GATED: GatedFields = &[(
    Gate::DeploymentReplicaSetTerminatingReplicas,
    &[fields![ReplicaSet::STATUS, Status::TERMINATING_REPLICAS]],
)];

pub static REPLICA_SET: Kind = Kind {
    group: "apps",
    kind: "ReplicaSet",
    plural: "replicasets",
    singular: "replicaset",
    short_names: &["rs"],
    categories: &["all"],
    schema: "io.k8s.api.apps.v1.ReplicaSet",
    subresources: &[SCALE, status("ReplicaSet")],
    strategy: Strategy {
        default: |object| {
            if let Some(spec) = ReplicaSet::of_mut(object).get_mut(ReplicaSet::SPEC) {
                pod_template::default(spec.template_mut());
                spec.set_default(Spec::REPLICAS, 1);
            }
        },
        drop_disabled: |new, old, gates| {
            pod_template::drop_disabled(new, old, gates);
            drop_gated(new, old, gates, GATED);
        },
        prepare_create: |object| {
            set_generation(object, 1);
            ReplicaSet::of_mut(object).set_status(typed!(Status { replicas: 0 }));
        },
        validate,
        validate_create: delegation::validate_create,
        validate_update: |new, old| {
            let of_spec = findings_at(new, ReplicaSet::SPEC, |spec, findings| {
                spec.immutable(Spec::SELECTOR, ReplicaSet::of(old).spec(), findings)
            });
            [of_spec, delegation::validate_update(new, old)].concat()
        },
        validate_status: |new, old| {
            [validate_status(new, old), delegation::validate_update(new, old)].concat()
        },
        warnings: pod_template::warnings_with_name,
        ..pod_template::WORKLOAD
    },
    columns: COLUMNS,
    cells,
    ..Kind::BASE
};

/// The table columns of a ReplicaSet and of a ReplicationController.
pub(crate) const COLUMNS: &[Column] = &[
    integer("Desired"),
    integer("Current"),
    integer("Ready"),
    column("Age"),
    wide("Containers"),
    wide("Images"),
    wide("Selector"),
];

/// Findings about the status of a ReplicaSet, or of a ReplicationController, which has the same
/// counts except `terminatingReplicas`.
pub(crate) fn validate_status(new: &Value, _: &Value) -> Causes {
    findings_at(new, ReplicaSet::STATUS, |status, findings| {
        let counts = [
            Status::REPLICAS,
            Status::FULLY_LABELED_REPLICAS,
            Status::READY_REPLICAS,
            Status::AVAILABLE_REPLICAS,
            Status::OBSERVED_GENERATION,
            Status::TERMINATING_REPLICAS,
        ];
        let below =
            [Status::FULLY_LABELED_REPLICAS, Status::READY_REPLICAS, Status::AVAILABLE_REPLICAS];
        validate_counts(status, &counts, &below, "readyReplicas", findings);
    })
}

fn validate(object: &Value) -> Causes {
    findings_at(object, ReplicaSet::SPEC, |spec, findings| {
        spec.non_negatives(&[Spec::REPLICAS, Spec::MIN_READY_SECONDS], findings);
        let template = spec.field(Spec::TEMPLATE);
        let selector = spec.field(Spec::SELECTOR);
        if pod_template::validate_selector(selector, template, "deployment", findings) {
            pod_template::validate_endless(template, "ReplicaSet", findings);
        }
    })
}

fn cells(object: &Value, now_us: i64) -> Vec<Cell> {
    let set = ReplicaSet::of(object);
    let [containers, images, selector] = wide_cells(set.spec().template(), set.spec().selector());
    vec![
        set.spec().replicas().unwrap_or(0).into(),
        set.status().replicas().unwrap_or(0).into(),
        set.status().ready_replicas().unwrap_or(0).into(),
        age(object, now_us),
        containers,
        images,
        selector,
    ]
}
