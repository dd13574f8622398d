//! HorizontalPodAutoscaler, stored as autoscaling/v2.

pub mod v1;
mod validate;

use api_json::Value;
use api_types::autoscaling::{
    HPAScalingPolicy, HPAScalingRules, HorizontalPodAutoscaler as Autoscaler,
    HorizontalPodAutoscalerBehavior as Behavior, HorizontalPodAutoscalerSpec as Spec,
    HorizontalPodAutoscalerStatus as Status, MetricSpec, MetricStatus, MetricTarget,
    ResourceMetricSource, ResourceMetricStatus,
};
use api_types::{Amount, Assign, Field, View, typed};

use crate::defaults::{Defaults, canonicalize};
use crate::kind::{age, column, set_generation, status};
use crate::{Cell, Kind, Strategy};

pub static HORIZONTAL_POD_AUTOSCALER: Kind = Kind {
    group: "autoscaling",
    version: "v2",
    kind: "HorizontalPodAutoscaler",
    plural: "horizontalpodautoscalers",
    singular: "horizontalpodautoscaler",
    short_names: &["hpa"],
    categories: &["all"],
    schema: "io.k8s.api.autoscaling.v2.HorizontalPodAutoscaler",
    subresources: &[status("HorizontalPodAutoscaler")],
    strategy: Strategy {
        default: set_defaults,
        prepare_create: |object| {
            set_generation(object, 1);
            Autoscaler::of_mut(object)
                .set_status(typed!(Status { desired_replicas: 0, current_metrics: null }));
        },
        validate: validate::spec,
        validate_gated: validate::scale_to_zero,
        validate_status: validate::status,
        ..Strategy::SPEC_AND_STATUS
    },
    columns: &[
        column("Reference"),
        column("Targets"),
        column("MinPods"),
        column("MaxPods"),
        column("Replicas"),
        column("Age"),
    ],
    cells,
    ..Kind::BASE
};

/// The types of metric sources, each with its field. Each source has a `target` like a
/// [`ResourceMetricSource`].
const SOURCES: [(&str, Field<MetricSpec, Value>); 5] = [
    ("ContainerResource", MetricSpec::CONTAINER_RESOURCE.untyped()),
    ("External", MetricSpec::EXTERNAL.untyped()),
    ("Object", MetricSpec::OBJECT.untyped()),
    ("Pods", MetricSpec::PODS.untyped()),
    ("Resource", MetricSpec::RESOURCE.untyped()),
];

/// The target of an autoscaler without metrics, as in Kubernetes.
const DEFAULT_CPU_PERCENT: i64 = 80;

/// The metric for a utilization of the requested CPU.
fn cpu_metric(percent: impl Assign<i64>) -> MetricSpec {
    typed!(MetricSpec {
        type: "Resource",
        resource: { name: "cpu", target: { type: "Utilization", average_utilization: percent } },
    })
}

fn set_defaults(object: &mut Value) {
    let autoscaler = Autoscaler::of_mut(object);
    v1::take_annotations(autoscaler);
    if let Some(status) = autoscaler.get_mut(Autoscaler::STATUS) {
        for metric in status.each_mut(Status::CURRENT_METRICS) {
            canonicalize_amounts(metric.json_mut(), ResourceMetricStatus::CURRENT.name());
        }
    }

    let spec = autoscaler.spec_mut();
    spec.set_default(Spec::MIN_REPLICAS, 1);
    if spec.metrics().is_empty() {
        spec.set_metrics([cpu_metric(DEFAULT_CPU_PERCENT)]);
    }
    for metric in spec.metrics_mut() {
        canonicalize_amounts(metric.json_mut(), ResourceMetricSource::TARGET.name());
    }

    let Some(behavior) = spec.get_mut(Spec::BEHAVIOR) else { return };
    let policy =
        |kind: &str, value: i64| typed!(HPAScalingPolicy { type: kind, value, period_seconds: 15 });
    let up = behavior.scale_up_mut();
    up.set_default(HPAScalingRules::SELECT_POLICY, "Max");
    up.set_default(HPAScalingRules::STABILIZATION_WINDOW_SECONDS, 0);
    up.set_default(HPAScalingRules::POLICIES, [policy("Pods", 4), policy("Percent", 100)]);
    let down = behavior.scale_down_mut();
    down.set_default(HPAScalingRules::SELECT_POLICY, "Max");
    down.set_default(HPAScalingRules::POLICIES, [policy("Percent", 100)]);
    for rules in [Behavior::SCALE_UP, Behavior::SCALE_DOWN] {
        canonicalize(behavior.entry(rules).get_mut(HPAScalingRules::TOLERANCE));
    }
}

/// `part` is the `target` of a metric, or the `current` of its status: they have the same amounts.
fn canonicalize_amounts(metric: &mut Value, part: &str) {
    for (_, source) in SOURCES {
        let Some(amounts) = metric.get_mut(source.name()).and_then(|source| source.get_mut(part))
        else {
            continue;
        };
        for name in [MetricTarget::VALUE, MetricTarget::AVERAGE_VALUE] {
            canonicalize(MetricTarget::of_mut(amounts).get_mut(name));
        }
    }
}

fn cells(object: &Value, now_us: i64) -> Vec<Cell> {
    let autoscaler = Autoscaler::of(object);
    let spec = autoscaler.spec();
    let status = autoscaler.status();
    let min_pods = spec.min_replicas().map_or_else(|| "<unset>".to_owned(), |n| n.to_string());
    let cell = |(index, metric)| {
        metric_cell(metric, status.current_metrics().get(index).unwrap_or(MetricStatus::absent()))
    };
    let shown: Vec<String> = spec.metrics().iter().enumerate().take(2).map(cell).collect();
    let targets = match spec.metrics().len() {
        0 => "<none>".to_owned(),
        1 | 2 => shown.join(", "),
        more => format!("{} + {} more...", shown.join(", "), more - 2),
    };
    let target = spec.scale_target_ref();
    vec![
        format!("{}/{}", target.kind(), target.name()).into(),
        targets.into(),
        min_pods.into(),
        spec.max_replicas().unwrap_or(0).into(),
        status.current_replicas().unwrap_or(0).into(),
        age(object, now_us),
    ]
}

/// `cpu: 35%/80%`
fn metric_cell(metric: &MetricSpec, status: &MetricStatus) -> String {
    let (resource, target, current) = match metric.type_() {
        "ContainerResource" => {
            let source = metric.container_resource();
            (Some(source.name()), source.target(), status.container_resource().current())
        }
        "External" => (None, metric.external().target(), status.external().current()),
        "Object" => (None, metric.object().target(), status.object().current()),
        "Pods" => (None, metric.pods().target(), status.pods().current()),
        "Resource" => (
            Some(metric.resource().name()),
            metric.resource().target(),
            status.resource().current(),
        ),
        _ => return "<unknown type>".to_owned(),
    };

    let unknown = || "<unknown>".to_owned();
    let average = target.has(MetricTarget::AVERAGE_VALUE);
    if !average && let Some(name) = resource {
        let percent = |percent: i64| format!("{percent}%");
        let current = current.average_utilization().map_or_else(unknown, percent);
        let wanted = target.average_utilization().map_or_else(|| "<auto>".to_owned(), percent);
        return format!("{name}: {current}/{wanted}");
    }

    let (current, wanted) = if average {
        (current.average_value(), target.average_value())
    } else {
        (current.value(), target.value())
    };
    let shown = |amount: &Amount| amount.quantity().map(|quantity| quantity.to_string());
    let current = shown(current).unwrap_or_else(unknown);
    let wanted = shown(wanted).unwrap_or_default();
    match (resource, metric.type_()) {
        (Some(name), _) => format!("{name}: {current}/{wanted}"),
        (None, "Object" | "External") if average => format!("{current}/{wanted} (avg)"),
        _ => format!("{current}/{wanted}"),
    }
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn autoscalers_are_defaulted_judged_and_shown() {
        let mut object = json!({"spec": {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}, "maxReplicas": 5, "behavior": {}}});
        set_defaults(&mut object);
        assert_eq!(validate::spec(&object), []);
        assert_eq!(object["spec"]["behavior"]["scaleDown"]["selectPolicy"], "Max");
        assert_eq!(
            cells(&object, 0)[..4],
            [json!("Deployment/web"), json!("cpu: <unknown>/80%"), json!("1"), json!(5)]
        );
        object["spec"]["scaleTargetRef"] =
            json!({"apiVersion": "v1", "kind": "ReplicationController", "name": "web"});
        assert_eq!(validate::spec(&object), [], "the one kind of the core group that scales");
        object["spec"]["maxReplicas"] = json!(0);
        let found: Vec<String> = validate::spec(&object).iter().map(ToString::to_string).collect();
        assert_eq!(
            found,
            [
                "spec.maxReplicas: Required value",
                "spec.maxReplicas: Invalid value: 0: must be greater than or equal to `minReplicas`",
            ]
        );
    }
}
