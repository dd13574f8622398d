//! One entry of `spec.metrics`, by its type.

use api_types::autoscaling::{
    ContainerResourceMetricSource, ExternalMetricSource, MetricSpec, MetricStatus, MetricTarget,
    MetricValueStatus, ObjectMetricSource, PodsMetricSource, ResourceMetricSource,
};
use api_types::typed;

/// The source of a metric.
#[derive(Clone, Copy)]
pub(super) enum Metric<'a> {
    Resource(&'a ResourceMetricSource),
    ContainerResource(&'a ContainerResourceMetricSource),
    Pods(&'a PodsMetricSource),
    Object(&'a ObjectMetricSource),
    External(&'a ExternalMetricSource),
}

impl<'a> Metric<'a> {
    pub(super) fn of(spec: &'a MetricSpec) -> Self {
        match spec.type_() {
            "Resource" => Self::Resource(spec.resource()),
            "ContainerResource" => Self::ContainerResource(spec.container_resource()),
            "Pods" => Self::Pods(spec.pods()),
            "Object" => Self::Object(spec.object()),
            _ => Self::External(spec.external()),
        }
    }

    pub(super) fn target(self) -> &'a MetricTarget {
        match self {
            Self::Resource(source) => source.target(),
            Self::ContainerResource(source) => source.target(),
            Self::Pods(source) => source.target(),
            Self::Object(source) => source.target(),
            Self::External(source) => source.target(),
        }
    }

    /// The resource that it measures, empty for other metrics, and the container if it measures
    /// only one.
    pub(super) fn resource(self) -> (&'a str, Option<&'a str>) {
        match self {
            Self::Resource(source) => (source.name(), None),
            Self::ContainerResource(source) => (source.name(), Some(source.container())),
            Self::Pods(_) | Self::Object(_) | Self::External(_) => ("", None),
        }
    }

    /// The reason of the event when it cannot be read.
    pub(super) fn failure_reason(self) -> &'static str {
        match self {
            Self::Resource(_) => "FailedGetResourceMetric",
            Self::ContainerResource(_) => "FailedGetContainerResourceMetric",
            Self::Pods(_) => "FailedGetPodsMetric",
            Self::Object(_) => "FailedGetObjectMetric",
            Self::External(_) => "FailedGetExternalMetric",
        }
    }

    /// Its entry in `status.currentMetrics`.
    pub(super) fn status(self, current: &MetricValueStatus) -> MetricStatus {
        match self {
            Self::Resource(source) => {
                typed!(MetricStatus { type: "Resource", resource: { name: source.name(), current } })
            }
            Self::ContainerResource(source) => typed!(MetricStatus {
                type: "ContainerResource",
                container_resource: { name: source.name(), container: source.container(), current },
            }),
            Self::Pods(source) => {
                typed!(MetricStatus { type: "Pods", pods: { metric: source.metric(), current } })
            }
            Self::Object(source) => typed!(MetricStatus {
                type: "Object",
                object: { described_object: source.described_object(), metric: source.metric(), current },
            }),
            Self::External(source) => {
                typed!(MetricStatus { type: "External", external: { metric: source.metric(), current } })
            }
        }
    }
}
