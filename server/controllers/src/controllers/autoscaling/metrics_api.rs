//! The three metrics APIs: where a metric is read, and the values in an answer.

use std::collections::BTreeMap;

use api_json::Value;
use api_kinds::Kind;
use api_kinds::api_registration::API_SERVICE;
use api_kinds::core::namespace::NAMESPACE;
use api_kinds::path::{items, text};
use api_kinds::quantity::Quantity;
use api_kinds::selector::Selector;
use api_kinds::time;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::controllers::scale::{Scale, resource_name};
use crate::objects::Meta;
use crate::{Key, View};

/// A type of metric.
pub(super) struct Source {
    /// The field of a metric's spec and status that describes it.
    pub(super) field: &'static str,
    /// The reason of the event when it cannot be read.
    pub(super) failure: &'static str,
}

impl Source {
    pub(super) fn of(metric: &Value) -> Self {
        let (field, failure) = match text(metric, "type") {
            "Resource" => ("resource", "FailedGetResourceMetric"),
            "ContainerResource" => ("containerResource", "FailedGetContainerResourceMetric"),
            "Pods" => ("pods", "FailedGetPodsMetric"),
            "Object" => ("object", "FailedGetObjectMetric"),
            _ => ("external", "FailedGetExternalMetric"),
        };
        Self { field, failure }
    }
}

/// The value of a metric for one pod.
#[derive(Clone, Copy)]
pub(super) struct Sample {
    /// In thousandths.
    pub(super) milli: i64,
    /// The beginning of the interval that it covers, microseconds since the Unix epoch.
    pub(super) from_us: i64,
}

/// Samples by the name of their pod.
pub(super) type Samples<'a> = BTreeMap<&'a str, Sample>;

/// The kind of a reference to an object. Its version does not matter.
pub(super) fn kind_of(view: &View, reference: &Value) -> Result<&'static Kind, String> {
    let group = text(reference, "apiVersion").split_once('/').map_or("", |(group, _)| group);
    let kind = text(reference, "kind");
    view.kind(group, kind).ok_or_else(|| format!("no matches for kind {kind:?} in group {group:?}"))
}

/// The path and query at which a metric is read.
pub(super) fn path(view: &View, autoscaler: &Meta, scale: &Scale, metric: &Value) -> Result<String, String> {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_');
    let escape = |text: &str| utf8_percent_encode(text, RESERVED).to_string();
    let spec = &metric[Source::of(metric).field];
    let (namespace, name, pods) =
        (&autoscaler.namespace, escape(text(&spec["metric"], "name")), escape(&scale.selector));
    let series = escape(&spec["metric"].get("selector").map(Selector::from_object).unwrap_or_default().to_string());
    let custom = format!("/apis/custom.metrics.k8s.io/{}/namespaces/{namespace}", custom_version(view));
    Ok(match text(metric, "type") {
        "Pods" => format!("{custom}/pods/*/{name}?labelSelector={pods}&metricLabelSelector={series}"),
        "Object" => match kind_of(view, &spec["describedObject"])? {
            // Its own namespace, whatever the name: an autoscaler reads no other one's metrics.
            kind if std::ptr::eq(kind, &NAMESPACE) => format!("{custom}/metrics/{name}?metricLabelSelector={series}"),
            kind => {
                let object = escape(text(&spec["describedObject"], "name"));
                format!("{custom}/{}/{object}/{name}?metricLabelSelector={series}", resource_name(kind))
            }
        },
        "External" => {
            format!("/apis/external.metrics.k8s.io/v1beta1/namespaces/{namespace}/{name}?labelSelector={series}")
        }
        _ => format!("/apis/metrics.k8s.io/v1beta1/namespaces/{namespace}/pods?labelSelector={pods}"),
    })
}

/// The version of the custom metrics API that an adapter has registered. Both have the same paths, and the fields that are read.
fn custom_version(view: &View) -> &'static str {
    let is_registered =
        |version| view.read_object(&API_SERVICE, &Key::new("", format!("{version}.custom.metrics.k8s.io"))).is_some();
    if is_registered("v1beta2") && !is_registered("v1beta1") { "v1beta2" } else { "v1beta1" }
}

/// A quantity in thousandths.
pub(super) fn milli(value: &Value) -> Option<i64> {
    Quantity::of_json(value).map(Quantity::milli)
}

/// The usage of a resource in a PodMetricsList: of one container, or of all. A pod with a gap has no sample.
pub(super) fn resource_samples<'a>(list: &'a Value, resource: &str, container: Option<&str>) -> Samples<'a> {
    let sample = |pod: &'a Value| {
        let counted = items(pod, "containers").iter().filter(|one| container.is_none_or(|name| one["name"] == name));
        let usages: Vec<i64> = counted.map(|one| milli(&one["usage"][resource])).collect::<Option<_>>()?;
        let window_us = text(pod, "window").parse::<jiff::SignedDuration>().unwrap_or_default().as_micros();
        let from_us = time::parse(text(pod, "timestamp"))?.saturating_sub(window_us.try_into().ok()?);
        Some((
            text(&pod["metadata"], "name"),
            Sample { milli: usages.into_iter().reduce(i64::saturating_add)?, from_us },
        ))
    };
    items(list, "items").iter().filter_map(sample).collect()
}

/// The values in a MetricValueList of pods.
pub(super) fn pod_samples(list: &Value) -> Samples<'_> {
    let values =
        items(list, "items").iter().map(|item| (text(&item["describedObject"], "name"), milli(&item["value"])));
    values.filter_map(|(pod, milli)| Some((pod, Sample { milli: milli?, from_us: 0 }))).collect()
}

/// The sum of the values in a list of object or external metrics, in thousandths.
pub(super) fn total(list: &Value) -> i64 {
    items(list, "items").iter().filter_map(|item| milli(&item["value"])).fold(0, i64::saturating_add)
}
