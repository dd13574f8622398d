//! HorizontalPodAutoscaler in autoscaling/v1: it has one field, for the CPU. Other metrics, the behaviour and the
//! conditions are annotations there.

use api_json::{Map, Value, json};

use crate::Kind;
use crate::path::{has, items, part, remove, set, text};
use crate::version::{self, Version};

/// HorizontalPodAutoscaler (autoscaling/v1).
pub static HORIZONTAL_POD_AUTOSCALER: Kind = Kind {
    version: "v1",
    schema: "io.k8s.api.autoscaling.v1.HorizontalPodAutoscaler",
    ..version::of::<V1>(&super::HORIZONTAL_POD_AUTOSCALER)
};

const METRICS: &str = "autoscaling.alpha.kubernetes.io/metrics";
const CURRENT_METRICS: &str = "autoscaling.alpha.kubernetes.io/current-metrics";
const CONDITIONS: &str = "autoscaling.alpha.kubernetes.io/conditions";
const BEHAVIOR: &str = "autoscaling.alpha.kubernetes.io/behavior";
/// Annotations that stand for fields of other versions, and are none of the user's.
const ANNOTATIONS: [&str; 6] = [
    METRICS,
    CURRENT_METRICS,
    CONDITIONS,
    BEHAVIOR,
    "autoscaling.alpha.kubernetes.io/scale-down-tolerance",
    "autoscaling.alpha.kubernetes.io/scale-up-tolerance",
];

/// What the metrics of a source are made of: where it is in v2 (`*` is `target` in a spec, and `current` in a status), and what
/// v1 calls it. `*` in the latter is the same word.
const SOURCES: &[(&str, &[(&str, &str)])] = &[
    ("resource", &[("/name", "name"), AVERAGE_UTILIZATION, AVERAGE_VALUE]),
    ("containerResource", &[("/name", "name"), AVERAGE_UTILIZATION, AVERAGE_VALUE, ("/container", "container")]),
    ("pods", &[("/metric/name", "metricName"), AVERAGE_VALUE, ("/metric/selector", "selector")]),
    (
        "object",
        &[
            ("/describedObject", "target"),
            ("/metric/name", "metricName"),
            ("/*/value", "*Value"),
            ("/metric/selector", "selector"),
            ("/*/averageValue", "averageValue"),
        ],
    ),
    (
        "external",
        &[
            ("/metric/name", "metricName"),
            ("/metric/selector", "metricSelector"),
            ("/*/value", "*Value"),
            AVERAGE_VALUE,
        ],
    ),
];
const AVERAGE_UTILIZATION: (&str, &str) = ("/*/averageUtilization", "*AverageUtilization");
const AVERAGE_VALUE: (&str, &str) = ("/*/averageValue", "*AverageValue");

/// Which word stands for `*`.
const TARGET: &str = "target";
const CURRENT: &str = "current";

struct V1;

impl Version for V1 {
    fn stored() -> &'static Kind {
        &super::HORIZONTAL_POD_AUTOSCALER
    }

    fn to_stored(object: &mut Value) {
        version(object, "autoscaling/v2");
        let mut annotations = take_annotations(object);
        let mut annotated = |name: &str| -> Option<Value> {
            api_json::from_str(annotations.remove(name)?.as_str().unwrap_or_default()).ok()
        };
        let list = |value: Option<Value>, word: &str| -> Option<Vec<Value>> {
            let Some(Value::Array(metrics)) = value else { return None };
            Some(metrics.iter().map(|metric| to_v2(metric, word)).collect())
        };
        let metrics = list(annotated(METRICS), TARGET);
        let current = list(annotated(CURRENT_METRICS), CURRENT);
        let (behavior, conditions) = (annotated(BEHAVIOR), annotated(CONDITIONS));
        if let Some(spec) = part(object, "spec") {
            let mut metrics = metrics.unwrap_or_default();
            if let Some(share) = remove(spec, "targetCPUUtilizationPercentage").filter(|share| !share.is_null()) {
                metrics.push(cpu(TARGET, &json!({"type": "Utilization", "averageUtilization": share})));
            }
            if !metrics.is_empty() {
                set(spec, "metrics", metrics.into());
            }
            if let Some(behavior) = behavior.filter(Value::is_object) {
                set(spec, "behavior", renamed(behavior, char::to_ascii_lowercase));
            }
        }
        let Some(status) = part(object, "status") else { return };
        let share = remove(status, "currentCPUUtilizationPercentage").filter(|share| !share.is_null());
        let current = current.or_else(|| Some(vec![cpu(CURRENT, &json!({"averageUtilization": share?}))]));
        set(status, "currentMetrics", current.map_or(Value::Null, Value::Array));
        if let Some(conditions) = conditions.filter(Value::is_array) {
            set(status, "conditions", conditions);
        }
    }

    fn from_stored(object: &mut Value) {
        version(object, "autoscaling/v1");
        drop(take_annotations(object));
        let mut annotations = Map::new();
        let mut annotate =
            |name: &str, value: Value| drop(annotations.insert(name.to_owned(), value.to_string().into()));
        if let Some(spec) = part(object, "spec") {
            let metrics = remove(spec, "metrics");
            let metrics = metrics.as_ref().and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
            let of_cpu = |metric: &&Value| share_of_cpu(metric, TARGET).is_some();
            if let Some(share) = metrics.iter().find(of_cpu).and_then(|metric| share_of_cpu(metric, TARGET)) {
                set(spec, "targetCPUUtilizationPercentage", share.clone());
            }
            let others: Vec<Value> = metrics.iter().filter(|m| !of_cpu(m)).map(|m| from_v2(m, TARGET)).collect();
            if !others.is_empty() {
                annotate(METRICS, others.into());
            }
            if let Some(behavior) = remove(spec, "behavior").filter(Value::is_object) {
                annotate(BEHAVIOR, renamed(behavior, char::to_ascii_uppercase));
            }
        }
        if let Some(status) = part(object, "status") {
            if let Some(share) = items(status, "currentMetrics").iter().rev().find_map(|m| share_of_cpu(m, CURRENT)) {
                let share = share.clone();
                set(status, "currentCPUUtilizationPercentage", share);
            }
            // All of them: they say more than the one number.
            let current: Vec<Value> = items(status, "currentMetrics").iter().map(|m| from_v2(m, CURRENT)).collect();
            if !current.is_empty() {
                annotate(CURRENT_METRICS, current.into());
            }
            remove(status, "currentMetrics");
            if let Some(conditions) =
                remove(status, "conditions").filter(|c| c.as_array().is_some_and(|c| !c.is_empty()))
            {
                annotate(CONDITIONS, conditions);
            }
        }
        if let Some(metadata) = part(object, "metadata").filter(|_| !annotations.is_empty()) {
            crate::path::default(metadata, "annotations", || json!({}));
            if let Some(all) = metadata["annotations"].as_object_mut() {
                all.extend(annotations);
            }
        }
    }
}

fn version(object: &mut Value, api_version: &str) {
    if has(object, "apiVersion") {
        set(object, "apiVersion", api_version.into());
    }
}

/// Takes out the annotations that stand for fields.
fn take_annotations(object: &mut Value) -> Map {
    let Some(metadata) = part(object, "metadata") else { return Map::new() };
    let Some(all) = metadata.get_mut("annotations").and_then(Value::as_object_mut) else { return Map::new() };
    let taken: Map = ANNOTATIONS.iter().filter_map(|name| Some(((*name).to_owned(), all.remove(name)?))).collect();
    if all.is_empty() && !taken.is_empty() {
        remove(metadata, "annotations");
    }
    taken
}

/// A metric of the CPU, as the one field of v1 says it.
fn cpu(word: &str, amount: &Value) -> Value {
    json!({"type": "Resource", "resource": {"name": "cpu", word: amount}})
}

fn share_of_cpu<'a>(metric: &'a Value, word: &str) -> Option<&'a Value> {
    let resource = &metric["resource"];
    let is_cpu = text(metric, "type") == "Resource" && text(resource, "name") == "cpu";
    resource[word].get("averageUtilization").filter(|share| is_cpu && !share.is_null())
}

/// A metric as v1 writes it into its annotations.
fn from_v2(metric: &Value, word: &str) -> Value {
    convert(metric, |from, source, parts| {
        for (place, name) in parts {
            if let Some(value) = from.pointer(&place.replace('*', word)).filter(|value| !value.is_null()) {
                source.insert(name.replace('*', word), value.clone());
            }
        }
    })
}

fn to_v2(metric: &Value, word: &str) -> Value {
    convert(metric, |from, source, parts| {
        for (place, name) in parts {
            let Some(value) = from.get(name.replace('*', word)).filter(|value| !value.is_null()) else { continue };
            let place = place.replace('*', word);
            let (above, last) = place[1..].rsplit_once('/').unwrap_or(("", &place[1..]));
            let holder = match above {
                "" => &mut *source,
                above => match source.entry(above).or_insert_with(|| json!({})) {
                    Value::Object(below) => below,
                    _ => continue,
                },
            };
            holder.insert(last.to_owned(), value.clone());
        }
        if word == TARGET
            && let Some(Value::Object(target)) = source.get_mut(TARGET)
        {
            type_of_target(target);
        }
    })
}

/// v1 does not say what is to be reached, but names it. It also writes an empty value beside an average.
fn type_of_target(target: &mut Map) {
    if target.contains_key("averageValue") && target.get("value").is_some_and(|value| value == "0") {
        target.remove("value");
    }
    let kind = match target {
        _ if target.contains_key("averageUtilization") => "Utilization",
        _ if target.contains_key("value") => "Value",
        _ => "AverageValue",
    };
    target.insert("type".to_owned(), kind.into());
}

fn convert(metric: &Value, fill: impl Fn(&Value, &mut Map, &[(&str, &str)])) -> Value {
    let mut converted = Map::new();
    converted.insert("type".to_owned(), metric["type"].clone());
    for (name, parts) in SOURCES.iter().filter(|(name, _)| has(metric, name)) {
        let mut source = Map::new();
        fill(&metric[*name], &mut source, parts);
        converted.insert((*name).to_owned(), source.into());
    }
    converted.into()
}

/// Names of fields with another first letter: the annotation of the behaviour has those of Go's structs.
fn renamed(value: Value, first: fn(&char) -> char) -> Value {
    match value {
        Value::Object(map) => {
            let rename = |(name, value): (api_json::Text, Value)| {
                let mut letters = name.chars();
                let name: String = letters.next().iter().map(first).chain(letters).collect();
                (!value.is_null()).then(|| (name, renamed(value, first)))
            };
            map.into_iter().filter_map(rename).collect::<Map>().into()
        }
        Value::Array(items) => items.into_iter().map(|item| renamed(item, first)).collect(),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn there_and_back(v2: &Value) -> Value {
        let mut object = v2.clone();
        V1::from_stored(&mut object);
        let v1 = object.clone();
        V1::to_stored(&mut object);
        assert_eq!(object, *v2, "by way of {v1}");
        v1
    }

    #[test]
    fn one_field_says_the_share_of_the_cpu() {
        let v2 = json!({
            "apiVersion": "autoscaling/v2", "metadata": {"name": "a"},
            "spec": {"maxReplicas": 3, "metrics": [cpu(TARGET, &json!({"type": "Utilization", "averageUtilization": 50}))]},
            "status": {"desiredReplicas": 1, "currentMetrics": null},
        });
        let v1 = there_and_back(&v2);
        assert_eq!(
            v1,
            json!({"apiVersion": "autoscaling/v1", "metadata": {"name": "a"},
                   "spec": {"maxReplicas": 3, "targetCPUUtilizationPercentage": 50}, "status": {"desiredReplicas": 1}})
        );
    }

    #[test]
    fn what_v1_has_no_fields_for_is_kept_in_annotations() {
        let selector = json!({"matchLabels": {"a": "b"}});
        let described = json!({"kind": "Ingress", "name": "i", "apiVersion": "networking.k8s.io/v1"});
        let average = json!({"type": "AverageValue", "averageValue": "1k"});
        let v2 = json!({
            "metadata": {"name": "a", "annotations": {"mine": "x"}},
            "spec": {
                "metrics": [
                    {"type": "Resource", "resource": {"name": "memory", "target": average}},
                    {"type": "ContainerResource", "containerResource": {"name": "cpu", "container": "c", "target": {"type": "Utilization", "averageUtilization": 5}}},
                    {"type": "Pods", "pods": {"metric": {"name": "p", "selector": selector}, "target": average}},
                    {"type": "Object", "object": {"describedObject": described, "metric": {"name": "o"}, "target": {"type": "Value", "value": "2"}}},
                    {"type": "External", "external": {"metric": {"name": "e", "selector": selector}, "target": average}},
                    cpu(TARGET, &json!({"type": "Utilization", "averageUtilization": 50})),
                ],
                "behavior": {"scaleDown": {"selectPolicy": "Max", "policies": [{"type": "Percent", "value": 100, "periodSeconds": 15}]}},
            },
            "status": {
                "currentMetrics": [cpu(CURRENT, &json!({"averageUtilization": 40, "averageValue": "4m"}))],
                "conditions": [{"type": "AbleToScale", "status": "True"}],
            },
        });
        let v1 = there_and_back(&v2);
        assert_eq!(v1["spec"], json!({"targetCPUUtilizationPercentage": 50}));
        assert_eq!(v1["status"], json!({"currentCPUUtilizationPercentage": 40}));
        let annotations = &v1["metadata"]["annotations"];
        assert_eq!(annotations["mine"], "x");
        let metrics: Value = api_json::from_str(text(annotations, METRICS)).unwrap();
        assert_eq!(metrics[0], json!({"type": "Resource", "resource": {"name": "memory", "targetAverageValue": "1k"}}));
        assert_eq!(
            metrics[3],
            json!({"type": "Object", "object": {"target": described, "metricName": "o", "targetValue": "2"}})
        );
        assert_eq!(
            text(annotations, BEHAVIOR),
            r#"{"ScaleDown":{"SelectPolicy":"Max","Policies":[{"Type":"Percent","Value":100,"PeriodSeconds":15}]}}"#
        );
        assert_eq!(text(annotations, CONDITIONS), r#"[{"type":"AbleToScale","status":"True"}]"#);
    }

    #[test]
    fn v1_has_the_defaults_and_rules_of_the_stored_version() {
        let kind = &HORIZONTAL_POD_AUTOSCALER;
        let target = json!({"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"});
        let mut object = json!({"metadata": {"name": "a"}, "spec": {"scaleTargetRef": target, "maxReplicas": 5}});
        (kind.strategy.default)(&mut object);
        assert_eq!(object["spec"]["minReplicas"], 1);
        assert_eq!(object["spec"]["targetCPUUtilizationPercentage"], 80);
        assert_eq!((kind.strategy.validate)(&object), []);
        assert_eq!(
            kind.table_cells(&object, 0)[..3],
            [json!("a"), json!("Deployment/web"), json!("cpu: <unknown>/80%")]
        );
        object["spec"]["targetCPUUtilizationPercentage"] = json!(0);
        let found = (kind.strategy.validate)(&object);
        assert_eq!(found[0].field, "spec.metrics[0].resource.target.averageUtilization");
    }
}
