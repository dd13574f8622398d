//! Deployment.

use api_json::Value;
use api_types::apps::{
    Deployment, DeploymentSpec as Spec, DeploymentStatus as Status, DeploymentStrategy,
    DeploymentStrategyType as StrategyType, RollingUpdateDeployment,
};
use api_types::meta::ObjectMeta;
use api_types::{Enum, View};

use super::{
    at_most_100_percent, bump_generation_with_annotations, number_or_percent, validate_collisions,
    validate_counts,
};
use crate::defaults::Defaults;
use crate::features::fields::{Fields, GatedFields, drop_gated, drop_unused, fields};
use crate::findings::Findings;
use crate::kind::{SCALE, age, column, keep_all_but_status, keep_status, status, wide};
use crate::pod_template::{self, wide_cells};
use crate::scheduling::delegation;
use crate::validation::{Cursor, findings_at};
use crate::{Causes, Cell, Gate, Kind, Strategy};

const GATED: GatedFields = &[(
    Gate::DeploymentReplicaSetTerminatingReplicas,
    &[fields![Deployment::STATUS, Status::TERMINATING_REPLICAS]],
)];

/// The fields of WorkloadWithDeployment, which Trireme lacks.
const UNSUPPORTED: &[Fields] = &[fields![Deployment::SPEC, Spec::SCHEDULING]];

pub static DEPLOYMENT: Kind = Kind {
    group: "apps",
    kind: "Deployment",
    plural: "deployments",
    singular: "deployment",
    short_names: &["deploy"],
    categories: &["all"],
    schema: "io.k8s.api.apps.v1.Deployment",
    subresources: &[SCALE, status("Deployment")],
    strategy: Strategy {
        default: set_defaults,
        drop_disabled: |new, old, gates| {
            pod_template::drop_disabled(new, old, gates);
            drop_gated(new, old, gates, GATED);
            drop_unused(new, None, UNSUPPORTED);
        },
        prepare_update: |new, old| {
            keep_status(new, old);
            bump_generation_with_annotations(new, old);
        },
        prepare_status: |new, old| {
            keep_all_but_status(new, old);
            Deployment::of_mut(new)
                .metadata_mut()
                .copy_from(Deployment::of(old).metadata(), ObjectMeta::LABELS);
        },
        validate,
        validate_create: delegation::validate_create,
        validate_update: |new, old| {
            let of_spec = findings_at(new, Deployment::SPEC, |spec, findings| {
                spec.immutable(Spec::SELECTOR, Deployment::of(old).spec(), findings)
            });
            [of_spec, delegation::validate_update(new, old)].concat()
        },
        validate_status: |new, old| {
            [validate_status(new, old), delegation::validate_update(new, old)].concat()
        },
        warnings: pod_template::warnings_with_name,
        ..pod_template::WORKLOAD
    },
    columns: &[
        column("Ready"),
        column("Up-to-date"),
        column("Available"),
        column("Age"),
        wide("Containers"),
        wide("Images"),
        wide("Selector"),
    ],
    cells,
    ..Kind::BASE
};

fn set_defaults(object: &mut Value) {
    let Some(spec) = Deployment::of_mut(object).get_mut(Deployment::SPEC) else { return };
    pod_template::default(spec.template_mut());
    spec.set_default(Spec::REPLICAS, 1);
    let strategy = spec.strategy_mut();
    strategy.default_text(DeploymentStrategy::TYPE, StrategyType::RollingUpdate);
    if strategy.type_() == Some(StrategyType::RollingUpdate) {
        let update = strategy.rolling_update_mut();
        update.set_default(RollingUpdateDeployment::MAX_UNAVAILABLE, "25%");
        update.set_default(RollingUpdateDeployment::MAX_SURGE, "25%");
    }
    spec.set_default(Spec::REVISION_HISTORY_LIMIT, 10);
    spec.set_default(Spec::PROGRESS_DEADLINE_SECONDS, 600);
}

fn validate(object: &Value) -> Causes {
    findings_at(object, Deployment::SPEC, |spec, findings| {
        spec.field(Spec::REPLICAS).non_negative(findings);
        let template = spec.field(Spec::TEMPLATE);
        let selector = spec.field(Spec::SELECTOR);
        if pod_template::validate_selector(selector, template, "deployment", findings) {
            pod_template::validate_endless(template, "ReplicaSet", findings);
        }

        validate_strategy(spec.field(Spec::STRATEGY), findings);
        spec.non_negatives(
            &[
                Spec::MIN_READY_SECONDS,
                Spec::REVISION_HISTORY_LIMIT,
                Spec::PROGRESS_DEADLINE_SECONDS,
            ],
            findings,
        );

        let deadline = spec.field(Spec::PROGRESS_DEADLINE_SECONDS);
        if deadline.is_set() && deadline.integer() <= spec.min_ready_seconds().unwrap_or(0) {
            deadline.invalid("must be greater than minReadySeconds", findings);
        }
    })
}

fn validate_strategy(strategy: Cursor<'_, DeploymentStrategy>, findings: &mut Findings) {
    let update = strategy.field(DeploymentStrategy::ROLLING_UPDATE);
    match strategy.type_() {
        Some(StrategyType::Recreate) => {
            update.forbid("may not be specified when strategy `type` is 'Recreate'", findings)
        }
        Some(StrategyType::RollingUpdate) => {
            let max_unavailable = update.field(RollingUpdateDeployment::MAX_UNAVAILABLE);
            let unavailable = number_or_percent(max_unavailable, findings);
            let surge =
                number_or_percent(update.field(RollingUpdateDeployment::MAX_SURGE), findings);
            if unavailable == 0 && surge == 0 {
                max_unavailable.invalid("may not be 0 when `maxSurge` is 0", findings);
            }
            at_most_100_percent(max_unavailable, findings);
        }
        None => findings.unsupported(strategy.at, strategy.value, StrategyType::NAMES),
    }
}

fn validate_status(new: &Value, old: &Value) -> Causes {
    findings_at(new, Deployment::STATUS, |status, findings| {
        let counts = [
            Status::OBSERVED_GENERATION,
            Status::REPLICAS,
            Status::UPDATED_REPLICAS,
            Status::READY_REPLICAS,
            Status::AVAILABLE_REPLICAS,
            Status::UNAVAILABLE_REPLICAS,
            Status::TERMINATING_REPLICAS,
            Status::COLLISION_COUNT,
        ];
        let below = [Status::UPDATED_REPLICAS, Status::READY_REPLICAS, Status::AVAILABLE_REPLICAS];
        validate_counts(status, &counts, &below, "readyReplicas", findings);
        let collisions = Deployment::of(old).status().collision_count();
        validate_collisions(status.field(Status::COLLISION_COUNT), collisions, findings);
    })
}

fn cells(object: &Value, now_us: i64) -> Vec<Cell> {
    let deployment = Deployment::of(object);
    let spec = deployment.spec();
    let status = deployment.status();
    let [containers, images, selector] = wide_cells(spec.template(), spec.selector());
    vec![
        format!("{}/{}", status.ready_replicas().unwrap_or(0), spec.replicas().unwrap_or(0)).into(),
        status.updated_replicas().unwrap_or(0).into(),
        status.available_replicas().unwrap_or(0).into(),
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

    fn web() -> Value {
        json!({"spec": {
            "selector": {"matchLabels": {"app": "web"}},
            "template": {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}},
        }})
    }

    fn findings(change: impl Fn(&mut Value)) -> Vec<String> {
        let mut object = web();
        change(&mut object["spec"]);
        set_defaults(&mut object);
        validate(&object).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn defaults_are_kubernetes_own_and_valid() {
        let mut object = web();
        set_defaults(&mut object);
        assert_eq!(
            object["spec"]["strategy"],
            json!({"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": "25%", "maxSurge": "25%"}})
        );
        assert_eq!(object["spec"]["replicas"], 1);
        assert_eq!(object["spec"]["progressDeadlineSeconds"], 600);
        assert_eq!(object["spec"]["revisionHistoryLimit"], 10);
        assert_eq!(findings(|_| {}), Vec::<String>::new());
    }

    #[test]
    fn findings_are_worded_as_kubernetes_words_them() {
        let check =
            |change: fn(&mut Value), expected: &[&str]| assert_eq!(findings(change), expected);
        check(
            |s| s["template"]["metadata"]["labels"] = json!({"app": "b"}),
            &[
                "spec.template.metadata.labels: Invalid value: {\"app\":\"b\"}: `selector` does not match template `labels`",
            ],
        );
        check(
            |s| s["selector"] = json!({}),
            &["spec.selector: Invalid value: {}: empty selector is invalid for deployment"],
        );
        check(
            |s| drop(crate::accessors::remove(s, "selector")),
            &[
                "spec.selector: Required value",
                "spec.template.metadata.labels: Invalid value: {\"app\":\"web\"}: `selector` does not match template `labels`",
            ],
        );
        check(
            |s| s["strategy"] = json!({"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 0}}),
            &[
                "spec.strategy.rollingUpdate.maxUnavailable: Invalid value: 0: may not be 0 when `maxSurge` is 0",
            ],
        );
        check(
            |s| s["strategy"] = json!({"rollingUpdate": {"maxUnavailable": "101%"}}),
            &[
                "spec.strategy.rollingUpdate.maxUnavailable: Invalid value: \"101%\": must not be greater than 100%",
            ],
        );
        check(
            |s| s["strategy"] = json!({"type": "Recreate", "rollingUpdate": {"maxSurge": 1}}),
            &[
                "spec.strategy.rollingUpdate: Forbidden: may not be specified when strategy `type` is 'Recreate'",
            ],
        );
        check(
            |s| s["template"]["spec"]["restartPolicy"] = json!("Never"),
            &[
                "spec.template.spec.restartPolicy: Unsupported value: \"Never\": supported values: \"Always\"",
            ],
        );
        check(
            |s| s["replicas"] = json!(-1),
            &["spec.replicas: Invalid value: -1: must be greater than or equal to 0"],
        );
        check(
            |s| s["progressDeadlineSeconds"] = json!(0),
            &[
                "spec.progressDeadlineSeconds: Invalid value: 0: must be greater than minReadySeconds",
            ],
        );
        check(
            |s| s["template"]["spec"]["containers"][0] = json!({"name": "c"}),
            &["spec.template.spec.containers[0].image: Required value"],
        );
    }

    #[test]
    fn the_generation_counts_what_a_deployment_hands_on() {
        let check = |change: fn(&mut Value), expected: i64| {
            let mut old = web();
            old["metadata"] = json!({"generation": 3, "labels": {"a": "b"}});
            let mut new = old.clone();
            change(&mut new);
            (DEPLOYMENT.strategy.prepare_update)(&mut new, &old);
            assert_eq!(new["metadata"]["generation"], expected);
        };
        check(|_| {}, 3);
        check(|d| d["spec"]["replicas"] = json!(2), 4);
        check(|d| d["metadata"]["annotations"] = json!({"a": "b"}), 4);
        check(|d| d["metadata"]["labels"] = json!({"a": "c"}), 3);
        check(|d| d["status"] = json!({"replicas": 2}), 3);
    }

    #[test]
    fn the_selector_stays() {
        let mut new = web();
        new["spec"]["selector"]["matchLabels"] = json!({"app": "b"});
        let found = (DEPLOYMENT.strategy.validate_update)(&new, &web());
        assert_eq!(
            found[0].to_string(),
            "spec.selector: Invalid value: {\"matchLabels\":{\"app\":\"b\"}}: field is immutable"
        );
    }

    #[test]
    fn a_row_shows_how_far_it_is() {
        let mut object = web();
        object["spec"]["replicas"] = 3.into();
        object["metadata"] = json!({"name": "web", "creationTimestamp": "1970-01-01T00:00:00Z"});
        object["status"] =
            json!({"readyReplicas": 2, "updatedReplicas": 3, "availableReplicas": 1});
        let row = DEPLOYMENT.table_cells(&object, 300_000_000);
        assert_eq!(
            row,
            [
                json!("web"),
                json!("2/3"),
                json!(3),
                json!(1),
                json!("5m"),
                json!("c"),
                json!("i"),
                json!("app=web")
            ]
        );
        assert_eq!(DEPLOYMENT.table_columns().count(), row.len());
    }

    #[test]
    fn a_status_leaves_no_labels_where_there_were_none() {
        let (old, mut new) = (json!({"metadata": {}}), json!({"metadata": {"labels": {"a": "b"}}}));
        (DEPLOYMENT.strategy.prepare_status)(&mut new, &old);
        assert_eq!(new["metadata"], json!({}));
    }
}
