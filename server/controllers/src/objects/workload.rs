//! The fields of ReplicaSets and Deployments that controllers read.

use std::sync::Arc;

use api_json::Value;
use api_kinds::selector::Selector;

use super::Meta;

/// A ReplicaSet, reduced to what controllers read.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ReplicaSet {
    /// Metadata.
    pub meta: Arc<Meta>,
    /// `spec.replicas`
    pub replicas: i64,
    /// `spec.minReadySeconds`
    pub min_ready_s: i64,
    /// `spec.selector`
    pub selector: Selector,
    /// The complete object.
    pub object: Arc<Value>,
}

/// A Deployment, reduced to what controllers read.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Deployment {
    /// Metadata.
    pub meta: Arc<Meta>,
    /// `spec.replicas`
    pub replicas: i64,
    /// `spec.minReadySeconds`
    pub min_ready_s: i64,
    /// `spec.selector`
    pub selector: Selector,
    /// `spec.paused`
    pub paused: bool,
    /// Limits of the strategy RollingUpdate; `None` for Recreate.
    pub rolling: Option<RollingUpdate>,
    /// `spec.revisionHistoryLimit`
    pub history_limit: usize,
    /// `spec.progressDeadlineSeconds`
    pub progress_deadline_s: i64,
    /// The complete object.
    pub object: Arc<Value>,
}

/// The limits of a rolling update, as numbers of pods.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RollingUpdate {
    /// `maxSurge`: pods above the desired number.
    pub surge: i64,
    /// `maxUnavailable`: pods below the desired number.
    pub unavailable: i64,
}

impl ReplicaSet {
    /// Reads a ReplicaSet.
    pub fn read(object: Value, meta: Arc<Meta>) -> Self {
        let selector = Selector::from_object(&object["spec"]["selector"]);
        Self::of(Arc::new(object), meta, selector)
    }

    /// Reads a ReplicationController, which differs only in its selector.
    pub fn of_controller(object: &Arc<Value>, meta: Arc<Meta>) -> Self {
        Self::of(object.clone(), meta, Selector::from_map(&object["spec"]["selector"]))
    }

    fn of(object: Arc<Value>, meta: Arc<Meta>, selector: Selector) -> Self {
        let spec = &object["spec"];
        Self {
            meta,
            replicas: spec["replicas"].as_i64().unwrap_or(1),
            min_ready_s: spec["minReadySeconds"].as_i64().unwrap_or(0),
            selector,
            object,
        }
    }

    /// An annotation.
    pub fn annotation(&self, name: &str) -> Option<&str> {
        self.object["metadata"]["annotations"][name].as_str()
    }
}

impl Deployment {
    /// Reads a Deployment.
    pub fn read(object: Value, meta: Arc<Meta>) -> Self {
        let spec = &object["spec"];
        let replicas = spec["replicas"].as_i64().unwrap_or(1);
        let rolling = (spec["strategy"]["type"] != "Recreate").then(|| {
            let bounds = &spec["strategy"]["rollingUpdate"];
            let surge = amount(&bounds["maxSurge"], replicas, true);
            let unavailable = amount(&bounds["maxUnavailable"], replicas, false).min(replicas);
            // Both can round to 0. As in Kubernetes one pod may be unavailable then, or the update could not proceed.
            RollingUpdate { surge, unavailable: if surge == 0 && unavailable == 0 { 1 } else { unavailable } }
        });
        Self {
            meta,
            replicas,
            min_ready_s: spec["minReadySeconds"].as_i64().unwrap_or(0),
            selector: Selector::from_object(&spec["selector"]),
            paused: spec["paused"] == true,
            rolling,
            history_limit: spec["revisionHistoryLimit"].as_u64().and_then(|n| usize::try_from(n).ok()).unwrap_or(10),
            progress_deadline_s: spec["progressDeadlineSeconds"].as_i64().unwrap_or(600),
            object: Arc::new(object),
        }
    }
}

/// Resolves a number of pods or a percentage of `replicas`, rounded up for `maxSurge` and down for `maxUnavailable`.
/// A percentage can be any number; the result has the range of the API's counts.
pub fn amount(value: &Value, replicas: i64, up: bool) -> i64 {
    match value {
        Value::String(text) => {
            let share: i64 = text.trim_end_matches('%').parse().unwrap_or(0);
            let scaled = replicas.saturating_mul(share).saturating_add(if up { 99 } else { 0 });
            (scaled / 100).clamp(0, i32::MAX.into())
        }
        number => number.as_i64().unwrap_or(0),
    }
}

#[cfg(test)]
mod tests {
    use api_json::json;

    use super::*;

    #[test]
    fn percentages_round_as_in_kubernetes() {
        for (value, replicas, surge, unavailable) in
            [(json!("25%"), 10, 3, 2), (json!("25%"), 4, 1, 1), (json!(2), 10, 2, 2), (json!("25%"), 1, 1, 0)]
        {
            assert_eq!(
                (amount(&value, replicas, true), amount(&value, replicas, false)),
                (surge, unavailable),
                "{value}"
            );
        }
    }
}
